"""The errors of compiling and evaluating an expression, worded like cel-go's."""

from collections.abc import Sequence
from typing import NamedTuple

CHARACTERS_MAX = 100_000
"""The length of the longest expression."""
TOO_DEEP = "max recursion depth exceeded"
_ISSUES_MAX = 100
_SNIPPET_BYTES_MAX = 16384
_WIDE_DOT, _WIDE_CARET = "\uff0e", "\uff3e"


class CompileError(ValueError):
    """An expression is malformed or ill-typed. The message is the one that clients get."""


class EvaluationError(Exception):
    """CEL's error value: `&&`, `||`, `all` and `exists` absorb it if the other side decides."""


class Issue(NamedTuple):
    """A problem at an offset of an expression, or at -1 if it concerns the whole."""

    offset: int
    message: str


def compile_error(text: str, issues: Sequence[Issue]) -> CompileError:
    """Return the error that shows each issue with a caret under its position."""
    shown = sorted(issues[:_ISSUES_MAX], key=lambda issue: issue.offset)
    lines = [_marked(text, issue) for issue in shown]
    if len(issues) > _ISSUES_MAX:
        lines.append(f"{len(issues) - _ISSUES_MAX} more errors were truncated")
    return CompileError("compilation failed: " + "\n".join(lines))


def _marked(text: str, issue: Issue) -> str:
    if issue.offset < 0:
        return f"ERROR: <input>:-1:0: {issue.message}"
    start = text.rfind("\n", 0, issue.offset) + 1
    number, column = text.count("\n", 0, start) + 1, issue.offset - start
    heading = f"ERROR: <input>:{number}:{column + 1}: {issue.message}"
    line = text[start:].partition("\n")[0].replace("\t", " ")
    if not text or len(line.encode(errors="replace")) > _SNIPPET_BYTES_MAX:
        return heading
    dots = "".join("." if character.isascii() else _WIDE_DOT for character in line[:column])
    caret = "^" if line[column : column + 1].isascii() else _WIDE_CARET
    return f"{heading}\n | {line}\n | {dots}{caret}"
