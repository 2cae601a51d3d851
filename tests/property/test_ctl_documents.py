"""Documents round-trip, and are read as python-dotenv, PyYAML, `json` and the shell read them."""

import base64
import io
import json
import subprocess
from collections.abc import Iterator
from typing import Any

import pytest
import yaml
from dotenv import dotenv_values
from dotenv.parser import parse_stream
from hypothesis import assume, given
from hypothesis import strategies as st

from kvstore.ctl.documents.conversion import read, written
from kvstore.ctl.documents.entries import InvalidDocument, Options, old_bytes
from tests.property.old_exports import old_export

ENCODED = st.binary(max_size=8).map(lambda data: b"base64:" + base64.b64encode(data))
TRICKY = st.lists(
    st.sampled_from([*"\\'\"$`#= \n\tan{}", "base64:", "\\\\", "null", "<<", "\u2028", "\x85"]),
    max_size=6,
).map("".join)
VALUES = (
    st.binary()
    | (st.text() | TRICKY).map(str.encode)
    | ENCODED
    | ENCODED.map(lambda text: b"base64:" + base64.b64encode(text))
    | st.sampled_from([b"no", b"1.10", b"~", b"caf\xe9", b"base64:Y2Fm6Q=="])
)
KEYS = VALUES.filter(bool)
NAMES = st.text("aZ0_", max_size=3).map("V".__add__)
TEXTS = st.text(st.characters(exclude_categories=["Cs", "Cc"]) | st.just("\n")) | TRICKY.filter(
    lambda text: "\x85" not in text
)


def pairs_in(text: str, format_: str, prefix: bytes = b"", **options: Any) -> dict[bytes, bytes]:
    return {key: value for key, value, *_ in read(text, format_, prefix, Options(**options))[0]}


def as_bytes(content: dict[str, Any]) -> dict[bytes, bytes]:
    return {name.encode(): value.encode() for name, value in content.items()}


@pytest.mark.slow
@pytest.mark.parametrize("format_", ["json", "yaml", "env"])
@given(data=st.data())
def test_arbitrary_bytes_round_trip_without_a_guess(format_: str, data: st.DataObject) -> None:
    pairs = data.draw(st.dictionaries(NAMES.map(str.encode) if format_ == "env" else KEYS, VALUES))
    text = written(sorted(pairs.items()), format_).text
    assert pairs_in(text, format_) == pairs
    assert pairs_in(text.replace("\n", "\r\n"), format_) == pairs
    assert not [
        warning
        for warning in read(text, format_).warnings
        if "old-export" in warning and "base64" in warning
    ]


@given(st.dictionaries(KEYS, VALUES), st.sampled_from([None, 2, 4]), st.booleans())
def test_a_json_export_survives_a_json_library(
    pairs: dict[bytes, bytes], indent: int | None, sorts: bool
) -> None:
    for text in (written(pairs.items(), "json").text, old_export(pairs, "json")[0]):
        rewritten = json.dumps(json.loads(text), indent=indent, sort_keys=sorts)
        assert pairs_in(rewritten, "json") == pairs


@pytest.mark.slow
@pytest.mark.parametrize("format_", ["json", "yaml", "env"])
@given(data=st.data())
def test_an_export_of_a_release_imports_to_the_same_bytes(
    format_: str, data: st.DataObject
) -> None:
    pairs = data.draw(st.dictionaries(NAMES.map(str.encode) if format_ == "env" else KEYS, VALUES))
    text, exported = old_export(pairs, format_)
    assert pairs_in(text, format_) == exported
    assert pairs_in(text.replace("\n", "\r\n"), format_) == exported
    assert pairs_in(f"\n{text}", format_, is_old_export=True) == exported


@pytest.mark.parametrize("format_", ["json", "yaml"])
def test_a_document_has_no_terminal_or_bidi_control_characters(format_: str) -> None:
    hostile = "<script>\x1b[2J\x9b2J\x7f\u202e\u2028\ufeff"
    text = written([(hostile.encode(), hostile.encode())], format_).text
    assert "<script>" in text
    assert all(letter == "\n" or letter.isprintable() for letter in text)
    assert pairs_in(text, format_) == {hostile.encode(): hostile.encode()}


@pytest.mark.slow
@given(st.dictionaries(NAMES, TEXTS | ENCODED.map(bytes.decode)))
def test_other_readers_get_the_exported_text(content: dict[str, str]) -> None:
    pairs = as_bytes(content).items()
    if not any(map(old_bytes, content.values())):  # such text is encoded in JSON
        assert json.loads(written(pairs, "json").text) == content
    assert yaml.safe_load(written(pairs, "yaml").text) == content
    text, warnings = written(pairs, "env")
    assert warnings or dotenv_values(stream=io.StringIO(text), interpolate=False) == content


@pytest.mark.parametrize(
    "values",
    [
        ["it's", 'say "a"', "$HOME `id`", "a\\\\b", "a\\", "two\nlines", "!", "#", "", "~"],
        ["it's $(echo run)", "\\\\`echo run`", "plain", "it's"],
    ],
)
def test_the_shell_gets_the_exported_text(values: list[str]) -> None:
    pairs = [(b"V%d" % number, value.encode()) for number, value in enumerate(values)]
    script = written(pairs, "env").text + "printf '%s\\0'"
    script += "".join(f' "$V{number}"' for number in range(len(values)))
    output = subprocess.run(["sh", "-c", script], capture_output=True, text=True, check=True).stdout
    assert output.split("\0")[:-1] == values


ENV_LINES = st.builds(
    "{}{}{}{quote}{}{quote}{}".format,
    st.sampled_from(["", "export ", "  ", "\n", "# "]),
    st.sampled_from(["A", "B", "a.b", "'c d'", "é"]),
    st.sampled_from(["=", "=", " = "]),
    TRICKY | ENCODED.map(bytes.decode),
    st.sampled_from(["", "", " ", " # note"]),
    quote=st.sampled_from(["", "'", '"']),
)


@pytest.mark.slow
@given(st.lists(ENV_LINES, max_size=4), st.sampled_from(["\n", "\r\n", "\r"]))
def test_env_is_read_as_python_dotenv_reads_it(lines: list[str], line_end: str) -> None:
    text = "\n".join(["# by hand", *lines])
    saved = text.replace("\n", line_end)
    statements = list(parse_stream(io.StringIO(text)))
    if any(
        statement.error or (statement.key and statement.value is None) for statement in statements
    ):
        with pytest.raises(InvalidDocument):
            read(saved, "env")
    else:
        expected = dotenv_values(stream=io.StringIO(text), interpolate=False)
        assert pairs_in(saved, "env") == as_bytes(expected)


def leaves(content: dict[str, Any], above: str = "") -> Iterator[tuple[str, Any]]:
    for name, value in content.items():
        if isinstance(value, dict):
            yield from leaves(value, f"{above}{name}/")
        else:
            yield above + name, value


def assert_read_as(text: str, format_: str, content: dict[str, Any]) -> None:
    expected = {name: value for name, value in leaves(content) if value is not None}
    found = pairs_in(text, format_, nulls="skip")
    assert found.keys() == {name.encode() for name in expected}
    for name, value in expected.items():
        stored = found[name.encode()].decode()
        assert (stored if isinstance(value, str) else json.loads(stored)) == value


WORDS = st.sampled_from(["a", "b", "c", "no", "1", "<<", "null", 'q"\\', "é"])
TREES = st.dictionaries(
    WORDS,
    st.recursive(
        st.none() | st.booleans() | st.integers() | st.floats(-1e6, 1e6) | TEXTS,
        lambda inner: st.lists(inner, max_size=3) | st.dictionaries(WORDS, inner, max_size=3),
        max_leaves=6,
    ),
    max_size=4,
)


@pytest.mark.slow
@given(TREES, st.sampled_from([None, 4]), st.booleans())
def test_json_is_read_as_the_json_module_reads_it(
    content: dict[str, Any], indent: int | None, is_ascii: bool
) -> None:
    assert_read_as(json.dumps(content, indent=indent, ensure_ascii=is_ascii), "json", content)


@pytest.mark.slow
@given(st.lists(TREES, min_size=1, max_size=3), st.booleans(), st.data())
def test_yaml_with_merges_is_read_as_pyyaml_reads_it(
    mappings: list[dict[str, Any]], is_flow: bool, data: st.DataObject
) -> None:
    text = ""
    for number, mapping in enumerate(mappings):
        assume(mapping)
        body = yaml.safe_dump(mapping, default_flow_style=None if is_flow else False)
        # Only the last one merges: PyYAML 6.0.5 gets the precedence wrong in a diamond of merges.
        if number == len(mappings) - 1 and not body.startswith("{"):
            earlier = data.draw(st.permutations(range(number)))
            body += f"<<: [{', '.join(f'*m{anchor}' for anchor in earlier)}]\n"
        text += f"m{number}: &m{number}\n" + "".join(f"  {line}\n" for line in body.splitlines())
    assert_read_as(text, "yaml", yaml.safe_load(text))
