"""Reads and writes a document in any of the formats.

Older versions exported binary data as `base64:...` without a mark, which ordinary text such as
Laravel's APP_KEY can look like. Such text is decoded only if one of those versions could have
written the whole file, character for character.

JSON often passes through other programs, which keep its data, but neither its layout nor the marks
in its escapes. So there it is enough that an export could have had the same data.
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
    needs_text_mark,
    old_bytes,
    replaced,
    shown,
    unmarked,
)

FORMATS: Final = ("json", "yaml", "env")
_EXTENSIONS: Final = {"json": "json", "yaml": "yaml", "yml": "yaml", "env": "env"}
_LARAVEL_KEY_BYTES: Final = (16, 32)
_STORED_AS_WRITTEN: Final = "is stored as written: for binary data from `export`, pass --old-export"


class Setting(NamedTuple):
    """A key and its value, with the line that defines them."""

    key: bytes
    value: bytes
    line: int
    is_leased: bool = False
    """Whether the store has the key, attached to a lease."""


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
    fields = [(field_of(key), field_of(value)) for key, value in pairs]
    return Exported(_mapping(_unambiguous(fields) if format_ == "json" else fields, format_), [])


def _unambiguous(pairs: list[tuple[Field, Field]]) -> list[tuple[Field, Field]]:
    """If an import without marks would decode anything, encode all text that starts alike."""

    def is_decoded(field: Field) -> bool:
        return isinstance(field, bytes) or needs_text_mark(field)

    def wrapped(field: Field) -> Field:
        return field.encode() if isinstance(field, str) and field.startswith(BASE64) else field

    others = (pair for pair in pairs if not _is_laravel_key(*pair))
    if not any(is_decoded(field) for pair in others for field in pair):
        return pairs
    return [
        (name, value) if _is_laravel_key(name, value) else (wrapped(name), wrapped(value))
        for name, value in pairs
    ]


def _is_laravel_key(name: Field, value: Field) -> bool:
    """Recognize the one common setting whose text is `base64:` and random bytes."""
    if isinstance(name, bytes) or isinstance(value, bytes) or name.startswith(BASE64):
        return False
    key = old_bytes(value) if name.upper().endswith("APP_KEY") else None
    return key is not None and len(key) in _LARAVEL_KEY_BYTES and isinstance(field_of(key), bytes)


def _mapping(pairs: Iterable[tuple[Field, Field]], format_: str) -> str:
    if format_ == "json":
        return json_format.write(pairs)
    from kvstore.ctl.documents import yaml_format  # slow to load

    return yaml_format.write(pairs)


def read(text: str, format_: str, prefix: bytes = b"", options: Options | None = None) -> Document:
    """Parse a document, prepending `prefix` to each key.

    Raises:
        InvalidDocument: it is malformed.
    """
    options = options or Options()
    text = text.lstrip("\ufeff").replace("\r\n", "\n").replace("\r", "\n")
    warnings: list[str] = []
    if format_ == "env":
        entries = env_format.read(text, options, warnings)
    elif format_ == "json":
        entries = json_format.read(text, options, warnings)
    else:
        from kvstore.ctl.documents import yaml_format  # slow to load

        entries = yaml_format.read(text, options, warnings)
    decodes = options.is_old_export
    spares_laravel = decodes is None and format_ == "json"
    if decodes is None:
        evidence = [
            entry
            for entry in entries
            if not (spares_laravel and _is_laravel_key(entry.name, entry.value))
        ]
        decodes = _has_old_binary_data(evidence, text, format_, warnings)
    settings: dict[bytes, Setting] = {}
    for name, value, line in entries:
        key = prefix + _bytes(name, line, decodes=decodes)
        if not key:
            raise InvalidDocument(line, "a key is empty")
        if key in settings:
            warnings.append(replaced(key, line, settings.pop(key).line))
        is_spared = spares_laravel and _is_laravel_key(name, value)
        if is_spared and isinstance(value, Unmarked):
            warnings.append(f"line {line}: `{BASE64}` in {shown(name)} {_STORED_AS_WRITTEN}")
        settings[key] = Setting(key, _bytes(value, line, decodes=decodes and not is_spared), line)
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
        "is decoded, because the file looks like an export: --no-old-export stores it as written"
        if is_old
        else _STORED_AS_WRITTEN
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
    if format_ == "json":
        return json_format.is_flat(text)
    keys = [_bytes(name, line, decodes=True) for name, _, line in entries]
    pairs = [(unmarked(str(name)), unmarked(str(value))) for name, value, _ in entries]
    return keys == sorted(keys) and _mapping(pairs, format_).rstrip("\n") == text.rstrip("\n")
