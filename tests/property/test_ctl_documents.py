"""Keys and values round-trip through each document format."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvstore.ctl.documents import read, written

KEYS = st.binary(min_size=1) | st.text(min_size=1).map(str.encode)
VALUES = st.binary() | st.text().map(str.encode) | st.sampled_from([b"no", b"1.10", b"base64:x"])
TEXTS = st.text(st.characters(exclude_categories=["Cs", "Cc"]) | st.just("\n"))


@pytest.mark.parametrize("format_", ["json", "yaml"])
@given(pairs=st.dictionaries(KEYS, VALUES))
def test_arbitrary_bytes_round_trip(format_: str, pairs: dict[bytes, bytes]) -> None:
    assert read(written(pairs.items(), format_), format_) == pairs


@pytest.mark.parametrize("format_", ["json", "yaml"])
def test_a_document_has_no_terminal_or_bidi_control_characters(format_: str) -> None:
    hostile = "<script>\x1b[2J\x9b2J\x7f\u202e\u2028\ufeff"
    text = written([(hostile.encode(), hostile.encode())], format_)
    assert "<script>" in text
    assert all(letter == "\n" or letter.isprintable() for letter in text)
    assert read(text, format_) == {hostile.encode(): hostile.encode()}


@given(st.dictionaries(st.from_regex(r"[A-Za-z_][A-Za-z0-9_]{0,9}", fullmatch=True), TEXTS))
def test_text_round_trips_as_environment_variables(pairs: dict[str, str]) -> None:
    wanted = {f"app/{name}".encode(): value.encode() for name, value in pairs.items()}
    assert read(written(wanted.items(), "env", b"app/"), "env", b"app/") == wanted


def test_hand_written_env_files_are_parsed() -> None:
    text = '# of the app\n\nexport PORT=80 # default\nCOLOUR=#fff\nNAME="it\'s \\"me\\""\nNONE='
    expected = {b"PORT": b"80", b"COLOUR": b"#fff", b"NAME": b'it\'s "me"', b"NONE": b""}
    assert read(text, "env") == expected


@pytest.mark.parametrize("format_", ["json", "yaml"])
def test_nested_mappings_are_keys_with_slashes(format_: str) -> None:
    text = '{"app": {"port": 80, "on": true}}'
    assert read(text, format_, b"x/") == {b"x/app/port": b"80", b"x/app/on": b"true"}


@pytest.mark.parametrize(
    ("text", "format_", "why"),
    [
        ("[1]", "json", "mapping"),
        ('{"a": [1]}', "yaml", "a: a value must be"),
        ('{"a": null}', "json", "a: a value must be"),
        ('{"a": "base64:?"}', "json", "invalid Base64"),
        ("A=1\nB 2", "env", "line 2"),
        ("{", "yaml", "expected"),
        ("{", "json", "Expecting"),
    ],
)
def test_an_invalid_document_is_reported_with_the_reason(text: str, format_: str, why: str) -> None:
    with pytest.raises(ValueError, match=why):
        read(text, format_)


def test_names_that_would_be_the_same_variable_are_refused() -> None:
    with pytest.raises(ValueError, match=r"a-b and a\.b would both be a_b"):
        written([(b"a-b", b""), (b"a.b", b"")], "env")
