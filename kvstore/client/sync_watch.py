# Generated from async_watch.py by tools/generate_sync_client.py; do not edit.
"""The watch of the blocking client: I/O around the state in `watching`."""

from collections.abc import Iterator
from types import TracebackType
from typing import Self

from kvstore.base.errors import Code
from kvstore.client import calls, compatibility
from kvstore.client.calls import REQUIRE_LEADER, WATCH_METHOD
from kvstore.client.endpoints import Reconnection
from kvstore.client.errors import AttemptFailed, ClientClosed, WatchTimeout
from kvstore.client.keys import Keys
from kvstore.client.liveness import probe_after_s
from kvstore.client.sync_channel import Stream
from kvstore.client.sync_connection import CHECK_INTERVAL_S, Connection
from kvstore.client.sync_runtime import Background, Home, Signal, monotonic
from kvstore.client.values import Event, Header, WatchBatch
from kvstore.client.watching import PROGRESS_REQUEST, UnreadEvents, WatchOptions, WatchProgress
from kvstore.wire.pb import rpc_pb2


class Watch:
    """An iterator of key changes. It has one reader at a time, and can be closed from anywhere.

    Entering and reading can raise:
        Compacted: the revisions that the watch needs are gone (see `compact_revision`). Read the
            keys again, and watch from the revision after that read.
        ClusterReplaced: a `Compacted` for a cluster that was restored or replaced.
        WatchCanceled, RequestRefused: the server canceled or rejected the watch.
    """

    def __init__(
        self,
        connection: Connection,
        keys: Keys,
        options: WatchOptions,
        *,
        open_timeout_s: float,
    ) -> None:
        self._connection = connection
        self._reconnection = Reconnection(connection.rotation, can_log_in=connection.can_log_in)
        self._progress = WatchProgress(keys, options, self._reconnection)
        self._unread = UnreadEvents()
        self._timeout_s = options.timeout_s
        self._open_timeout_s = open_timeout_s
        self._home = Home()
        self._is_closed = False
        self._was_opened = False
        self._wants_progress = False
        self._stream: Stream | None = None
        self._failure: AttemptFailed | None = None
        """What ended the last stream, until `_open` has acted on it."""
        self._opener: Background | None = None
        """Reopens the stream, so that a reader's timeout or cancellation cannot stop that."""
        self._has_opened = Signal()

    def after(self, header: Header) -> Self:
        """Continue from the response that had `header`, and return the watch.

        Any other cluster then raises `ClusterReplaced`, even before the watch is entered. Unless it
        has a position, such as a `start_revision`, it begins after the header's revision.
        """
        if not isinstance(header, Header):
            raise TypeError(f"after takes the header of a result, not {type(header).__name__}")
        self._progress.continue_from(header)
        return self

    def pin_cluster(self) -> Self:
        """Raise `ClusterReplaced` for any change of the cluster's ID, and return the watch."""
        self._progress.follows_migration = False
        return self

    def __enter__(self) -> Self:
        """Wait until the server has created the watch.

        Raises:
            Unavailable: no endpoint created it within the client's timeout.
        """
        self._home.settle()
        if self._stream is None and self._opener is None:
            self._open(monotonic() + self._open_timeout_s)
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        """Close the watch."""
        self.close()

    @property
    def is_closed(self) -> bool:
        """Whether `close` has been called."""
        return self._is_closed

    @property
    def is_connected(self) -> bool:
        """Whether a member is serving the watch. It reconnects only while it is being read."""
        stream = self._stream
        return stream is not None and stream.call.end is None and self._progress.is_created

    def close(self) -> None:
        """Cancel the watch. A reader that is waiting stops as well."""
        self._is_closed = True
        self._home.call(self._stop)

    def request_progress(self) -> None:
        """Request a progress notification, which arrives as a batch without events."""
        self._wants_progress = True
        self._home.call(self._send_progress_request)

    def _send_progress_request(self) -> None:
        # Before the watch exists, the response would make it skip revisions.
        if (stream := self._stream) is not None and self._progress.is_created:
            stream.send(PROGRESS_REQUEST.SerializeToString())

    # --- reading ---

    def __iter__(self) -> Self:
        """Return the watch. After a `break`, the next loop resumes at the next event."""
        return self

    def __next__(self) -> Event:
        """Return the next event. The iteration ends when the watch or its client is closed.

        Raises:
            WatchTimeout: no event arrived within the watch's `timeout`. The watch stays usable.
        """
        deadline = _after(self._timeout_s)
        while not self._is_closed:
            if (event := self._unread.pop()) is not None:
                return event
            if (batch := self._iterate(deadline)) is None:
                break
            self._unread.keep(batch)
        raise StopIteration

    def batches(self) -> Iterator[WatchBatch]:
        """Yield what `next_batch` returns, until the watch or its client is closed.

        Raises:
            WatchTimeout: no batch arrived within the watch's `timeout`.
        """
        while (batch := self._iterate(_after(self._timeout_s))) is not None:
            yield batch

    def next_batch(self, timeout_s: float | None = None) -> WatchBatch | None:
        """Return the events of whole revisions, or a progress notification as an empty batch.

        If a loop over events stopped in the middle of a batch, the rest of it comes first. Neither
        a timeout nor a cancellation loses anything.

        Returns:
            None if nothing arrives within `timeout_s` seconds, or if the watch is closed.

        Raises:
            ClientClosed: the client is closed.
        """
        deadline = _after(timeout_s)
        while not self._is_closed:
            if (rest := self._unread.take()) is not None:
                return rest
            stream = self._stream
            if stream is None or self._opener is not None:
                if not self._reopen(deadline):
                    break
            elif not stream.wait(for_end=False, timeout_s=_until(deadline)):
                break
            else:
                try:
                    if (batch := self._receive(stream)) is not None:
                        return batch
                except AttemptFailed as failure:
                    self._failure = failure
        return None

    def _iterate(self, deadline: float | None) -> WatchBatch | None:
        try:
            batch = self.next_batch(_until(deadline))
        except ClientClosed:
            if not self._was_opened:
                raise
            return None
        if batch is None and not self._is_closed:
            raise WatchTimeout(f"the watch received nothing within {self._timeout_s} s")
        return batch

    def _receive(self, stream: Stream) -> WatchBatch | None:
        """Process a response that has arrived. Any error ends the stream."""
        try:
            batch = self._progress.receive(rpc_pb2.WatchResponse.FromString(stream.read()))
        except Exception:
            self._drop()
            raise
        if batch is not None and not batch.events:
            self._wants_progress = False
        return batch

    # --- the stream ---

    def _reopen(self, deadline: float | None) -> bool:
        """Have a stream opened in the background. Return False if `deadline` passes first."""
        self._home.settle()
        opener = self._opener
        # In a forked child, the parent's opener neither runs nor finishes.
        if opener is None or not (opener.is_running or self._has_opened.is_set()):
            self._has_opened = Signal()
            opener = self._opener = Background(self._open_and_notify, name="kvstore-watch")
            opener.start()
        if self._is_closed or not self._has_opened.wait(_until(deadline)):
            return False
        if not self.is_closed:
            self._opener = None
            opener.stop()
        return True

    def _open_and_notify(self) -> None:
        try:
            self._open(None)
        finally:
            self._has_opened.set()

    def _open(self, deadline: float | None) -> None:
        """Open a stream and create the watch on it, with retries and failover."""
        while not self._is_closed:
            if self._failure is not None:
                failure, self._failure = self._failure, None
                self._back_off(failure, deadline)
                continue
            try:
                self._create(deadline or monotonic() + self._open_timeout_s)
            except AttemptFailed as error:  # from the login, the stream or the watch
                self._drop()
                self._failure = error
            except BaseException:
                self._drop()
                raise
            else:
                return

    def _create(self, deadline: float) -> None:
        connection, reconnection = self._connection, self._reconnection
        if reconnection.needs_token:
            reconnection.needs_token = False
            connection.forget_token(reconnection.metadata)
        endpoint = reconnection.endpoint = connection.rotation.current
        reconnection.metadata = connection.metadata(endpoint, timeout_s=deadline - monotonic())
        stream = self._stream = connection.channel(endpoint).stream(
            WATCH_METHOD, metadata=(REQUIRE_LEADER, *reconnection.metadata)
        )
        stream.send(self._progress.create_request().SerializeToString())
        wait_s = probe_after_s(connection.timing)
        while not self._is_closed and not self._progress.is_created:
            if stream.wait(for_end=False, timeout_s=min(wait_s, deadline - monotonic())):
                self._receive(stream)
            elif monotonic() >= deadline or connection.is_stalled(endpoint, needs_leader=True):
                raise AttemptFailed(Code.UNAVAILABLE, "timed out creating the watch")
            wait_s = CHECK_INTERVAL_S
        if self._progress.is_member_behind and not self._is_closed:
            self._check_revision(deadline)
        reconnection.opened()
        self._was_opened = connection.has_connected = True
        if self._is_closed:
            self._drop()
        elif self._wants_progress:
            self._send_progress_request()

    def _check_revision(self, deadline: float) -> None:
        if compatibility.is_simulated():
            return
        reply = self._connection.send(
            calls.range_call(self._progress.revision_request()),
            self._reconnection.endpoint,
            max(deadline - monotonic(), CHECK_INTERVAL_S),
            (REQUIRE_LEADER, *self._reconnection.metadata),
        )
        self._progress.check_revision(reply.header)

    def _back_off(self, failure: AttemptFailed, deadline: float | None) -> None:
        """Wait before reopening the stream, or raise if the failure is final."""
        code, text = failure.code, failure.text
        if self._progress.falls_back_to_fragments(code):
            return
        if code is Code.OK:
            code, text = Code.UNAVAILABLE, "the server ended the stream"
        pause_s = self._reconnection.failed(code, text)
        if deadline is not None:
            if self._reconnection.has_tried_all:
                timeout_s = self._open_timeout_s
                deadline += self._connection.timeout_after(text, timeout_s) - timeout_s
            if monotonic() + pause_s >= deadline:
                raise self._reconnection.error(text) from failure
            waited_s = self._open_timeout_s - (deadline - monotonic())
            self._connection.warn_if_unreached(
                text, waited_s=waited_s, timeout_s=self._open_timeout_s
            )
        self._connection.pause(pause_s)

    def _stop(self) -> None:
        self._drop()
        if (opener := self._opener) is not None:
            opener.cancel()
            self._has_opened.set()

    def _drop(self) -> None:
        stream, self._stream = self._stream, None
        self._progress.is_created = False
        if stream is not None:
            stream.cancel()


def _after(timeout_s: float | None) -> float | None:
    return None if timeout_s is None else monotonic() + timeout_s


def _until(deadline: float | None) -> float | None:
    return None if deadline is None else deadline - monotonic()
