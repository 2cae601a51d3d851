"""The pseudo-headers and headers of a request, validated according to RFC 9113 §8.3."""

from collections.abc import Callable, Iterable

from kvstore.wire.http2.errors import MalformedRequest
from kvstore.wire.http2.header_decoder import AUTHORITY, METHOD, PATH, REGULAR, SCHEME, Field

_CONTENT_LENGTH_DIGITS_MAX = 18


class RequestHead:
    """Decoded request headers, shared read-only by all requests with the same header block.

    The dispatcher sets `route` once per block, and two attributes for the fast path. `serve_batch`
    is called with this head and the streams and complete bodies of several requests. `only_reads`
    allows requests with other heads to be served before these.
    """

    __slots__ = (
        "authority",
        "content_length",
        "headers",
        "method",
        "only_reads",
        "path",
        "route",
        "scheme",
        "serve_batch",
    )

    def __init__(self, pseudo: list[str | None], headers: dict[str, str]) -> None:
        _, method, scheme, authority, path = pseudo
        self.method = method or ""
        self.scheme = scheme or ""
        self.authority = authority if authority is not None else headers.get("host", "")
        self.path = path or ""
        self.headers = headers
        self.content_length = _content_length(headers)
        self.route: object = None
        self.serve_batch: Callable[..., None] | None = None
        self.only_reads = False


def request_head(fields: Iterable[Field]) -> RequestHead:
    """Validate decoded fields and build a request head.

    Raises:
        MalformedRequest: the fields violate RFC 9113 §8.1.1.
    """
    pseudo: list[str | None] = [None] * 5
    headers: dict[str, str] = {}
    for kind, name, value, _ in fields:
        if kind == REGULAR:
            if name in headers:
                separator = "; " if name == "cookie" else ","
                headers[name] += separator + value
            else:
                headers[name] = value
        elif kind > PATH or headers or pseudo[kind] is not None:
            # A forbidden field, a pseudo-header after a regular field, or a repeated one.
            raise MalformedRequest(name)
        else:
            pseudo[kind] = value
    if pseudo[METHOD] == "CONNECT":
        if pseudo[SCHEME] is not None or pseudo[PATH] is not None or not pseudo[AUTHORITY]:
            raise MalformedRequest("CONNECT")
    elif not pseudo[METHOD] or not pseudo[SCHEME] or not pseudo[PATH]:
        raise MalformedRequest("a pseudo-header is missing")
    return RequestHead(pseudo, headers)


def check_trailers(fields: Iterable[Field]) -> None:
    """Check the trailers of a request, which are then ignored.

    Raises:
        MalformedRequest: a pseudo-header or a forbidden field (RFC 9113 §8.1).
    """
    for kind, name, _, _ in fields:
        if kind != REGULAR:
            raise MalformedRequest(name)


def _content_length(headers: dict[str, str]) -> int | None:
    text = headers.get("content-length")
    if text is None:
        return None
    if not text.isascii() or not text.isdigit() or len(text) > _CONTENT_LENGTH_DIGITS_MAX:
        raise MalformedRequest("content-length")
    return int(text)
