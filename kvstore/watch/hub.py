"""The watch hub: publishes new changes to synced watchers, and replays history to the others."""

from bisect import bisect_left, insort
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import partial
from typing import Final, assert_never

from kvstore.base.entropy import Entropy
from kvstore.base.fair_queue import NO_CLIENT, Requester
from kvstore.base.limits import Limits
from kvstore.watch.catch_up import Backlog, Replay
from kvstore.watch.encoding import EncodedEvent, event_fields, fragments, response_end, wanted
from kvstore.watch.interfaces import Changes, HeaderField, History, Sink
from kvstore.watch.progress import ProgressTimers
from kvstore.watch.range_index import RangeIndex
from kvstore.watch.stream import Watcher, WatcherState, WatchStream
from kvstore.wire.origin import Client

PROGRESS_INTERVAL_S: Final = 600.0
_PROGRESS_JITTER: Final = 0.1
_WATCH_ID_FIELD_BYTES_MAX: Final = 11


class WatcherGroup:
    """The synced watchers of one key range, grouped by style, and their pending events."""

    __slots__ = ("by_style", "pending")

    def __init__(self) -> None:
        self.by_style: dict[int, dict[Watcher, None]] = {}
        self.pending: list[EncodedEvent] = []

    def __iter__(self) -> Iterator[Watcher]:
        for watchers in self.by_style.values():
            yield from watchers

    def add(self, watcher: Watcher) -> None:
        self.by_style.setdefault(watcher.style, {})[watcher] = None

    def remove(self, watcher: Watcher) -> bool:
        """Remove a watcher; return whether it was the last."""
        watchers = self.by_style[watcher.style]
        del watchers[watcher]
        if not watchers:
            del self.by_style[watcher.style]
        return not self.by_style


class WatchHub:
    """All watchers of a member.

    `revision` is the last revision that has been offered in full to every synced watcher; no
    response reports a later one. A change must be in `history` before it is published.
    """

    def __init__(  # noqa: PLR0913  # injected dependencies
        self,
        history: History,
        header: HeaderField,
        limits: Limits,
        entropy: Entropy,
        *,
        progress_interval_s: float = PROGRESS_INTERVAL_S,
        wake: Callable[[], None] = lambda: None,
        flush: Callable[[], None] = lambda: None,
    ) -> None:
        """`wake` is called when `catch_up` has new work; `flush` publishes deferred changes."""
        self._flush = flush
        self._wake = wake
        self._history = history
        self._header = header
        self._limits = limits
        self._entropy = entropy
        self._progress_interval_s = progress_interval_s
        self._fragment_bytes = limits.request_bytes_max + limits.request_overhead_bytes
        self._revision = history.revision
        self._synced: RangeIndex[WatcherGroup] = RangeIndex()
        self._backlog = Backlog(limits.catch_up_revisions_max)
        self._reading: Replay | None = None
        """The slice that `history` has yet to deliver."""
        self._future: dict[int, dict[Watcher, None]] = {}
        self._future_starts: list[int] = []
        self._streams: dict[WatchStream, None] = {}
        self._progress_timers = ProgressTimers()
        self._watchers_by_user: dict[str, int] = {}
        self.events_sent = 0
        """Total events sent; an event counts once per watcher."""

    @property
    def revision(self) -> int:
        """The last revision published."""
        return self._revision

    def flush(self) -> int:
        """Publish the changes that the member has deferred, and return `revision`.

        Streams call this before they respond, so that a watch starts after all acknowledged writes.
        """
        self._flush()
        return self._revision

    @property
    def stream_count(self) -> int:
        """The number of open streams."""
        return len(self._streams)

    @property
    def watcher_count(self) -> int:
        """The number of watchers in any state."""
        return sum(self._watchers_by_user.values())

    def watchers_of(self, user: str) -> int:
        """Return the number of watchers on the streams that a user has opened."""
        return self._watchers_by_user.get(user, 0)

    def count_watchers(self, stream: WatchStream, change: int) -> None:
        """Note that a stream has gained or lost watchers."""
        client = stream.requester.client
        user = client.user if isinstance(client, Client) else ""
        if count := self._watchers_by_user.pop(user, 0) + change:
            self._watchers_by_user[user] = count

    @property
    def behind_count(self) -> int:
        """The number of watchers that are behind, including those on full streams."""
        return len(self._backlog) + sum(len(stream.stalled) for stream in self._streams)

    def header(self, revision: int) -> bytes:
        """Return the header field of a response."""
        return self._header(revision)

    def open(
        self,
        sink: Sink,
        failed: Callable[[Exception], None] = lambda _: None,
        requester: Requester = NO_CLIENT,
    ) -> WatchStream:
        """Return a new stream without watchers; `failed` is called if `fail` closes it."""
        stream = WatchStream(self, sink, self._limits, failed, requester)
        self._streams[stream] = None
        return stream

    def fail(self, cause: Exception) -> None:
        """Close every stream, because `cause` interrupted the hub in the middle of an update.

        It is then unknown which events each watcher has received. Clients reopen their streams at
        the revision that they have reached.
        """
        streams = list(self._streams)
        self._streams.clear()
        self._synced = RangeIndex()
        self._backlog = Backlog(self._limits.catch_up_revisions_max)
        self._reading = None
        self._future.clear()
        self._future_starts.clear()
        self._progress_timers = ProgressTimers()
        self._revision = self._history.revision
        for stream in streams:
            stream.abandon(cause)

    def publish(self, revisions: Iterable[Changes]) -> None:
        """Offer a batch of whole revisions to the synced watchers, and advance `revision`.

        Never blocks: a watcher whose stream is full falls behind at its first unsent revision.
        """
        first, last = self._revision + 1, self._history.revision
        if last < first:
            return
        touched: list[WatcherGroup] = []
        matching = self._synced.matching
        for expected, (revision, changes) in enumerate(
            revisions if len(self._synced) else (), first
        ):
            assert revision == expected, "a revision was skipped or published twice"
            for change in changes:
                groups = matching(change.key)
                if groups:
                    encoded = EncodedEvent(revision, change)
                    for group in groups:
                        if not group.pending:
                            touched.append(group)
                        group.pending.append(encoded)
        self._revision = last
        headers: dict[int, bytes] = {}
        for group in touched:
            events, group.pending = group.pending, []
            self._offer(group, events, first, headers)
        if self._future:
            self._start_due()

    def _offer(
        self,
        group: WatcherGroup,
        events: Sequence[EncodedEvent],
        first: int,
        headers: dict[int, bytes],
    ) -> None:
        """Send a group's events in as few responses as the size limit allows."""
        fallen: dict[Watcher, int] = {}
        for style, synced in group.by_style.items():
            selected = wanted(events, style)
            fields = event_fields(selected, style)
            watchers: Collection[Watcher] = synced
            start, unsent = 0, first
            while start < len(fields) and watchers:
                end = response_end(selected, fields, start, self._limits.watch_response_bytes_max)
                last = selected[end - 1].revision
                head = headers.get(last)
                if head is None:
                    head = headers[last] = self._header(last)
                if full := self._deliver(watchers, head, fields[start:end]):
                    fallen.update(dict.fromkeys(full, unsent))
                    watchers = [watcher for watcher in watchers if watcher not in fallen]
                start, unsent = end, last + 1
        for watcher, unsent in fallen.items():
            self._unsync(watcher)
            self._fall_behind(watcher, max(unsent, watcher.start_revision))

    def _deliver(
        self, watchers: Collection[Watcher], head: bytes, fields: list[bytes]
    ) -> list[Watcher]:
        """Send one response to each watcher; return the watchers whose streams were full."""
        self.events_sent += len(fields) * len(watchers)
        body = b"".join(fields) if len(fields) > 1 else fields[0]
        size = len(head) + _WATCH_ID_FIELD_BYTES_MAX + len(body)
        is_large = size >= self._fragment_bytes and len(fields) > 1
        fallen: list[Watcher] = []
        # Batch the messages for each client: one `send` is much cheaper than one per watcher.
        gathered: dict[WatchStream, list[bytes]] = {}
        for watcher in watchers:
            stream = watcher.stream
            if stream.send_budget < 0:
                if heads := gathered.pop(stream, None):
                    stream.sink.send(*heads, body=body)  # so that `can_send` counts it
                if not stream.can_send():
                    fallen.append(watcher)
                    continue
            watcher.is_idle = False
            if is_large and watcher.fragment:
                for message in fragments(head + watcher.id_field, fields, self._fragment_bytes):
                    stream.send(message)
                continue
            stream.send_budget -= size
            heads = gathered.get(stream)
            if heads is None:
                gathered[stream] = [head + watcher.id_field]
            else:
                heads.append(head + watcher.id_field)
        for stream, heads in gathered.items():
            stream.sink.send(*heads, body=body)
        return fallen

    # --- watchers that are behind -----------------------------------------------------------------

    @property
    def has_backlog(self) -> bool:
        """Whether `catch_up` has work to do."""
        return len(self._backlog) > 0 and self._reading is None

    def catch_up(self) -> None:
        """Replay one slice of history to some of the watchers that are behind.

        A watcher that reaches the latest revision becomes synced in the same step. A watcher whose
        next revision has been compacted is canceled.
        """
        if not self.has_backlog:
            return
        batch = self._servable(self._backlog.batch())
        if not batch:
            return
        replay = self._reading = Replay(batch, self._limits.watch_response_bytes_max)
        done = partial(self._slice_read, replay, batch)
        replay.read(self._history, self._revision, self._limits.catch_up_revisions_max, done)

    def _slice_read(self, replay: Replay, batch: list[Watcher]) -> None:
        if replay is not self._reading:
            return  # the hub has failed meanwhile
        self._reading = None
        # Watchers may have been canceled meanwhile, and history compacted.
        self._send_slice(replay, self._servable([each for each in batch if each in self._backlog]))
        if self.has_backlog:
            self._wake()

    def _send_slice(self, replay: Replay, batch: list[Watcher]) -> None:
        head = self._header(self._revision)
        sent_bytes = 0
        for watcher in batch:
            response = replay.response(watcher)
            self._backlog.charge(watcher, response)
            self._backlog.discard(watcher)
            if response.fields and self._deliver((watcher,), head, response.fields):
                self._fall_behind(watcher, watcher.next_revision)
                continue
            self._advance(watcher, response.next_revision)
            sent_bytes += sum(map(len, response.fields))
            if sent_bytes > self._limits.watch_unsent_bytes_max:
                return

    def rebase(self, history: History) -> None:
        """Switch to a newer keyspace after a snapshot has been installed.

        The changes in between were never published, so synced watchers must replay them.
        """
        assert history.revision >= self._revision
        first = self._revision + 1
        self._history = history
        self._revision = history.revision
        for watcher in [watcher for group in self._synced.items() for watcher in group]:
            self._unsync(watcher)
            self._fall_behind(watcher, max(first, watcher.start_revision))
        self._start_due()

    def _servable(self, batch: list[Watcher]) -> list[Watcher]:
        """Return the watchers that can replay history now; stall, sync or cancel the others."""
        compact_revision = self._history.compact_revision
        servable = []
        for watcher in batch:
            if not watcher.stream.can_send():
                self._backlog.discard(watcher)
                watcher.stream.stalled[watcher] = None
            elif watcher.next_revision > self._revision:
                self._backlog.discard(watcher)
                self._sync(watcher)
            elif watcher.next_revision < compact_revision:
                watcher.stream.cancel_compacted(watcher, compact_revision)
            else:
                servable.append(watcher)
        return servable

    def _advance(self, watcher: Watcher, next_revision: int) -> None:
        if next_revision > self._revision:
            self._sync(watcher)
        else:
            self._fall_behind(watcher, next_revision)

    def _fall_behind(self, watcher: Watcher, next_revision: int) -> None:
        """Mark a watcher as behind and queue it; it must not be in any other index."""
        watcher.state = WatcherState.BEHIND
        watcher.next_revision = next_revision
        if watcher.stream.is_full:
            watcher.stream.stalled[watcher] = None
        else:
            self._enqueue(watcher)

    def _enqueue(self, watcher: Watcher) -> None:
        is_first = not len(self._backlog)
        self._backlog.add(watcher)
        if is_first:
            self._wake()

    def _sync(self, watcher: Watcher) -> None:
        """Mark a watcher as synced; it must not be in any other index."""
        watcher.state = WatcherState.SYNCED
        group = self._synced.get(watcher.keys)
        if group is None:
            group = WatcherGroup()
            self._synced.add(watcher.keys, group)
        group.add(watcher)

    def _unsync(self, watcher: Watcher) -> None:
        group = self._synced.get(watcher.keys)
        assert group is not None
        if group.remove(watcher):
            self._synced.remove(watcher.keys)

    def _start_due(self) -> None:
        """Start the future watchers whose start revision is the next one or has passed."""
        while self._future_starts and self._future_starts[0] <= self._revision + 1:
            for watcher in self._future.pop(self._future_starts.pop(0)):
                self.start(watcher)

    def _remove_future(self, watcher: Watcher) -> None:
        start = watcher.start_revision
        del self._future[start][watcher]
        if not self._future[start]:
            del self._future[start]
            del self._future_starts[bisect_left(self._future_starts, start)]

    # --- called by streams

    def start(self, watcher: Watcher) -> None:
        """Register a new watcher at its start revision."""
        start = watcher.start_revision
        if start == 0 or start == self._revision + 1:
            self._sync(watcher)
        elif start > self._revision:
            watcher.state = WatcherState.FUTURE
            if start not in self._future:
                self._future[start] = {}
                insort(self._future_starts, start)
            self._future[start][watcher] = None
        else:
            self._fall_behind(watcher, start)

    def forget(self, watcher: Watcher) -> None:
        """Unregister a watcher; it receives nothing more."""
        match watcher.state:
            case WatcherState.SYNCED:
                self._unsync(watcher)
            case WatcherState.BEHIND:
                self._backlog.discard(watcher)
            case WatcherState.FUTURE:
                self._remove_future(watcher)
            case WatcherState.GONE:
                pass
            case never:
                assert_never(never)
        watcher.state = WatcherState.GONE

    def resume(self, watchers: Iterable[Watcher]) -> None:
        """Requeue watchers whose stream has drained."""
        for watcher in watchers:
            self._enqueue(watcher)

    def schedule_progress(self, stream: WatchStream) -> None:
        """Call the stream's `notify_progress` periodically, starting from the next tick."""
        self._progress_timers.add(stream)

    def closed(self, stream: WatchStream) -> None:
        """Unregister a stream that has no watchers left."""
        del self._streams[stream]
        self._progress_timers.discard(stream)

    def tick(self, now: float) -> None:
        """Send the periodic progress responses that are due; cheap when there are none."""
        for stream in self._progress_timers.due(now):
            if stream.notify_progress():
                self._progress_timers.add(stream)
        self._progress_timers.schedule(now, self._next_interval_s)

    def _next_interval_s(self) -> float:
        # Jitter spreads out the notifications of watchers that reconnect together after a restart.
        return self._progress_interval_s * (1 + _PROGRESS_JITTER * self._entropy.fraction())
