"""A watch that records every response, and resumes on another member after a disconnect.

The checker treats each stream as a separate watch, and each must resume without a gap.
"""

import itertools
import threading
from collections.abc import Sequence

from kvstore.base.clock import SystemClock
from kvstore.check import Recorder, ResponseKind
from kvstore.client import EVERYTHING, Keys, Timing
from kvstore.client.calls import REQUIRE_LEADER, WATCH_METHOD
from kvstore.client.endpoints import Metadata
from kvstore.client.errors import AttemptFailed, ClientClosed
from kvstore.client.keys import on_the_wire
from kvstore.client.sync_channel import Stream
from kvstore.client.sync_connection import Connection
from kvstore.client.watching import PROGRESS_REQUEST
from kvstore.testing.history_fields import watch_of, watch_response_of
from kvstore.wire.pb import rpc_pb2

_PAUSE_S = 0.2
"""The delay before trying the next member."""


class RecordedWatch:
    """Watches on its own thread, from `start` until `close`."""

    def __init__(  # noqa: PLR0913  # keyword options
        self,
        endpoints: Sequence[str],
        recorder: Recorder,
        name: str,
        *,
        keys: Keys = EVERYTHING,
        start_revision: int = 0,
        previous: bool = False,
        asks_progress: bool = False,
        user: tuple[str, str] = ("", ""),
    ) -> None:
        """With `asks_progress`, a progress request is sent at the start of every stream.

        `user` is a name and a password; an empty name disables authentication.
        """
        self.name = name
        self._endpoints = endpoints
        self._recorder = recorder
        self._keys = on_the_wire(keys)
        self._next_revision = start_revision
        self._wants_previous = previous
        self._requests_progress = asks_progress
        self._connection = Connection(
            endpoints,
            tls=None,
            credentials=user if user[0] else None,
            timing=Timing(),
            clock=SystemClock(),
            use_grpcio=True,
        )
        self._identity: Metadata = ()
        self._number = 0
        self._away_s, self._back = 0.0, 0
        self._is_closed = threading.Event()
        self._stream: Stream | None = None
        self._thread = threading.Thread(target=self._run, daemon=True)

    @property
    def next_revision(self) -> int:
        """All events before this revision have been received; 0 before the watch is created."""
        return self._next_revision

    def start(self) -> None:
        """Start watching."""
        self._thread.start()

    def request_progress(self) -> None:
        """Send a progress request."""
        if (stream := self._stream) is not None:
            stream.send(PROGRESS_REQUEST.SerializeToString())

    def move(self, *, away_s: float = 0.0, back: int = 0) -> None:
        """Disconnect, and resume on the next member.

        The watch waits for `away_s` and rewinds by `back` revisions, so that it has to catch up
        from history.
        """
        self._away_s, self._back = away_s, back
        stream = self._stream
        if stream is not None:
            stream.cancel()

    def close(self) -> None:
        """Stop watching."""
        self._is_closed.set()
        self.move()
        self._connection.close()
        self._thread.join()

    def _run(self) -> None:
        while not self._is_closed.is_set():
            away_s, self._away_s = self._away_s, 0.0
            self._is_closed.wait(away_s)
            try:
                self._watch_once()
            except AttemptFailed:
                self._connection.forget_token(self._identity)  # it may have been rejected
                self._is_closed.wait(_PAUSE_S)
            except ClientClosed:
                return

    def _watch_once(self) -> None:
        endpoint = self._connection.rotation.endpoints[self._number % len(self._endpoints)]
        self._number += 1
        back, self._back = self._back, 0
        self._next_revision = max(min(self._next_revision, 1), self._next_revision - back)
        name = f"{self.name}.{self._number}"
        request = self._create_request()
        recorded = watch_of(request.create_request, name=name, client=self.name)
        self._identity = self._connection.metadata(endpoint)
        stream = self._connection.channel(endpoint).stream(
            WATCH_METHOD, metadata=(REQUIRE_LEADER, *self._identity)
        )
        try:
            stream.send(request.SerializeToString())
            self._stream = stream
            if self._requests_progress:
                self.request_progress()
            for number in itertools.count():
                response = rpc_pb2.WatchResponse.FromString(stream.read())
                if number == 0:
                    self._recorder.watch(recorded)  # no guarantee applies before the first response
                self._record_response(name, endpoint.name, response)
                if response.canceled:
                    return
        finally:
            stream.cancel()

    def _create_request(self) -> rpc_pb2.WatchRequest:
        key, range_end = self._keys
        create = rpc_pb2.WatchCreateRequest(
            key=key,
            range_end=range_end,
            start_revision=self._next_revision,
            prev_kv=self._wants_previous,
            fragment=True,
        )
        return rpc_pb2.WatchRequest(create_request=create)

    def _record_response(self, name: str, endpoint: str, response: rpc_pb2.WatchResponse) -> None:
        told = watch_response_of(response, time=self._recorder.now(), endpoint=endpoint)
        self._recorder.told(name, told)
        revision = told.revision
        match told.kind:
            case ResponseKind.CREATED:
                self._next_revision = self._next_revision or revision + 1
            case ResponseKind.CANCELED:
                self._next_revision = max(self._next_revision, response.compact_revision)
            case ResponseKind.PROGRESS:
                self._next_revision = max(self._next_revision, revision + 1)
            case ResponseKind.EVENTS:
                last = response.events[-1].kv.mod_revision
                # The rest of a fragmented revision is still to come.
                self._next_revision = last if response.fragment else last + 1
