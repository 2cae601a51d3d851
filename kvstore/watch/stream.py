"""A client's watch stream and its watchers."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from enum import Enum
from typing import Final, Protocol

from kvstore.base.errors import Compacted, TooManyRequests
from kvstore.base.fair_queue import NO_CLIENT, Requester
from kvstore.base.ids import WatchId
from kvstore.base.key_range import KeyRange
from kvstore.base.limits import KIB, Limits
from kvstore.watch.encoding import (
    CANCELED,
    CREATED,
    NO_DELETE,
    NO_PUT,
    NO_WATCHER,
    WITH_PREVIOUS,
    canceled_fields,
    compacted_fields,
    refusal_fields,
    watch_id_field,
)
from kvstore.watch.interfaces import Sink

RANGE_EMPTY: Final = "mvcc: watcher range is empty"
DUPLICATE_ID: Final = "mvcc: duplicate watch ID provided on the WatchStream"
_SEND_BUDGET_BYTES: Final = 64 * KIB
"""How much may be sent before rechecking the sink, which other streams may have filled."""
_NO_WATCHER_FIELD: Final = watch_id_field(NO_WATCHER)


@dataclass(frozen=True, slots=True, kw_only=True)
class WatchSpec:
    """The parameters of a watch (rpc.proto WatchCreateRequest)."""

    keys: KeyRange
    start_revision: int = 0
    """The first revision to deliver; 0 means the next one."""
    prev_kv: bool = False
    progress_notify: bool = False
    fragment: bool = False
    no_put: bool = False
    no_delete: bool = False

    @property
    def style(self) -> int:
        """A bit mask of the options that affect the filtering and encoding of events."""
        return (
            (WITH_PREVIOUS if self.prev_kv else 0)
            | (NO_PUT if self.no_put else 0)
            | (NO_DELETE if self.no_delete else 0)
        )


class WatcherState(Enum):
    """Determines where a watcher's next event comes from."""

    SYNCED = "synced"
    """Receives new events from `publish`."""
    BEHIND = "behind"
    """Replays history."""
    FUTURE = "future"
    """Waits for its start revision."""
    GONE = "gone"


class Watcher:
    """One watch on a stream. While BEHIND, all its events below `next_revision` have been sent."""

    __slots__ = (
        "fragment",
        "id_field",
        "is_idle",
        "keys",
        "next_revision",
        "progress_notify",
        "start_revision",
        "state",
        "stream",
        "style",
        "watch_id",
    )

    def __init__(self, stream: "WatchStream", watch_id: WatchId, spec: WatchSpec) -> None:
        self.stream = stream
        self.watch_id = watch_id
        self.id_field = watch_id_field(watch_id)
        self.keys = spec.keys
        self.style = spec.style
        self.start_revision = spec.start_revision
        self.progress_notify = spec.progress_notify
        self.fragment = spec.fragment
        self.state = WatcherState.GONE
        self.next_revision = 0
        """Only valid while BEHIND; a synced watcher is at the hub's revision plus one."""
        self.is_idle = True
        """Whether no event was sent since the last periodic progress response."""


class Hub(Protocol):
    """The part of the hub that streams use."""

    def flush(self) -> int:
        """Publish deferred changes and return the current revision."""
        ...

    def header(self, revision: int) -> bytes:
        """Return the header field of a response."""
        ...

    def start(self, watcher: Watcher) -> None:
        """Register a new watcher at its start revision."""
        ...

    def forget(self, watcher: Watcher) -> None:
        """Unregister a watcher."""
        ...

    def count_watchers(self, stream: "WatchStream", change: int) -> None:
        """Note that the stream has gained or lost watchers."""
        ...

    def resume(self, watchers: Iterable[Watcher]) -> None:
        """Requeue watchers whose stream was full."""
        ...

    def schedule_progress(self, stream: "WatchStream") -> None:
        """Call the stream's `notify_progress` periodically."""
        ...

    def closed(self, stream: "WatchStream") -> None:
        """Unregister the stream."""
        ...


def _nothing(_: Exception) -> None:
    """Ignore the failure of a stream."""


class WatchStream:
    """The watchers of one client stream. All responses go to one sink, in order.

    `send_budget` is how many bytes may be sent before the sink must be checked again. Events are
    sent while it is not negative, so the sink may exceed its limit by one response.
    """

    def __init__(
        self,
        hub: Hub,
        sink: Sink,
        limits: Limits,
        failed: Callable[[Exception], None] = _nothing,
        requester: Requester = NO_CLIENT,
    ) -> None:
        """`failed` is called at most once, with the cause, if the hub abandons the stream."""
        self._hub = hub
        self._failed = failed
        self.sink = sink
        self.requester = requester
        self._unsent_bytes_max = limits.watch_unsent_bytes_max
        self._watchers_max = limits.watchers_per_stream_max
        self._watchers: dict[WatchId, Watcher] = {}
        self._next_id = 0
        self._is_open = True
        self.send_budget = -1
        self.is_full = False
        self.stalled: dict[Watcher, None] = {}
        """Watchers that are behind and wait for the stream to drain."""

    @property
    def watcher_count(self) -> int:
        return len(self._watchers)

    def create(self, spec: WatchSpec, watch_id: WatchId = WatchId(0)) -> None:  # noqa: B008
        """Create a watcher, or reject the request; with id 0 the stream picks the id.

        A watcher's first response confirms its creation. Responses are in request order.
        """
        assert self._is_open
        if spec.start_revision < 0:
            self.refuse(Compacted.message)
        elif spec.keys.is_empty:
            self.refuse(RANGE_EMPTY)
        elif watch_id in self._watchers and watch_id != 0:
            self.refuse(DUPLICATE_ID)
        elif len(self._watchers) >= self._watchers_max:
            self.refuse(TooManyRequests.message)
        else:
            watcher = Watcher(self, watch_id or self._free_id(), spec)
            self._watchers[watcher.watch_id] = watcher
            self._hub.count_watchers(self, 1)
            self.send(self._hub.header(self._hub.flush()) + watcher.id_field + CREATED)
            self._hub.start(watcher)
            if watcher.progress_notify:
                self._hub.schedule_progress(self)

    def refuse(self, reason: str) -> None:
        """Reject a create request; the stream stays open."""
        header = self._hub.header(self._hub.flush())
        self.send(header + _NO_WATCHER_FIELD + refusal_fields(reason))

    def cancel(self, watch_id: WatchId) -> None:
        """Cancel a watcher and confirm it to the client; an unknown id is ignored."""
        watcher = self._watchers.get(watch_id)
        if watcher is not None:
            self._remove(watcher)
            self.send(self._hub.header(self._hub.flush()) + watcher.id_field + CANCELED)

    def cancel_compacted(self, watcher: Watcher, compact_revision: int) -> None:
        """Cancel a compacted watcher; as in etcd, the response header has revision 0."""
        self._remove(watcher)
        fields = compacted_fields(compact_revision)
        self.send(self._hub.header(0) + watcher.id_field + fields)

    def keep_only(self, is_allowed: Callable[[KeyRange], bool], reason: str) -> None:
        """Cancel the watchers of other keys. It publishes nothing, so apply may call it."""
        for watcher in list(self._watchers.values()):
            if not is_allowed(watcher.keys):
                self._remove(watcher)
                self.send(self._hub.header(0) + watcher.id_field + canceled_fields(reason))

    def progress(self) -> None:
        """Handle a progress request: send the current revision if all watchers are synced to it.

        Sends nothing if the stream has no watcher, or if one starts at a future revision.
        """
        if not self._watchers or not self.can_send():
            return
        revision = self._hub.flush()
        if self._watchers and all(
            _is_synced_at(watcher, revision) for watcher in self._watchers.values()
        ):
            self.send(self._hub.header(revision) + _NO_WATCHER_FIELD)

    def notify_progress(self) -> bool:
        """Send the current revision to each idle, synced watcher that has `progress_notify`.

        Returns whether the stream needs another notification later.
        """
        revision = self._hub.flush()
        is_wanted = False
        for watcher in self._watchers.values():
            if not watcher.progress_notify:
                continue
            is_wanted = True
            if watcher.is_idle and _is_synced_at(watcher, revision) and self.can_send():
                self.send(self._hub.header(revision) + watcher.id_field)
            watcher.is_idle = True
        return is_wanted

    def drained(self) -> None:
        """Resume the stalled watchers now that the sink has drained."""
        if not self._is_open:
            return
        self.is_full = False
        stalled, self.stalled = self.stalled, {}
        self._hub.resume(stalled)

    def abandon(self, cause: Exception) -> None:
        """Close the stream because the hub can no longer guarantee complete delivery.

        Called by the hub, which unregisters the watchers itself.
        """
        failed, self._failed = self._failed, _nothing
        self._is_open = False
        self._hub.count_watchers(self, -len(self._watchers))
        self._watchers.clear()
        self.stalled.clear()
        failed(cause)

    def close(self) -> None:
        """Remove every watcher without notifying the client. Idempotent."""
        if not self._is_open:
            return
        self._is_open = False
        self._failed = _nothing
        for watcher in self._watchers.values():
            self._hub.forget(watcher)
        self._hub.count_watchers(self, -len(self._watchers))
        self._watchers.clear()
        self.stalled.clear()
        self._hub.closed(self)

    def send(self, message: bytes) -> None:
        """Queue one message."""
        self.send_budget -= len(message)
        self.sink.send(message)

    def can_send(self) -> bool:
        """Whether events may be sent; once false, it stays false until the sink has drained."""
        if self.send_budget >= 0:
            return True
        if self.is_full:
            return False
        budget = self._unsent_bytes_max - self.sink.unsent_bytes
        self.is_full = budget < 0
        self.send_budget = min(budget, _SEND_BUDGET_BYTES)
        return not self.is_full

    def _remove(self, watcher: Watcher) -> None:
        del self._watchers[watcher.watch_id]
        self._hub.count_watchers(self, -1)
        self.stalled.pop(watcher, None)
        self._hub.forget(watcher)

    def _free_id(self) -> WatchId:
        while self._next_id in self._watchers:
            self._next_id += 1
        self._next_id += 1
        return WatchId(self._next_id - 1)


def _is_synced_at(watcher: Watcher, revision: int) -> bool:
    return watcher.state is WatcherState.SYNCED and watcher.start_revision <= revision
