"""The parts of HTTP/2 (RFC 9113) and gRPC framing that a load generator needs."""

from google.protobuf.message import Message

from kvstore_bench.drivers import Endpoint

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
END_STREAM, ACK, END_HEADERS, PADDED, PRIORITY = 0x1, 0x1, 0x4, 0x8, 0x20
MAX_CONCURRENT_STREAMS, INITIAL_WINDOW_SIZE = 3, 4
"""Identifiers of HTTP/2 settings."""
FRAME_HEADER_BYTES = 9
MESSAGE_PREFIX_BYTES = 5
"""gRPC prefixes each message with a compression flag and a four-byte length."""
FRAME_BYTES_MAX = 16_384
"""The maximum frame payload, unless the server allows more."""
DEFAULT_WINDOW = 65_535
RECEIVE_WINDOW = 2**30
"""Half the maximum window.

Our clients also return credit for frame headers, which fills the other half only after about 20
million responses.
"""


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    """Encode one frame (RFC 9113 §4.1)."""
    return header(kind, flags, len(payload)) + stream.to_bytes(4, "big") + payload


def header(kind: int, flags: int, length: int) -> bytes:
    """Encode a frame header up to the stream id."""
    return length.to_bytes(3, "big") + bytes((kind, flags))


def opening() -> bytes:
    """Return the client's connection preface, with a large receive window."""
    window = INITIAL_WINDOW_SIZE.to_bytes(2, "big") + RECEIVE_WINDOW.to_bytes(4, "big")
    more = (RECEIVE_WINDOW - DEFAULT_WINDOW).to_bytes(4, "big")
    return PREFACE + frame(SETTINGS, 0, 0, window) + frame(WINDOW_UPDATE, 0, 0, more)


def call_fields(endpoint: Endpoint, path: str) -> list[tuple[str, str]]:
    """Return the request headers for a gRPC method."""
    return [
        (":method", "POST"),
        (":scheme", "http" if endpoint.tls is None else "https"),
        (":path", path),
        (":authority", endpoint.address),
        ("content-type", "application/grpc"),
        ("te", "trailers"),
        *([("token", endpoint.token)] if endpoint.token else []),
    ]


def framed(message: Message) -> bytes:
    """Serialize a message, and add the gRPC prefix."""
    return packed(message.SerializeToString())


def packed(data: bytes) -> bytes:
    """Add the gRPC prefix (uncompressed, length) to a serialized message."""
    return b"\0" + len(data).to_bytes(4, "big") + data
