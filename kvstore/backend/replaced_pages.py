"""Verifies the pages that a commit has built on, by comparing a tree before and after it.

LMDB copies a page before it changes it, with any damage. The freelist does not tell which pages
those were: LMDB frees the number in a page's header, and that may be damaged too.
"""

from collections.abc import Callable
from typing import Final

from kvstore.backend.lmdb_page import (
    Root,
    child_at,
    is_long,
    key_at,
    long_value_at,
    node_count,
    slack_of,
)
from kvstore.base.errors import CorruptKeyspace

_LEAF: Final = 1
"""The height of a leaf. A long value has height 0."""


def verify_replaced(
    page: Callable[[int], bytes], written: list[int], trees: list[tuple[Root, Root, bool]]
) -> int:
    """Verify what a commit has replaced in `trees`; `kernel/commit.c` does the same.

    Each tree has its roots before and after, and whether its slack is measured. Return by how much
    that slack has grown.

    Raises:
        KeyspaceDamaged: a replaced page is damaged.
        CorruptKeyspace: a new page is malformed.
    """
    unvisited, growth = set(written), 0
    for old, new, has_slack in trees:
        try:
            change = Replacement(page, unvisited, old)
            change.verify(new)
            if has_slack:
                growth += slack_in(page, change.new_leaves, new) - change.old_slack_bytes
        except IndexError as error:
            raise CorruptKeyspace("LMDB has copied a malformed page") from error
    return growth


def slack_in(page: Callable[[int], bytes], leaves: list[int], root: Root) -> int:
    """Return the unused bytes within some leaves of a tree."""
    has_long_values = root.overflow_pages > 0
    return sum([slack_of(page(number), has_long_values=has_long_values) for number in leaves])


class Replacement:
    """One commit's change to one tree."""

    def __init__(self, page: Callable[[int], bytes], written: set[int], old: Root) -> None:
        """`page` reads and verifies. The tree's new pages are removed from `written`."""
        self._page = page
        self._written = written
        self._old = old
        self._has_long_values = old.overflow_pages > 0
        self._kept: dict[int, dict[int, bytes]] = {}
        """By height, the older pages that new ones refer to, each with its lower bound."""
        self.new_leaves: list[int] = []
        """The leaves that the commit wrote, once `verify` has run."""
        self.old_slack_bytes = 0
        """The unused bytes within the leaves that it replaced."""

    def verify(self, new: Root) -> None:
        """Verify each page of the old tree that the new one has replaced or taken a key from.

        Raises:
            KeyspaceDamaged: one is damaged.
            IndexError: a new page is malformed.
        """
        old = self._old
        for height in range(max(old.depth, new.depth) + 1):
            self._kept[height] = {}
        if new.page in self._written:
            self._collect(new.page, new.depth, b"")
        else:
            self._kept[new.depth][new.page] = b""
        if old.page not in self._kept[old.depth]:
            self._verify(old.page, old.depth, b"")

    def _collect(self, number: int, height: int, bound: bytes) -> None:
        written = self._written
        written.remove(number)  # so that even a malformed tree is walked only once
        if height == _LEAF:
            self.new_leaves.append(number)
        if height > _LEAF:
            page, kept = self._page(number), self._kept[height - 1]
            for index in range(node_count(page)):
                child, low = child_at(page, index), key_at(page, index) if index else bound
                if child in written:
                    self._collect(child, height - 1, low)
                else:
                    kept[child] = low
        elif self._has_long_values:
            for first in _long_values(self._page(number)):
                self._kept[0][first] = b""

    def _verify(self, number: int, height: int, bound: bytes) -> None:
        page, kept = self._page(number), self._kept[height - 1]
        if height == _LEAF:
            self.old_slack_bytes += slack_of(page, has_long_values=self._has_long_values)
        if height > _LEAF:
            for index in range(node_count(page)):
                child, low = child_at(page, index), key_at(page, index) if index else bound
                new_low = kept.get(child)
                if new_low is None:
                    self._verify(child, height - 1, low)
                elif new_low != low:
                    self._verify_first_leaf(child, height - 1)
        elif self._has_long_values:
            for first in _long_values(page):
                if first not in kept:
                    self._page(first)  # LMDB has read only the header

    def _verify_first_leaf(self, number: int, height: int) -> None:
        """When LMDB rebalances branches, it takes a separator from a leaf that it does not copy."""
        page = self._page(number)
        for _ in range(height - _LEAF):
            page = self._page(child_at(page, 0))


def _long_values(leaf: bytes) -> list[int]:
    count = node_count(leaf)
    return [long_value_at(leaf, index)[0] for index in range(count) if is_long(leaf, index)]
