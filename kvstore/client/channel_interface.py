"""The interface of the blocking client's two transports. `async_channel` has the same methods."""

import queue
from abc import ABC, abstractmethod

from kvstore.client.endpoints import Metadata
from kvstore.client.errors import AttemptFailed
from kvstore.client.http2_calls import Responses
from kvstore.client.sync_runtime import bounded, monotonic


class Stream(ABC):
    """A call in progress. One thread waits for it; any thread may send or cancel."""

    def __init__(self, call: Responses, changes: "queue.SimpleQueue[None]") -> None:
        self.call = call
        self._changes = changes

    @property
    @abstractmethod
    def silent_s(self) -> float:
        """The time since the server is known to have sent anything on this call's connection."""

    @abstractmethod
    def send(self, message: bytes, *, is_last: bool = False) -> None:
        """Send a message, as soon as flow control allows. The first one starts the call."""

    @abstractmethod
    def cancel(self) -> None:
        """Cancel the call if it is still in progress, and wake its reader."""

    @abstractmethod
    def _request_more(self) -> None:
        """Let more messages arrive, now that one has been read."""

    def read(self) -> bytes:
        """Return the next message.

        Raises:
            AttemptFailed: the stream has ended. Code OK means that the server closed it normally.
        """
        self.wait(for_end=False)
        if not self.call.messages:
            assert self.call.end is not None, "waited for a message or the end"
            raise AttemptFailed(*self.call.end)
        message = self.call.messages.popleft()
        self._request_more()
        return message

    def wait(self, *, for_end: bool, timeout_s: float | None = None) -> bool:
        """Wait until the call ends or, unless `for_end`, has a message. False on a timeout."""
        deadline = None if timeout_s is None else monotonic() + timeout_s
        while self.call.end is None and (for_end or not self.call.messages):
            try:
                left_s = None if deadline is None else bounded(deadline - monotonic())
                self._changes.get(timeout=left_s)
            except queue.Empty:
                return False
        return True


def notify(waiter: "queue.SimpleQueue[None]") -> None:
    """Wake the thread that waits on a queue. Unlike an Event, this is safe in a signal handler."""
    if waiter.empty():
        waiter.put(None)


class Channel(ABC):
    """A channel to one endpoint. Connects on first use, and reconnects after a connection loss."""

    @abstractmethod
    def stream(
        self, path: str, *, timeout_s: float | None = None, metadata: Metadata = ()
    ) -> Stream:
        """Prepare a call. `timeout_s` is sent to the server as `grpc-timeout`.

        Raises:
            AttemptFailed: the endpoint is unreachable. The call may also end with that status.
        """

    @abstractmethod
    def stream_nowait(self, path: str, metadata: Metadata) -> Stream | None:
        """Prepare a call without a timeout, unless that would have to wait for a connection."""

    @abstractmethod
    def fail_calls(self, path: str, text: str) -> None:
        """Fail all calls of a streaming method with UNAVAILABLE."""

    @abstractmethod
    def close(self) -> None:
        """Cancel all calls and close the connections."""

    @abstractmethod
    def abandon(self) -> None:
        """In a forked child, give up the parent's connections without sending anything."""
