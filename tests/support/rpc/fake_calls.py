"""Fake gRPC calls that record a handler's responses, for tests of the services."""

from collections.abc import Mapping

from kvstore.rpc.call import BufferedBody
from kvstore.wire.http import Body, BodyEvents
from kvstore.wire.origin import NO_CONNECTION


class FakeUnaryCall:
    """A unary call that records its response."""

    def __init__(self, metadata: Mapping[str, str] | None = None) -> None:
        self.metadata = metadata or {}
        self.client_name = ""
        self.origin = NO_CONNECTION
        self.timeout_s: float | None = None
        self.is_open = True
        self.message: bytes | None = None
        self.status: tuple[int, str] | None = None

    def charge(self, seconds: float) -> None:
        pass

    def reply(self, message: bytes) -> None:
        assert self.status is None, "responded twice"
        self.message = message
        self.status = (0, "")

    def begin(self, message_bytes: int, events: BodyEvents) -> Body:
        return BufferedBody(self.reply)

    def fail(self, code: int, text: str) -> None:
        assert self.status is None, "responded twice"
        self.status = (code, text)


class FakeStreamCall:
    """A streaming call that records its messages."""

    def __init__(self, metadata: Mapping[str, str] | None = None) -> None:
        self.metadata = metadata or {}
        self.client_name = ""
        self.origin = NO_CONNECTION
        self.is_open = True
        self.is_paused = False
        self.unsent_bytes = 0
        self.messages: list[bytes] = []
        self.status: tuple[int, str] | None = None

    def charge(self, seconds: float) -> None:
        pass

    def send(self, *heads: bytes, body: bytes = b"") -> None:
        assert self.status is None, "sent after the end"
        self.messages += [head + body for head in heads]

    def finish(self, code: int = 0, text: str = "") -> None:
        assert self.status is None, "ended twice"
        self.is_open = False
        self.status = (code, text)

    def pause_reading(self) -> None:
        self.is_paused = True

    def resume_reading(self) -> None:
        self.is_paused = False
