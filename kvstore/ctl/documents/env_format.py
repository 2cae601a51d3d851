r"""Reads .env as python-dotenv does, and writes it so that python-dotenv and the shell agree.

They cannot agree on a value that has both a `$` or a backtick, which needs single quotes in the
shell, and a `'` or `\\`, which python-dotenv reads differently there. A file with such a value is
quoted for the shell, where a mistake would run a command, and says so in its first line. Older
versions quoted every file that way.
"""

import io
import re
import shlex
from collections.abc import Iterable, Iterator
from typing import Final

from kvstore.ctl.documents.entries import (
    BASE64,
    Budget,
    Entry,
    Field,
    InvalidDocument,
    Options,
    Unmarked,
    decoded,
    encoded,
    field_of,
    old_bytes,
    replaced,
    shown,
)

_CONTROL: Final = re.compile(rb"[\x00-\x08\x0b-\x1f\x7f]|\xc2[\x80-\x9f]")
_SHELL_HEADER: Final = "# kvstorectl: quoted for the shell\n"
_BINARY_COMMENT: Final = "# kvstorectl: binary"
_NOT_IN_NAMES: Final = re.compile(r"[^A-Za-z0-9_]")
_SINGLE_QUOTES_DIFFER: Final = re.compile(r"'|\\\\|\\\Z")
_SHELL_EXPANDS: Final = re.compile(r"[$`]")
_SHELL_LINE: Final = re.compile(
    r"""[ \t]*(?:(?:export[ \t]+)?(?P<name>[A-Za-z_][A-Za-z0-9_]*)=
    (?P<word>(?:'[^']*'|"(?:\\.|[^"\\])*"|\\.|[^\s'"\\])*)[ \t]*)?(?:\#[^\n]*)?(?:\n|\Z)""",
    re.ASCII | re.DOTALL | re.VERBOSE,
)
_SHELL_QUOTED: Final = re.compile(r"""'([^']*)'|"((?:\\.|[^"\\])*)"|\\(.)""", re.DOTALL)
_SHELL_ESCAPE: Final = re.compile(r'\\(["\\])')
_MANGLED_PATH: Final = re.compile(r"[A-Za-z]:(?:\\.*)?[\a\b\f\n\r\t\v]")
_REFERENCE: Final = re.compile(r"\$\{[A-Za-z_]\w*(?::-[^{}]*)?\}")


def name_of(key: bytes) -> str:
    """Return the variable name for a key without its prefix."""
    field = field_of(key)
    is_encoded = isinstance(field, bytes) or field.startswith(BASE64)
    name = _NOT_IN_NAMES.sub("_", encoded(key) if is_encoded else key.decode())
    return f"_{name}" if not name or name[0].isdigit() else name


def could_be_old_bytes(text: str) -> bool:
    """Whether an older version could have exported binary data as `text`.

    In .env they refused control characters, which 98% of random 32-byte secrets contain.
    """
    data = old_bytes(text)
    return data is not None and not _CONTROL.search(data)


def write(pairs: Iterable[tuple[bytes, bytes]], prefix: bytes, warnings: list[str]) -> str:
    """Return an assignment for each pair, and append to `warnings`.

    Raises:
        ValueError: two keys have the same variable name.
    """
    keys: dict[str, bytes] = {}
    values: dict[str, Field] = {}
    for key, value in pairs:
        name = name_of(key.removeprefix(prefix))
        if name in keys:
            raise ValueError(
                f"{shown(keys[name])} and {shown(key)} would both be {name}: use JSON or YAML"
            )
        keys[name] = key
        values[name] = value if _CONTROL.search(value) else field_of(value)
    binary = [name for name, field in values.items() if isinstance(field, bytes)]
    for_shell = [name for name, field in values.items() if _is_for_shell_only(field)]
    if binary:
        warnings.append(f"values that are not text, such as {binary[0]}, are written in Base64")
    if for_shell:
        warnings.append(
            f"no quoting of {for_shell[0]} suits both the shell and python-dotenv: "
            "the file is quoted for the shell"
        )
    lines = [
        f"{name}={_word(field, for_shell=bool(for_shell))}\n" for name, field in values.items()
    ]
    return "".join([_SHELL_HEADER, *lines] if for_shell else lines)


def _is_for_shell_only(field: Field) -> bool:
    return isinstance(field, str) and bool(
        _SHELL_EXPANDS.search(field) and _SINGLE_QUOTES_DIFFER.search(field)
    )


def _word(field: Field, *, for_shell: bool) -> str:
    if isinstance(field, bytes):
        return f"{encoded(field)} {_BINARY_COMMENT}"
    if could_be_old_bytes(field):
        return f"'{field}'"
    if for_shell or not _SINGLE_QUOTES_DIFFER.search(field):
        return shlex.quote(field)
    escaped = field.replace("\\", "\\\\").replace('"', '\\"')
    return f'"{escaped}"'


def read(text: str, options: Options, warnings: list[str]) -> list[Entry]:
    """Return the last assignment of each name, and append to `warnings`.

    Raises:
        InvalidDocument: a line is not an assignment.
    """
    if options.is_old_export or text.startswith(_SHELL_HEADER):
        entries = list(_shell_entries(text))
    else:
        entries = _entries(text, options, warnings)
    if options.interpolates:
        entries = list(_interpolated(entries, Budget(text)))
    last: dict[Field, Entry] = {}
    for entry in entries:
        if (earlier := last.get(entry.name)) and earlier.value != entry.value:
            warnings.append(replaced(entry.name, entry.line, earlier.line))
        last[entry.name] = entry
    return list(last.values())


def _entries(text: str, options: Options, warnings: list[str]) -> list[Entry]:
    """Read `text` as python-dotenv does, unless it is an old export that it would misread."""
    may_differ = any(part in text for part in ("\\\\", "\\'", "'\"'\"'"))
    old = old_export(text) if may_differ and options.is_old_export is None else None
    if old is None:
        return list(_dotenv_entries(text, options, warnings))
    try:
        other = list(_dotenv_entries(text, options, []))
    except InvalidDocument:
        return old
    if differing := [ours for ours, theirs in zip(old, other, strict=False) if ours != theirs]:
        warnings.append(
            f"line {differing[0].line}: the backslashes in {shown(differing[0].name)} are kept, "
            "because the file looks like an export of an older version: "
            "--no-old-export reads them as python-dotenv does"
        )
    return old


def old_export(text: str) -> list[Entry] | None:
    """Return the entries of `text` if an older version could have exported exactly that."""
    try:
        entries = list(_shell_entries(text))
    except InvalidDocument:
        return None
    lines = []
    for name, value, _ in entries:
        if isinstance(value, bytes) or (value.startswith(BASE64) and not could_be_old_bytes(value)):
            return None
        lines.append(f"{name!s}={shlex.quote(value)}")
    is_unique = len({entry.name for entry in entries}) == len(entries)
    return entries if is_unique and "\n".join(lines) == text.rstrip("\n") else None


def _dotenv_entries(text: str, options: Options, warnings: list[str]) -> Iterator[Entry]:
    # dotenv_values() would only log a line that it cannot parse, and continue without it.
    from dotenv.parser import parse_stream

    may_warn = not options.interpolates
    for name, value, original, is_error in parse_stream(io.StringIO(text)):
        source = original.string.lstrip()
        # The parser counts from the blank lines before a statement.
        line = original.line + original.string.count("\n", 0, len(original.string) - len(source))
        if is_error:
            raise InvalidDocument(line, _cause(source))
        if name is None:
            continue
        if not name.isprintable():
            raise InvalidDocument(line, f"the name {name[:40]!a} has an invisible character")
        if value is None:
            if options.nulls in {"refuse", None}:
                raise InvalidDocument(line, "expected NAME=VALUE, but there is no =")
            if options.nulls == "skip":
                continue
        word = source.partition("=")[2].lstrip()
        if may_warn and not word.startswith("'") and _REFERENCE.search(value or ""):
            may_warn = False
            warnings.append(
                f"line {line}: ${{...}} is stored as written: "
                "--interpolate replaces it with the value from an earlier line"
            )
        if word.startswith('"') and _MANGLED_PATH.match(value or ""):
            warnings.append(
                f"line {line}: a backslash in {shown(name)} is read as an escape such as \\n: "
                "put a Windows path in single quotes"
            )
        yield Entry(name, _field(value or "", word, line), line)


def _cause(source: str) -> str:
    name, equals, word = source.partition("=")
    if equals and not name.strip():
        return "there is no name before the ="
    if equals and len(name.removeprefix("export ").split()) > 1:
        return "expected NAME=VALUE, with no space in the name"
    if "'\"'\"'" in word:
        return "the value is quoted for the shell: pass --old-export to read the file that way"
    if word.lstrip().startswith(("'", '"')):
        return "a quote is not closed, or there is text after the closing quote"
    return "expected NAME=VALUE"


def _shell_entries(text: str) -> Iterator[Entry]:
    position, line = 0, 1
    while position < len(text):
        match = _SHELL_LINE.match(text, position)
        if match is None:
            raise InvalidDocument(line, "expected NAME=VALUE, quoted as for the shell")
        if match["name"]:
            value = _SHELL_QUOTED.sub(_unquoted, match["word"])
            yield Entry(match["name"], _field(value, match[0].partition("=")[2], line), line)
        position, line = match.end(), line + match[0].count("\n")


def _unquoted(part: re.Match[str]) -> str:
    """Remove the quotes as `shlex` would, which takes quadratic time on a long value."""
    single, double, escaped = part.groups("")
    return single or escaped or _SHELL_ESCAPE.sub(r"\1", double)


def _field(value: str, source: str, line: int) -> Field:
    """Return the field for `value`, which was parsed from `source`, the text after the =."""
    if not source.startswith(BASE64):
        return value
    if source.removeprefix(value).strip() == _BINARY_COMMENT:
        return decoded(value, line)
    return Unmarked(value)


def _interpolated(entries: Iterable[Entry], budget: Budget) -> Iterator[Entry]:
    """Replace `${NAME}` and `${NAME:-default}`, never with a value from the environment."""
    from dotenv.variables import Variable, parse_variables

    known: dict[str, str] = {}
    for entry in entries:
        name, value, line = entry
        if isinstance(value, str) and "${" in value:
            parts = []
            for atom in parse_variables(value):
                if isinstance(atom, Variable) and atom.default is None and atom.name not in known:
                    raise InvalidDocument(
                        line,
                        f"{shown(atom.name)} is not set on an earlier line, "
                        "and the environment is never read",
                    )
                parts.append(atom.resolve(known))
                budget.spend(line, len(parts[-1]))
            value = "".join(parts)
        if isinstance(name, str) and isinstance(value, str):
            known[name] = value
        yield Entry(name, value, line)
