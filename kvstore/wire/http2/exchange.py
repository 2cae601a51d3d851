"""Non-gRPC requests over HTTP/2."""

from kvstore.wire.http import TOO_LARGE, BodyEvents, HttpHandler, HttpRequest, HttpResponse
from kvstore.wire.http2.header_encoder import Fields
from kvstore.wire.http2.request_head import RequestHead
from kvstore.wire.http2.sender import Sender
from kvstore.wire.http2.stream import Stream


class Http2Exchange:
    """Collects a request's body and sends its response; implements `Respond` and `Body`."""

    __slots__ = (
        "_body",
        "_body_bytes_max",
        "_events",
        "_head",
        "_sender",
        "_serve",
        "_stream",
        "expects_end",
    )

    def __init__(
        self,
        sender: Sender,
        stream: Stream,
        head: RequestHead,
        serve: HttpHandler,
        *,
        body_bytes_max: int,
    ) -> None:
        self.expects_end = True
        self._sender = sender
        self._stream = stream
        self._head = head
        self._serve = serve
        self._body = bytearray()
        self._body_bytes_max = body_bytes_max
        self._events: BodyEvents | None = None

    # --- the request

    def data(self, payload: bytes) -> None:
        if self._stream.has_headers:
            return  # already rejected, but the client is still sending
        self._body += payload
        if len(self._body) > self._body_bytes_max:
            self(TOO_LARGE)

    def ended(self) -> None:
        self.expects_end = False
        if self._stream.has_headers:
            return
        head = self._head
        headers = dict(head.headers)
        if head.authority:
            headers["host"] = head.authority
        path, _, query = head.path.partition("?")
        request = HttpRequest(
            method=head.method,
            path=path,
            query=query,
            headers=headers,
            body=bytes(self._body),
            client_name=self._sender.client_name,
            origin=self._sender.origin,
            is_secure=self._sender.is_secure,
        )
        self._serve(request, self)

    def drained(self) -> None:
        if self._events is not None:
            self._events.drained()

    def released(self) -> None:
        self._body.clear()

    def aborted(self) -> None:
        if self._events is not None:
            self._events.closed()

    # --- the response

    @property
    def is_open(self) -> bool:
        """Whether a response can still reach the client."""
        return self._stream.is_open and not self._stream.has_headers

    def __call__(self, response: HttpResponse) -> None:
        """Send a complete response."""
        if not self.is_open:
            return
        length = (b"content-length", str(len(response.body)).encode())
        fields = (*_fields(response), length)
        body = b"" if self._head.method == "HEAD" else response.body
        self._sender.respond(self._stream, fields, body)

    def begin(self, head: HttpResponse, events: BodyEvents) -> "Http2Exchange":
        """Start a response whose body is streamed."""
        assert not self._stream.has_headers
        self._events = events
        self._sender.headers(self._stream, _fields(head))
        return self

    @property
    def unsent_bytes(self) -> int:
        """Bytes held back by flow control or by a full socket."""
        return self._sender.unsent_bytes(self._stream)

    def write(self, data: bytes) -> None:
        """Queue a chunk of the body."""
        if self._stream.is_open and self._stream.trailers is None:
            self._sender.data(self._stream, data)

    def end(self) -> None:
        """Finish the response after all queued data."""
        self._sender.end(self._stream)


def _fields(head: HttpResponse) -> Fields:
    return (
        (b":status", str(head.status).encode()),
        *(
            (name.lower().encode("latin-1"), value.encode("latin-1"))
            for name, value in head.header_fields()
        ),
    )
