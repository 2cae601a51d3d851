"""Freelist throttling: lets LMDB reuse only as many free pages as its next commit needs.

A commit records the pages that it frees, and a long list needs contiguous pages. LMDB searches all
reusable pages for them, in quadratic time. A checkpoint releases hundreds of thousands of pages
together, and in a large keyspace they are too scattered, so every commit would run a long search
that fails.

LMDB does not reuse pages freed after its oldest reader began. So some commits are pinned with a
read transaction, and the pins are released one at a time. Pins affect only commit latency, never
the data.
"""

from collections import deque
from typing import Final

import lmdb

from kvstore.backend.lmdb_file import Meta, free_lists, read_last_meta
from kvstore.backend.lmdb_txn import Trees

_PINS_MAX: Final = 256
"""Each pin takes one of the reader slots that are withheld from clients."""
_RENEWALS_PER_ALLOWANCE: Final = 4
_SHORT_PAGES_PER_LONG: Final = 100


class FreelistThrottle:
    """Owns the read transactions that keep LMDB from reusing free pages."""

    def __init__(self, env: "lmdb.Environment", data_file: int) -> None:
        """`data_file` is an open descriptor of the data file; the caller closes it."""
        self._env = env
        self._file = data_file
        self._pins: deque[lmdb.Transaction[bytes]] = deque()
        self.taken_pages = 0
        """An upper bound on the pages used since the last `renew`; writers add to it."""

    def is_due(self, allowance_pages: int) -> bool:
        """Whether enough of the allowance may be used up that it is time to `renew` it."""
        return self.taken_pages * _RENEWALS_PER_ALLOWANCE >= allowance_pages

    def renew(self, allowance_pages: int, trees: Trees, *, splits: bool) -> None:
        """Make `allowance_pages` reusable and hold back the rest; call it right after a commit.

        `splits` is whether long values are written in pieces.
        """
        self.taken_pages = 0
        pins = self._pins
        pin = self._env.begin()
        pins.append(pin)
        _, meta = read_last_meta(self._file, pin.id(), self._env.stat()["psize"])
        needed = meta.txn_id
        if _is_worth_throttling(pin, trees, meta, splits=splits):
            needed = self._commit_that_fills(allowance_pages, meta)
        while pins and (pins[0].id() <= needed or len(pins) > _PINS_MAX):
            pins.popleft().abort()

    def close(self) -> None:
        """Release all pins."""
        while self._pins:
            self._pins.pop().abort()

    def _commit_that_fills(self, allowance_pages: int, meta: Meta) -> int:
        """Return the first commit by which `allowance_pages` were freed, or else the last one."""
        pages = 0
        for freed in free_lists(self._file, meta):
            pages += freed.pages
            if pages >= allowance_pages:
                return freed.txn_id
        return meta.txn_id


def _is_worth_throttling(
    txn: "lmdb.Transaction[bytes]", trees: Trees, meta: Meta, *, splits: bool
) -> bool:
    """Whether free pages are scattered, and almost nothing needs contiguous pages.

    Long values that are written whole need them, and grow the file if the allowance has none. Even
    a few would grow it without limit, so throttling stops once half of the file is free.
    """
    stats = [txn.stat(tree) for tree in trees.values()]
    short_pages = sum(stat["branch_pages"] + stat["leaf_pages"] for stat in stats)
    long_pages = sum(stat["overflow_pages"] for stat in stats)
    needs_few_runs = splits or long_pages * _SHORT_PAGES_PER_LONG <= short_pages
    return needs_few_runs and meta.last_page < 2 * (short_pages + long_pages)
