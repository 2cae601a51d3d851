"""Lets the engine reach only as many free pages as its next commit needs.

A commit lists the pages that it frees, and a long list needs pages in a row. LMDB looks for them
among all free pages in its reach, in a time that grows with the square of their number. A
checkpoint frees some hundred thousand at once, and in a large keyspace they lie too far apart: each
commit would search for up to 100 ms, in vain.

LMDB does not reach what was freed after its oldest reader began. So some commits are pinned, and
the pins are let go one by one. Pins change no data: without them commits are only slower.
"""

from collections import deque
from typing import Final

import lmdb

from kvstore.backend.lmdb_file import Meta, free_lists, read_last_meta
from kvstore.backend.lmdb_txn import Trees

_PINS_MAX: Final = 256
"""Each takes one of the places for readers that clients cannot have."""
_RENEWALS_PER_ALLOWANCE: Final = 4
_SHORT_PAGES_PER_LONG: Final = 100


class FreelistThrottle:
    """Owns the pins that keep free pages out of the engine's reach."""

    def __init__(self, env: "lmdb.Environment", data_file: int) -> None:
        """`data_file` is an open descriptor of the data file; the caller closes it."""
        self._env = env
        self._file = data_file
        self._pins: deque[lmdb.Transaction[bytes]] = deque()
        self.taken_pages = 0
        """The most pages that writes can have taken since the last `renew`; they add to it."""

    def is_due(self, allowance_pages: int) -> bool:
        """Whether so much of the ration may be used up that it is time to `renew` it."""
        return self.taken_pages * _RENEWALS_PER_ALLOWANCE >= allowance_pages

    def renew(self, allowance_pages: int, trees: Trees) -> None:
        """Make `allowance_pages` reusable and hold back the rest; call it right after a commit."""
        self.taken_pages = 0
        pins = self._pins
        pin = self._env.begin()
        pins.append(pin)
        _, meta = read_last_meta(self._file, pin.id(), self._env.stat()["psize"])
        needed = meta.txn_id
        if _is_worth_throttling(pin, trees, meta):
            needed = self._commit_that_fills(allowance_pages, meta)
        while pins and (pins[0].id() <= needed or len(pins) > _PINS_MAX):
            pins.popleft().abort()

    def close(self) -> None:
        """Let go of every pin."""
        while self._pins:
            self._pins.pop().abort()

    def _commit_that_fills(self, allowance_pages: int, meta: Meta) -> int:
        """Return the first commit up to which so many pages were freed, or else the last one."""
        pages = 0
        for freed in free_lists(self._file, meta):
            pages += freed.pages
            if pages >= allowance_pages:
                return freed.txn_id
        return meta.txn_id


def _is_worth_throttling(txn: "lmdb.Transaction[bytes]", trees: Trees, meta: Meta) -> bool:
    """Whether free pages lie apart, and next to nothing needs them in a row.

    Long values do, and make the file grow if their ration has none. Even a few of them would do so
    without end, so rationing stops once half of the file is free.
    """
    stats = [txn.stat(tree) for tree in trees.values()]
    short_pages = sum(stat["branch_pages"] + stat["leaf_pages"] for stat in stats)
    long_pages = sum(stat["overflow_pages"] for stat in stats)
    return long_pages * _SHORT_PAGES_PER_LONG <= short_pages and meta.last_page < 2 * short_pages
