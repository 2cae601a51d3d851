"""Converts keys and values to and from JSON, YAML and .env. No I/O.

Data that is not valid UTF-8, or that starts with `base64:`, is written as `base64:` followed by its
Base64 encoding. In JSON and YAML, `{"app": {"size": 3}}` is equivalent to `{"app/size": "3"}`.
"""

import base64
import json
import re
import shlex
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

Pairs = Iterable[tuple[bytes, bytes]]

FORMATS: Final = ("json", "yaml", "env")
_BYTES: Final = "base64:"
_NO_NAME: Final = re.compile(r"[^A-Za-z0-9_]", re.ASCII)
_CONTROL: Final = re.compile(rb"[\x00-\x08\x0b-\x1f\x7f]|\xc2[\x80-\x9f]")
_UNPRINTABLE: Final = re.compile("[\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ufeff]")
"""Control and bidirectional formatting characters. YAML treats some of them as line breaks."""
_LINE: Final = re.compile(
    r"""\s*(?:\#[^\n]*|(?:export\s+)?([A-Za-z_][A-Za-z0-9_]*)=
    ((?:'[^']*'|"(?:\\.|[^"\\])*"|\\.|[^\s'"\\])*)[ \t]*(?:\#[^\n]*)?)(?:\n|\Z)""",
    re.ASCII | re.DOTALL | re.VERBOSE,
)


def format_of(name: str) -> str:
    """Return the format for a file name's extension; JSON by default."""
    ending = name.rpartition(".")[2].lower()
    return {"yml": "yaml", "yaml": "yaml", "env": "env"}.get(ending, "json")


def written(pairs: Pairs, format_: str, prefix: bytes = b"") -> str:
    """Serialize key-value pairs. For .env, `prefix` is stripped from the names.

    Raises:
        ValueError: in .env, two keys map to the same name or a value has control characters.
    """
    if format_ == "env":
        return "".join(_env_lines(pairs, prefix))
    content = {_text(key): _text(value) for key, value in pairs}
    if format_ == "json":
        text = json.dumps(content, indent=2, ensure_ascii=False) + "\n"
    else:
        text = _yaml(content)
    return _UNPRINTABLE.sub(lambda found: f"\\u{ord(found[0]):04x}", text)


def read(text: str, format_: str, prefix: bytes = b"") -> dict[bytes, bytes]:
    """Parse a document into key-value pairs, prepending `prefix` to each key.

    Raises:
        ValueError: the document is malformed.
    """
    if format_ == "env":
        pairs = _from_env(text)
    elif format_ == "json":
        pairs = _flat(json.loads(text))
    else:
        import yaml

        try:  # load every scalar as a string, so that `no` and `1.10` are preserved
            content = yaml.load(text, Loader=yaml.BaseLoader)  # noqa: S506  # BaseLoader is safe
        except yaml.YAMLError as error:
            raise ValueError(str(error)) from error
        pairs = _flat(content)
    return {prefix + _bytes(name): _bytes(value) for name, value in pairs}


def _yaml(content: dict[str, str]) -> str:
    """Serialize a mapping as YAML, using block scalars for multiline strings."""
    import yaml  # slow to load

    class Dumper(yaml.SafeDumper):
        pass

    def scalar(dumper: Dumper, text: str) -> yaml.Node:
        style = '"' if _UNPRINTABLE.search(text) else "|" if "\n" in text else None
        return dumper.represent_scalar("tag:yaml.org,2002:str", text, style=style)

    Dumper.add_representer(str, scalar)
    return yaml.dump(
        content, Dumper=Dumper, allow_unicode=True, sort_keys=False, default_flow_style=False
    )


def _text(data: bytes) -> str:
    try:
        text = data.decode()
    except UnicodeDecodeError:
        text = _BYTES
    return _BYTES + base64.b64encode(data).decode() if text.startswith(_BYTES) else text


def _bytes(text: str) -> bytes:
    if not text.startswith(_BYTES):
        return text.encode()
    try:
        return base64.b64decode(text.removeprefix(_BYTES), validate=True)
    except ValueError as error:
        raise ValueError(f"{text[:40]}: invalid Base64 after `{_BYTES}`: {error}") from error


def _flat(content: object, above: str = "") -> Iterator[tuple[str, str]]:
    """Flatten nested mappings into slash-separated names and string values."""
    if not isinstance(content, Mapping):
        raise ValueError("the document must be a mapping of keys to values")  # noqa: TRY004
    for name, value in content.items():
        path = f"{above}{name}"
        if isinstance(value, Mapping):
            yield from _flat(value, f"{path}/")
        elif isinstance(value, str):
            yield path, value
        elif value is None or isinstance(value, list):
            raise ValueError(f"{path}: a value must be a string, a number or a mapping")
        else:
            yield path, json.dumps(value)


def _env_lines(pairs: Pairs, prefix: bytes) -> Iterator[str]:
    names: dict[str, bytes] = {}
    for key, value in pairs:
        name = _NO_NAME.sub("_", _text(key.removeprefix(prefix)))
        if not name or name[0].isdigit():
            name = f"_{name}"
        if name in names:
            raise ValueError(f"{_text(names[name])} and {_text(key)} would both be {name}")
        names[name] = key
        if _CONTROL.search(value):
            raise ValueError(f"{_text(key)} holds control characters: .env is for text only")
        yield f"{name}={shlex.quote(_text(value))}\n"


def _from_env(text: str) -> Iterator[tuple[str, str]]:
    position = 0
    while position < len(text) and text[position:].strip():
        line = _LINE.match(text, position)
        if line is None:
            number = text.count("\n", 0, position) + 1
            raise ValueError(f"line {number} is not NAME=VALUE")
        position = line.end()
        if line[1] is not None:
            yield line[1], _unquoted(line[2])


def _unquoted(word: str) -> str:
    lexer = shlex.shlex(word, posix=True)
    lexer.whitespace_split = True
    lexer.commenters = ""
    return "".join(lexer)
