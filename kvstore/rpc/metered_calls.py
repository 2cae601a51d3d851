"""A unary call that reports the size of its response."""

from collections.abc import Callable

from kvstore.rpc.call import UnaryCall
from kvstore.wire.http import Body, BodyEvents


class MeteredCall:
    """Passes everything on to a `UnaryCall`."""

    def __init__(self, call: UnaryCall, responded: Callable[[int], None]) -> None:
        """`responded` gets the size, or 0 for an error. If the client left, it may get nothing."""
        self._call = call
        self._responded: Callable[[int], None] | None = responded
        self.metadata, self.client_name, self.origin = call.metadata, call.client_name, call.origin
        self.timeout_s = call.timeout_s

    @property
    def is_open(self) -> bool:
        """Whether a response can still reach the client."""
        return self._call.is_open

    def charge(self, seconds: float) -> None:
        """Count loop time that was spent on this call outside its handler."""
        self._call.charge(seconds)

    def reply(self, message: bytes) -> None:
        """Complete the call with status OK and `message`."""
        self._report(len(message))
        self._call.reply(message)

    def begin(self, message_bytes: int, events: BodyEvents) -> Body:
        """Start an OK response whose message is written in chunks."""
        self._report(message_bytes)
        return self._call.begin(message_bytes, events)

    def fail(self, code: int, text: str) -> None:
        """Complete the call with an error status."""
        self._report(0)
        self._call.fail(code, text)

    def _report(self, size_bytes: int) -> None:
        responded, self._responded = self._responded, None
        if responded is not None:
            responded(size_bytes)
