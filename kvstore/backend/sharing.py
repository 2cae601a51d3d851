"""Says how many short writes may share the next commit.

The engine does not tell how many pages an open transaction has changed. So each write counts for
the most that it can change. Writes of keys that lie apart really change a third of that. Keys that
lie together share their pages, and far more of their writes fit into a commit of the same size.
Only a commit shows which it was, so each large one sets the bound for the next.
"""

from typing import Final

from kvstore.backend.lmdb_file import Meta, free_lists

_COUNTED_PER_WRITTEN: Final = 3
"""Of keys that lie apart."""
_STRETCH_MAX: Final = 3
"""If clients turn to keys that lie apart, one commit is at most so many times too large."""


def is_telling(counted_pages: int, usual_bound: int) -> bool:
    """Whether a commit is large enough to tell how its writes share pages."""
    return 2 * counted_pages > usual_bound


def stretch_after(counted_pages: int, written_pages: int) -> int:
    """Return the factor for the usual bound, after a commit that has written so many pages."""
    stretch = counted_pages // (_COUNTED_PER_WRITTEN * max(written_pages, 1))
    return min(max(stretch, 1), _STRETCH_MAX)


def freed_pages(data_file: int, meta: Meta) -> int:
    """Return how many pages the commit of `meta` has replaced or removed."""
    return sum(one.pages for one in free_lists(data_file, meta) if one.txn_id == meta.txn_id)
