"""Replays history to watchers that are behind, until they are synced.

`WatchHub.catch_up` runs once per loop iteration. It takes a batch of watchers from the `Backlog`,
reads a slice of history, and sends each watcher its part (`Replay`). A watcher that reaches the
latest revision becomes synced; the others go to the back of the queue.
"""

from bisect import bisect_left
from collections.abc import Callable, Iterable
from functools import partial
from itertools import islice
from typing import NamedTuple

from kvstore.base.fair_queue import FairQueue
from kvstore.base.key_range import KeyRange
from kvstore.base.limits import KIB
from kvstore.watch.encoding import WITH_PREVIOUS, EncodedEvent, event_fields, response_end, wanted
from kvstore.watch.interfaces import ChangeBatch, History, Wanted
from kvstore.watch.range_index import RangeIndex
from kvstore.watch.stream import Watcher, WatchStream

_BATCH_MAX = 512
_BYTES_PER_TURN = 256 * KIB
"""Reading a slice costs one turn, and its responses cost extra."""


class Backlog:
    """The watchers that are behind and whose streams are not full.

    Clients take turns. The first watcher of the stream whose turn it is determines which slice of
    history is read. Up to 511 others that need the same slice share it.
    """

    def __init__(self, slice_revisions: int) -> None:
        self._queue: dict[Watcher, None] = {}
        self._by_stream: dict[WatchStream, dict[Watcher, None]] = {}
        """Has exactly the streams in `_turns`. One without watchers leaves at its next turn."""
        self._turns: FairQueue[WatchStream] = FairQueue()
        self._slice_revisions = slice_revisions

    def __len__(self) -> int:
        return len(self._queue)

    def __contains__(self, watcher: Watcher) -> bool:
        return watcher in self._queue

    def add(self, watcher: Watcher) -> None:
        """Append a watcher that is not already queued."""
        assert watcher not in self._queue
        self._queue[watcher] = None
        stream = watcher.stream
        if stream not in self._by_stream:
            self._by_stream[stream] = {}
            self._turns.add(stream.requester, stream)
        self._by_stream[stream][watcher] = None

    def discard(self, watcher: Watcher) -> None:
        """Remove a watcher if it is queued."""
        if watcher not in self._queue:
            return
        del self._queue[watcher]
        del self._by_stream[watcher.stream][watcher]
        if not self._queue:
            self._by_stream, self._turns = {}, FairQueue()

    def batch(self) -> list[Watcher]:
        """Return the watchers that share the next slice, without removing them."""
        front = dict.fromkeys(islice(self._by_stream[self._next_stream()], _BATCH_MAX))
        front.update(dict.fromkeys(islice(self._queue, _BATCH_MAX - len(front))))
        since = next(iter(front)).next_revision
        before = since + self._slice_revisions
        return [watcher for watcher in front if since <= watcher.next_revision < before]

    def charge(self, watcher: Watcher, response: "Response") -> None:
        """Charge a response to the watcher's client."""
        size_bytes = sum(map(len, response.fields))
        self._turns.charge(watcher.stream.requester, size_bytes / _BYTES_PER_TURN)

    def _next_stream(self) -> WatchStream:
        while True:
            requester, stream = self._turns.pop(0.0)
            if self._by_stream[stream]:
                self._turns.charge(requester, 1.0)
                self._turns.add(requester, stream)
                return stream
            del self._by_stream[stream]


class Response(NamedTuple):
    """One watcher's part of a slice."""

    fields: list[bytes]
    """Encoded `events` fields; empty if no event in the slice matches."""
    next_revision: int


class Replay:
    """A slice of history for a batch of watchers, each of which may start anywhere in it.

    Invariant (Atomic): a response ends on a revision boundary. It stops before the revision that
    would make it exceed `response_bytes`; the rest is left for a later slice.
    """

    def __init__(self, watchers: list[Watcher], response_bytes: int) -> None:
        self._watchers = watchers
        self._reached = 0
        self._response_bytes = response_bytes
        self._ready: dict[tuple[KeyRange, int, int], Response] = {}
        self._events: RangeIndex[list[EncodedEvent]] = RangeIndex()
        for watcher in watchers:
            if self._events.get(watcher.keys) is None:
                self._events.add(watcher.keys, [])

    def read(
        self, history: History, until: int, revisions_max: int, done: Callable[[], None]
    ) -> None:
        """Read the slice, which begins with the watcher that is furthest behind; call `done`."""
        watchers, index = self._watchers, self._events
        since = min(watcher.next_revision for watcher in watchers)
        needed = Wanted(
            _covering(watchers),
            self._is_watched if len(index) > 1 else None,
            any(watcher.style & WITH_PREVIOUS for watcher in watchers),
        )
        history.read(needed, since, until, revisions_max, partial(self._take, since, until, done))

    def _take(
        self, since: int, until: int, done: Callable[[], None], revisions: ChangeBatch, reached: int
    ) -> None:
        assert since < reached <= until + 1
        self._reached, index = reached, self._events
        only = None if len(index) > 1 else index.get(self._watchers[0].keys)
        for revision, changes in revisions:
            for change in changes:
                encoded = EncodedEvent(revision, change)
                if only is not None:
                    only.append(encoded)
                    continue
                for events in index.matching(change.key):
                    events.append(encoded)
        done()

    def response(self, watcher: Watcher) -> Response:
        """Return the next response for `watcher`, which must belong to the batch."""
        address = (watcher.keys, watcher.style, watcher.next_revision)
        response = self._ready.get(address)
        if response is None:
            response = self._ready[address] = self._build(*address)
        return response

    def _is_watched(self, key: bytes) -> bool:
        return len(self._events.matching(key)) > 0

    def _build(self, keys: KeyRange, style: int, next_revision: int) -> Response:
        reached = max(self._reached, next_revision)
        events = self._events.get(keys)
        assert events is not None
        first = bisect_left(events, next_revision, key=_revision)
        selected = wanted(events[first:], style)
        fields = event_fields(selected, style)
        end = response_end(selected, fields, 0, self._response_bytes)
        if end < len(fields):
            return Response(fields[:end], selected[end].revision)
        return Response(fields, reached)


def _covering(watchers: Iterable[Watcher]) -> KeyRange:
    """Return the smallest key range that covers the ranges of all `watchers`."""
    start: bytes | None = None
    end: bytes | None = b""
    for watcher in watchers:
        keys = watcher.keys
        start = keys.start if start is None else min(start, keys.start)
        end = None if end is None or keys.end is None else max(end, keys.end)
    assert start is not None
    return KeyRange(start, end)


def _revision(event: EncodedEvent) -> int:
    return event.revision
