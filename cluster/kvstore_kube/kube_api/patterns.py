"""Client-supplied regular expressions, in Go's syntax (RE2).

RE2 matches in linear time for any pattern, so `^(a+)+$` cannot block the server. But it compiles
in quadratic time while it holds the GIL, so a pattern is measured first. Python's `re` is used only
for patterns in our own code.
"""

import re
from collections.abc import Iterator
from functools import lru_cache
from typing import NamedTuple

import re2

_CHARACTERS_MAX = 100_000
_INSTRUCTIONS_MAX, _SMALL_INSTRUCTIONS_MAX = 1_000_000, 10_000
_BRANCHES_MAX = 10_000
_NAMED_GROUPS_MAX = 200
"""RE2 captures them although nobody asks, in memory that grows with their square."""
_REPEAT_MAX = 1000
_UNICODE_CLASS_INSTRUCTIONS = 1200
_SMALL_CACHED, _LARGE_CACHED = 256, 16
_TOKEN = re.compile(
    r"""\{(?P<least>\d{1,4})(?:,(?P<most>\d{0,4}))?\}
    |(?P<mark>[()|?*+])
    |\\Q.*?(?:\\E|\Z)
    |\\[pPx]\{\^?\w*\}|\\[pP]?.
    |\[\^?\]?(?:\[:\^?\w+:\]|\\.|[^\]])*\]?
    |.""",
    re.VERBOSE | re.DOTALL | re.ASCII,
)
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


class Extent(NamedTuple):
    """Estimates of a pattern's size, with its repetitions written out."""

    width: int = 0
    """The states that a search may have to follow at once."""
    instructions: int = 0
    branches: int = 0
    """The optional parts and alternatives."""

    @property
    def cache_size(self) -> int:
        """How many patterns of this size stay compiled."""
        return _SMALL_CACHED if self.instructions <= _SMALL_INSTRUCTIONS_MAX else _LARGE_CACHED


def _plus(total: Extent, part: Extent, times: int = 1, branches: int = 0) -> Extent:
    return Extent(
        total.width + part.width * times,
        total.instructions + part.instructions * times,
        total.branches + part.branches * times + branches,
    )


def _atom(token: str) -> Extent:
    if token.startswith(r"\Q"):
        return Extent(len(token), 4 * len(token))
    classes = token.count(r"\p") + token.count(r"\P")
    size = 4 + 4 * len(token) + (_UNICODE_CLASS_INSTRUCTIONS if classes else 0)
    return Extent(1, size + 100 * classes)


def extent(pattern: str) -> Extent:
    """Measure a pattern without compiling it.

    Raises:
        PatternError: it is too large.
    """
    measured = _measured(pattern) if len(pattern) <= _CHARACTERS_MAX else None
    if measured is None:
        raise _refusal("expression too large", pattern[:100])
    return measured


@lru_cache(maxsize=2 * _SMALL_CACHED)
def _measured(pattern: str) -> Extent | None:
    if pattern.count("(?P<") + pattern.count("(?<") > _NAMED_GROUPS_MAX:
        return None
    opened: list[Extent] = []
    total = last = Extent()
    for token in _TOKEN.finditer(pattern):
        if token["least"]:
            least, most = int(token["least"]), int(token["most"] or token["least"])
            if 1 < most <= _REPEAT_MAX:  # RE2 refuses more, with a better message
                total = _plus(total, last, most - 1, max(most - least, 0))
                last = _plus(Extent(), last, most)
            elif least == 0:
                total = _plus(total, Extent(branches=1))
        elif token["mark"] == "(":
            opened.append(total)
        elif token["mark"] == ")":
            last = _plus(total, opened.pop() if opened else total, -1)
        elif token["mark"]:
            total = _plus(total, Extent(branches=1))
        else:
            last = _atom(token[0])
            total = _plus(total, last)
        if total.instructions > _INSTRUCTIONS_MAX or total.branches > _BRANCHES_MAX:
            return None
    return total


def _compiled(pattern: str) -> "re2.Pattern":
    is_small = extent(pattern).cache_size == _SMALL_CACHED
    compiled = _small(pattern, 1 << 20) if is_small else _large(pattern, 8 << 20)
    if isinstance(compiled, str):
        raise PatternError(compiled)
    return compiled


def _compile(pattern: str, memory_bytes_max: int) -> "re2.Pattern | str":
    """Return a compiled pattern, or the error. Its memory grows while it is used."""
    if _ANY_BYTE in pattern.replace(r"\\", ""):
        return str(_refusal("invalid escape sequence", _ANY_BYTE))
    options = re2.Options()
    options.log_errors, options.never_capture, options.max_mem = False, True, memory_bytes_max
    re2.purge()  # its own cache would keep 128 large ones
    try:
        return re2.compile(pattern, options)
    except re2.error as error:
        message = error.args[0].decode(errors="replace")
        problem, _, where = message.partition(": ")
        return str(_refusal(_WORDS.get(problem, problem), where))


_small = lru_cache(maxsize=_SMALL_CACHED)(_compile)
_large = lru_cache(maxsize=_LARGE_CACHED)(_compile)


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


def spans(text: str, pattern: str) -> Iterator[tuple[int, int]]:
    """Yield where a pattern matches. As in Go, an empty match right after another does not count.

    Raises:
        PatternError: it is malformed.
    """
    last_end = -1
    for match in _compiled(pattern).finditer(text):
        start, end = match.span()
        if start < end or start != last_end:
            yield start, end
        last_end = end
