"""Client-supplied regular expressions, in Go's syntax (RE2).

RE2 runs in linear time for any pattern, so `^(a+)+$` cannot block the server. Python's `re` is used
only for patterns in our own code.
"""

from functools import lru_cache

import re2

_OPTIONS = re2.Options()
_OPTIONS.log_errors = False
_ANY_BYTE = r"\C"  # RE2 has it, but Go does not: it matches half a character
_WORDS = {
    "missing ]": "missing closing ]",
    "missing )": "missing closing )",
    "trailing \\": "trailing backslash at end of expression",
    "no argument for repetition operator": "missing argument to repetition operator",
    "invalid repetition size": "invalid repeat count",
    "bad repetition operator": "invalid nested repetition operator",
    "invalid perl operator": "invalid or unsupported Perl syntax",
    "invalid named capture group": "invalid named capture",
    "pattern too large - compile failed": "expression too large",
}
"""Maps RE2's error messages to Go's."""


class PatternError(ValueError):
    """A pattern is invalid. The message matches that of Go's regexp package."""


@lru_cache(maxsize=256)
def _compiled(pattern: str) -> "re2.Pattern":
    if _ANY_BYTE in pattern.replace(r"\\", ""):
        raise _refusal("invalid escape sequence", _ANY_BYTE)
    try:
        return re2.compile(pattern, _OPTIONS)
    except re2.error as error:
        message = error.args[0].decode(errors="replace")
        problem, _, where = message.partition(": ")
        raise _refusal(_WORDS.get(problem, problem), where) from None


def _refusal(problem: str, where: str) -> PatternError:
    return PatternError(f"error parsing regexp: {problem}: `{where}`")


def check(pattern: str) -> None:
    """Check a pattern's syntax.

    Raises:
        PatternError: it is malformed.
    """
    _compiled(pattern)


def matches(text: str, pattern: str) -> bool:
    """Whether a pattern matches any part of a string.

    Raises:
        PatternError: it is malformed.
    """
    return _compiled(pattern).search(text) is not None


def find_all(text: str, pattern: str, limit: int = -1) -> list[str]:
    """Return the matches of a pattern: the first `limit`, or all if that is negative.

    As in Go, an empty match right after another one does not count.

    Raises:
        PatternError: it is malformed.
    """
    found: list[str] = []
    last_end = -1
    for one in _compiled(pattern).finditer(text):
        if len(found) == limit:
            break
        start, end = one.span()
        if start < end or start != last_end:
            found.append(text[start:end])
        last_end = end
    return found


def find(text: str, pattern: str) -> str:
    """Return the first match of a pattern, or "".

    Raises:
        PatternError: it is malformed.
    """
    return "".join(find_all(text, pattern, 1))
