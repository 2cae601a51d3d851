"""Draws conclusions from the events that watches did not report.

If a watch covers a key and a revision but reported no event for them, that revision did not change
the key. This rules out some of the operations that could have created the revision.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from kvstore.base.key_range import KeyRange
from kvstore.check.history import Event, History, ResponseKind, Watch
from kvstore.check.keyspace import Effect, key_range


@dataclass(frozen=True, slots=True)
class _Cover:
    """The revisions and keys for which one watch reported every change."""

    watch: Watch
    keys: KeyRange
    first: int
    last: int
    told: frozenset[tuple[int, str]]

    def denies(self, revision: int, effect: Effect) -> bool:
        if not self.first <= revision <= self.last or (revision, effect.key) in self.told:
            return False
        is_unwanted = self.watch.no_delete if effect.after is None else self.watch.no_put
        return not is_unwanted and effect.key.encode("utf-8", "surrogateescape") in self.keys


class Silence:
    """Finds effects that are ruled out by the watches of a history."""

    def __init__(self, history: History) -> None:
        covers = (_cover(watch) for watch in history.watches)
        self._covers = [cover for cover in covers if cover is not None]

    def denies(self, revision: int, effects: Iterable[Effect]) -> str | None:
        """Return a watch that would have reported these effects but did not, if there is one."""
        effects = tuple(effects)
        for cover in self._covers:
            if any(cover.denies(revision, effect) for effect in effects):
                return cover.watch.name
        return None


def _cover(watch: Watch) -> _Cover | None:
    created = watch.created_revision
    if created is None:
        return None
    events: list[Event] = []
    last = 0
    for response in watch.responses:
        events += response.events
        # Progress responses would extend the range, but a faulty store may send wrong ones.
        if response.kind is ResponseKind.EVENTS and not response.is_fragment:
            last = max((last, *(event.revision for event in response.events)))
    keys = key_range({"key": watch.key, "range_end": watch.range_end})
    told = frozenset((event.revision, event.key) for event in events)
    return _Cover(watch, keys, watch.start_revision or created + 1, last, told)
