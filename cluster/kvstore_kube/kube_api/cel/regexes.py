r"""Regular expressions that spend effort, for CEL and for the patterns of schemas.

The cost model looks only at a pattern's length, but `\pL{400}` takes a third of a second to
compile, and `a.{999}b` may take a thousand steps for each character of a text.

All functions raise `PatternError` for a malformed pattern, and `Interrupted`.
"""

from functools import lru_cache

from kvstore_kube.kube_api import patterns
from kvstore_kube.kube_api.cel import effort

_STEPS_PER_UNIT = 16
_UNITS_PER_MATCH = 30
_CACHED_CHARACTERS_MAX = 500

# A call of RE2 costs more than all other checks of a value, and names recur in every write.
_cached_match = lru_cache(maxsize=8192)(patterns.matches)


def _prepare(pattern: str, text_length: int = 0) -> None:
    """Account for compiling a pattern, and for one search."""
    extent = patterns.extent(pattern)
    units = len(pattern) * 4 + extent.instructions * 2 + extent.branches**2 // 100
    effort.spend_once(pattern, units, among=extent.cache_size // 2)
    effort.risk(extent.width * text_length // _STEPS_PER_UNIT)
    effort.spend((len(pattern) + text_length) // 64)


def check(pattern: str) -> None:
    """Check a pattern's syntax."""
    _prepare(pattern)
    patterns.check(pattern)


def matches(text: str, pattern: str) -> bool:
    """Whether a pattern matches any part of a string."""
    _prepare(pattern, len(text))
    is_short = len(text) + len(pattern) <= _CACHED_CHARACTERS_MAX
    return (_cached_match if is_short else patterns.matches)(text, pattern)


def find_all(text: str, pattern: str, limit: int = -1) -> list[str]:
    """Return the matches of a pattern: the first `limit`, or all if that is negative."""
    _prepare(pattern, len(text))
    texts: list[str] = []
    for start, end in patterns.spans(text, pattern):
        if len(texts) == limit:
            break
        texts.append(text[start:end])
        effort.spend(_UNITS_PER_MATCH)
        effort.risk(patterns.extent(pattern).width * (len(text) - end) // _STEPS_PER_UNIT)
    return texts


def find(text: str, pattern: str) -> str:
    """Return the first match of a pattern, or ""."""
    return "".join(find_all(text, pattern, 1))
