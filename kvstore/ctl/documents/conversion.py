"""Reads and writes a document in any of the formats.

Older versions exported binary data as `base64:...` without a mark, which ordinary text such as
Laravel's APP_KEY can look like. Such text is decoded only if one of those versions could have
written the whole file, character for character.
"""

from collections.abc import Iterable, Sequence
from pathlib import PurePath
from typing import Final, NamedTuple

from kvstore.ctl.documents import env_format, json_format
from kvstore.ctl.documents.entries import (
    BASE64,
    Entry,
    Field,
    InvalidDocument,
    Options,
    Unmarked,
    decoded,
    field_of,
    old_bytes,
    shown,
    unmarked,
)

FORMATS: Final = ("json", "yaml", "env")
_EXTENSIONS: Final = {"json": "json", "yaml": "yaml", "yml": "yaml", "env": "env"}


class Setting(NamedTuple):
    """A key and its value, with the line that defines them."""

    key: bytes
    value: bytes
    line: int


class Document(NamedTuple):
    """The content of a file, in its order. No key appears twice."""

    settings: list[Setting]
    warnings: list[str]


class Exported(NamedTuple):
    """The text of a file."""

    text: str
    warnings: list[str]


def format_of(file: str, text: str) -> str:
    """Return the format for a name such as `app.yml` or `.env.local`; JSON by default."""
    *parts, last = PurePath(file).name.lower().split(".")
    if last in _EXTENSIONS:
        return _EXTENSIONS[last]
    if text.lstrip().startswith("{"):
        return "json"
    if last.startswith(("env-", "env_")) or last in {"envrc", "flaskenv"}:
        return "env"
    return next((_EXTENSIONS[part] for part in reversed(parts) if part in _EXTENSIONS), "json")


def written(pairs: Iterable[tuple[bytes, bytes]], format_: str, prefix: bytes = b"") -> Exported:
    """Serialize key-value pairs. For .env, `prefix` is stripped from the names.

    Raises:
        ValueError: in .env, two keys have the same name.
    """
    warnings: list[str] = []
    if format_ == "env":
        return Exported(env_format.write(pairs, prefix, warnings), warnings)
    return Exported(_mapping([(field_of(k), field_of(v)) for k, v in pairs], format_), warnings)


def _mapping(pairs: Iterable[tuple[Field, Field]], format_: str) -> str:
    if format_ == "json":
        return json_format.write(pairs)
    from kvstore.ctl.documents import yaml_format  # slow to load

    return yaml_format.write(pairs)


def read(text: str, format_: str, prefix: bytes = b"", options: Options | None = None) -> Document:
    """Parse a document, prepending `prefix` to each key.

    Raises:
        InvalidDocument: it is malformed, or defines a key twice.
    """
    options = options or Options()
    text = text.lstrip("\ufeff").replace("\r\n", "\n").replace("\r", "\n")
    warnings: list[str] = []
    if format_ == "env":
        entries = env_format.read(text, options, warnings)
    elif format_ == "json":
        entries = json_format.read(text, options)
    else:
        from kvstore.ctl.documents import yaml_format  # slow to load

        entries = yaml_format.read(text, options, warnings)
    decodes = options.is_old_export
    if decodes is None:
        decodes = _has_old_binary_data(entries, text, format_, warnings)
    settings: dict[bytes, Setting] = {}
    for name, value, line in entries:
        key = prefix + _bytes(name, line, decodes=decodes)
        if not key:
            raise InvalidDocument(line, "a key is empty")
        if key in settings:
            cause = f"{shown(key)} is already defined on line {settings[key].line}: remove one"
            raise InvalidDocument(line, cause)
        settings[key] = Setting(key, _bytes(value, line, decodes=decodes), line)
    return Document(list(settings.values()), warnings)


def _bytes(field: Field, line: int, *, decodes: bool) -> bytes:
    if isinstance(field, bytes):
        return field
    if decodes and field.startswith(BASE64):
        return decoded(field, line)
    try:
        return field.encode()
    except UnicodeEncodeError as error:
        cause = f"{field[error.start]!a} is half of a surrogate pair, not a character"
        raise InvalidDocument(line, cause) from error


def _has_old_binary_data(
    entries: Sequence[Entry], text: str, format_: str, warnings: list[str]
) -> bool:
    """Decide whether to decode `base64:`, and warn if either choice could be wrong."""
    doubtful = next(
        (
            entry
            for entry in entries
            if _may_be_binary(entry.name, format_) or _may_be_binary(entry.value, format_)
        ),
        None,
    )
    if doubtful is None:
        return False
    is_old = _is_old_export(entries, text, format_)
    advice = (
        "is decoded, because the file looks like an export of an older version: "
        "--no-old-export stores it as written"
        if is_old
        else "is stored as written: if an older version exported this file, pass --old-export"
    )
    warnings.append(f"line {doubtful.line}: `{BASE64}` in {shown(doubtful.name)} {advice}")
    return is_old


def _may_be_binary(field: Field, format_: str) -> bool:
    if not isinstance(field, Unmarked):
        return False
    if format_ == "env":
        return env_format.could_be_old_bytes(field)
    return old_bytes(field) is not None


def _is_old_export(entries: Sequence[Entry], text: str, format_: str) -> bool:
    for name, value, _ in entries:
        for field in (name, value):
            if isinstance(field, bytes) or (
                field.startswith(BASE64) and not _may_be_binary(field, format_)
            ):
                return False
    if format_ == "env":
        return env_format.old_export(text) is not None
    keys = [_bytes(name, line, decodes=True) for name, _, line in entries]
    pairs = [(unmarked(str(name)), unmarked(str(value))) for name, value, _ in entries]
    return keys == sorted(keys) and _mapping(pairs, format_).rstrip("\n") == text.rstrip("\n")
