"""What JSON, YAML and .env files, as people write them, are read as."""

import json
from typing import Any

import pytest

from kvstore.ctl.documents.conversion import format_of, read, written
from kvstore.ctl.documents.entries import InvalidDocument, Options

APP_KEY = "base64:q83vEjRWeJABI0VniavN7wEjRWeJq83v/ty6mHZUMhA="
LATIN = "base64:Y2Fm6Q=="


def values(text: str, format_: str, **options: Any) -> dict[str, str]:
    settings = read(text, format_, options=Options(**options)).settings
    return {key.decode(): value.decode("latin-1") for key, value, *_ in settings}


@pytest.mark.parametrize(
    ("text", "format_", "expected"),
    [
        ("A=base64:AAEC", "env", {"A": "base64:AAEC"}),
        (f"APP_KEY={APP_KEY}\n", "env", {"APP_KEY": APP_KEY}),
        ("DIR=C:\\Users\\ann\nRE=^\\d+$", "env", {"DIR": "C:\\Users\\ann", "RE": "^\\d+$"}),
        ("A=\\\\'", "env", {"A": "\\\\'"}),
        ("A='it'\"'\"'s'", "env", {"A": "it's"}),
        ('J={"a":"b"}', "env", {"J": '{"a":"b"}'}),
        ("A=it's\nB=it's", "env", {"A": "it's", "B": "it's"}),
        ('A="x\\ny"', "env", {"A": "x\ny"}),
        ("A=two words\r\nB = 1\r\n", "env", {"A": "two words", "B": "1"}),
        ("# app\n\nexport P=80 # default\nC=#fff\nN=", "env", {"P": "80", "C": "#fff", "N": ""}),
        ("A=${HOME}\nB=$HOME", "env", {"A": "${HOME}", "B": "$HOME"}),
        ('{"a": 1.10, "b": 1e3, "c": -0}', "json", {"a": "1.10", "b": "1e3", "c": "-0"}),
        ('{"a": {"port": 80, "on": true}}', "json", {"a/port": "80", "a/on": "true"}),
        ('{"a":[1.10,"x",null,{"b":[]}]}', "json", {"a": '[1.10, "x", null, {"b": []}]'}),
        (f'{{"a": "{APP_KEY}", "b": "base64:?"}}', "json", {"a": APP_KEY, "b": "base64:?"}),
        ("a: no\nb: 1.10\nc:\nd: 'null'", "yaml", {"a": "no", "b": "1.10", "c": "", "d": "null"}),
        ("a:\n- no\n- 1.10\n- '2'\n- 010\n-", "yaml", {"a": '["no", 1.10, "2", "010", null]'}),
        (
            "b: &b {h: x, p: 1}\nc: {p: 2, <<: *b}",
            "yaml",
            {"b/h": "x", "b/p": "1", "c/h": "x", "c/p": "2"},
        ),
        (
            "a: &a {x: 1}\nb: &b {<<: *a, x: 2}\nc: {<<: [*a, *b]}",
            "yaml",
            {"a/x": "1", "b/x": "2", "c/x": "1"},
        ),
        ("---\nnull: !!binary aGk=\n---\n", "yaml", {"null": "hi"}),
    ],
)
def test_an_ordinary_file_is_read_as_its_author_meant(
    text: str, format_: str, expected: dict[str, str]
) -> None:
    assert values(text, format_) == expected


@pytest.mark.parametrize(
    ("text", "format_", "message"),
    [
        ("A=1\n\n\nB 2", "env", "line 4: expected NAME=VALUE"),
        ("A='1\n2'\r\n\r\n# c\nB\n", "env", "line 5: expected NAME=VALUE, but there is no ="),
        ('A=1\n\nB="open\nC=2', "env", "line 3: a quote is not closed"),
        ("# edited\nA='it'\"'\"'s'", "env", "line 2: .* pass --old-export"),
        ("A=1\n\ufeffB=2", "env", "line 2: .* invisible character"),
        ("[1]", "json", "line 1: .* mapping of keys to values, not a list"),
        ("", "json", "the file is empty"),
        ("A=1", "json", "pass --format"),
        ('{\n"a": 1,\n// note\n"b": 2}', "json", "line 3: .* comments are not allowed"),
        ('{"a": 1,\n"b": {\n"c": null}}', "json", "line 3: b/c is null.* --nulls"),
        ('{\n"": 1}', "json", "line 2: a key is empty"),
        ('{\n"a": "\\ud800"}', "json", "line 2: .* surrogate"),
        ('{"header": {}, "kvs": []}', "json", "create the file with `export`"),
        ('{"a":' * 200 + "1" + "}" * 200, "json", "nested more than 100"),
        ("[" * 100_000, "json", "nested more than 100"),
        ("// note\n{}", "json", "line 1: .* comments are not allowed"),
        ("```json\n{}\n```", "json", "line 1: .* Markdown fence"),
        ("{\u201ca\u201d: 1}", "json", "line 1: .* typographic quotes"),
        ("a:\n  b:\xa01\n  c: 2", "yaml", "line 2: the line has a no-break space"),
        ("# nothing", "yaml", "the document is empty"),
        ("null", "yaml", "the document is empty"),
        ("a:\n\tb: 1", "yaml", "line 2: .* not tabs"),
        ("a: 1\nb: [1\nc: 2", "yaml", "line 3: invalid YAML .* on line 2"),
        ("a: 1\n---\nb: 2", "yaml", "line 2: a second document"),
        ("é: 1\nb: \x1b", "yaml", "line 2: YAML does not allow"),
        ("a: &a\n  b: *a", "yaml", r"line 2: the alias \*a"),
        ("a: {<<: 1}", "yaml", "line 1: << must be followed by a mapping"),
        ("a: {{ name }}", "yaml", "line 1: a name must be text"),
        ("a: [!!binary /w==]", "yaml", "line 1: a list .* cannot hold binary data"),
        (f"a: &a {'[' * 60}{']' * 60}\nb: {'[' * 60}*a{']' * 60}", "yaml", "nested more than 100"),
        ("a: " + "[" * 500, "yaml", "nested more than 100"),
    ],
    ids=lambda value: ascii(value[:24]),
)
def test_an_invalid_file_is_refused_with_the_line_and_the_cause(
    text: str, format_: str, message: str
) -> None:
    with pytest.raises(InvalidDocument, match=message):
        read(text, format_)


@pytest.mark.slow
@pytest.mark.parametrize("level", ["[*{0}, *{0}]", "{{a: *{0}, b: *{0}}}"])
@pytest.mark.parametrize("leaf", ["x" * 10_000, "{}"], ids=["text", "nothing"])
def test_an_alias_bomb_is_refused(level: str, leaf: str) -> None:
    lines = [f"l{n}: &l{n} " + (level.format(f"l{n - 1}") if n else leaf) for n in range(60)]
    with pytest.raises(InvalidDocument, match="expands to more than"):
        read("\n".join(lines), "yaml")


def test_a_chain_of_merges_is_limited() -> None:
    lines = [f"l{n}: &l{n} {{<<: *l{n - 1}, k{n}: 1}}" for n in range(1, 2000)]
    with pytest.raises(InvalidDocument, match="expands to more than"):
        read("\n".join(["l0: &l0 {}", *lines]), "yaml")


@pytest.mark.parametrize(
    ("text", "format_"),
    [('{"a": null, "b": 1}', "json"), ("a: ~\nb: 1", "yaml"), ("a\nb=1", "env")],
)
def test_nulls_can_be_skipped_or_stored_as_empty(text: str, format_: str) -> None:
    assert values(text, format_, nulls="skip") == {"b": "1"}
    assert values(text, format_, nulls="empty") == {"a": "", "b": "1"}
    with pytest.raises(InvalidDocument, match="line 1: "):
        values(text, format_, nulls="refuse")


def test_yamls_null_is_stored_as_written_with_a_warning() -> None:
    text = "a: ~\nb: null\nc: [null]"
    assert values(text, "yaml") == {"a": "~", "b": "null", "c": "[null]"}
    first, _ = read(text, "yaml").warnings
    assert first.startswith("line 1: a is null, and is stored as written: pass --nulls")


def test_interpolation_reads_earlier_lines_and_never_the_environment(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("SECRET", "leaked")
    text = 'A=1\nB="${A}-${SECRET:-none}"'
    assert values(text, "env", interpolates=True)["B"] == "1-none"
    assert "line 2: ${...} is stored as written" in read(text, "env").warnings[0]
    with pytest.raises(InvalidDocument, match="line 1: SECRET is not set"):
        values("A=${SECRET}", "env", interpolates=True)
    with pytest.raises(InvalidDocument, match="expands to more than"):
        values("A=x\n" + "A=${A}${A}\n" * 60, "env", interpolates=True)


@pytest.mark.parametrize(
    ("text", "format_", "name"),
    [
        ("A=1\nA=2", "env", "A"),
        ("a: 1\na: 2", "yaml", "a"),
        ('{"a": "\\"",\n"a": 2}', "json", "a"),
        ('{"a/b": 1,\n"a": {"b": 2}}', "json", "a/b"),
    ],
)
def test_the_last_assignment_wins_with_a_warning(text: str, format_: str, name: str) -> None:
    assert values(text, format_) == {name: "2"}
    assert read(text, format_).warnings == [f"line 2: {name} replaces its value of line 1"]


@pytest.mark.parametrize(
    ("text", "format_", "warning"),
    [
        ("a: !Ref b", "yaml", "line 1: the tag !Ref is ignored"),
        ("a:\n\xa0\xa0b: 1", "yaml", "line 2 starts with a no-break space"),
        ('A="C:\\Users\\ann"', "env", "line 1: a backslash in A is read as an escape"),
        ('A="C:\\temp"', "env", "put a Windows path in single quotes"),
    ],
)
def test_a_valid_file_that_is_probably_a_mistake_gets_a_warning(
    text: str, format_: str, warning: str
) -> None:
    (found,) = read(text, format_).warnings
    assert warning in found


@pytest.mark.parametrize(
    ("text", "format_"),
    [(f'{{\n  "a": "{LATIN}"\n}}\n', "json"), (f"a: {LATIN}\n", "yaml"), (f"a={LATIN}\n", "env")],
)
def test_a_doubt_about_base64_gets_a_warning_and_a_flag(text: str, format_: str) -> None:
    assert values(text, format_) == {"a": "caf\xe9"}
    assert "--no-old-export stores it as written" in read(text, format_).warnings[0]
    assert values(text, format_, is_old_export=False) == {"a": LATIN}
    edited = text.replace("{", '{"b": {},') if format_ == "json" else f"\n{text}"
    assert values(edited, format_) == {"a": LATIN}
    assert "pass --old-export" in read(edited, format_).warnings[0]
    assert values(edited, format_, is_old_export=True) == {"a": "caf\xe9"}


@pytest.mark.parametrize("indent", [None, 2])
def test_a_laravel_key_in_json_is_text(indent: int | None) -> None:
    content = {"app/APP_KEY": APP_KEY, "app/logo": LATIN}
    text = json.dumps(content, indent=indent)
    assert values(text, "json") == {"app/APP_KEY": APP_KEY, "app/logo": "caf\xe9"}
    pairs = [(key, value) for key, value, *_ in read(text, "json").settings]
    assert json.loads(written(pairs, "json").text) == content


def test_the_marks_in_a_json_export_of_0_2_0_still_decide() -> None:
    text = '{"a": "\\u0062ase64:Y2Fm6Q==", "b": "base64:aGk=", "c": "base64\\u003a/wA="}'
    assert values(text, "json") == {"a": LATIN, "b": "base64:aGk=", "c": "\xff\x00"}
    assert values(text.partition(",")[0] + "}", "json") == {"a": LATIN}


def test_a_doubt_about_backslashes_gets_a_warning_and_a_flag() -> None:
    text = "A='\\\\host'\n"
    assert values(text, "env") == {"A": "\\\\host"}
    assert "--no-old-export" in read(text, "env").warnings[0]
    assert values(text, "env", is_old_export=False) == {"A": "\\host"}


@pytest.mark.parametrize("format_", ["json", "yaml", "env"])
def test_an_edited_export_keeps_its_binary_values(format_: str) -> None:
    pairs = [(b"a", b"\xff\x00"), (b"b", b"old"), (b"c", LATIN.encode())]
    edited = "\n" + written(pairs, format_).text.replace("old", APP_KEY)
    assert values(edited, format_) == {"a": "\xff\x00", "b": APP_KEY, "c": LATIN}


def test_names_that_would_be_the_same_variable_are_refused() -> None:
    with pytest.raises(ValueError, match=r"a-b and a\.b would both be a_b"):
        written([(b"a-b", b""), (b"a.b", b"")], "env")


@pytest.mark.parametrize(
    ("format_", "files"),
    [
        ("env", [".env", "a/.env.local", ".env.production.local", "prod.ENV", ".env-test"]),
        ("yaml", ["a.yml", "a.YAML", ".env.yaml", "a.yaml.example"]),
        ("json", ["a.json", ".env.json", "-", "saved", "my.env/saved", "environment.txt"]),
    ],
)
def test_the_format_follows_from_the_file_name(format_: str, files: list[str]) -> None:
    assert {format_of(file, "") for file in files} == {format_}


def test_json_under_an_unusual_name_is_still_json() -> None:
    assert format_of("env.backup", '{"a": "1"}') == "json"
