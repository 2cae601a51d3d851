"""HTTP on the peer port, sans-I/O: each connection can GET one JSON document.

kvstore's members do not speak HTTP, but etcd's do, so probes and scripts request `/version` and
`/members` from this port. The `X-Etcd-Cluster-ID` header is omitted on purpose: without it, an etcd
that tries to join fails immediately instead of starting as an unreachable member.
"""

import json
from collections.abc import Callable, Mapping
from http import HTTPStatus
from typing import Final

import h11

from kvstore.base.limits import KIB
from kvstore.wire.http import HttpRequest, HttpResponse

Documents = Mapping[str, Callable[[], object]]
"""For each path, a function that returns the current value of its JSON document."""
Guard = Callable[[HttpRequest], HttpResponse | None]
"""Returns the response that rejects a request, or None to serve it."""

_HEADER_BYTES_MAX: Final = 16 * KIB


class HttpExchange:
    """One request and its response."""

    def __init__(self, documents: Documents, guard: Guard | None = None) -> None:
        self._guard = guard
        self._documents = documents
        self._http = h11.Connection(h11.SERVER, max_incomplete_event_size=_HEADER_BYTES_MAX)

    def receive(self, data: bytes) -> bytes:
        """Feed request bytes; return the response, or b"" if the request is incomplete."""
        self._http.receive_data(data)
        try:
            request = self._http.next_event()
        except h11.RemoteProtocolError as problem:
            return _error(HTTPStatus(problem.error_status_hint))
        if not isinstance(request, h11.Request):
            return b""
        path, _, query = request.target.decode("latin-1").partition("?")
        headers = {name.decode(): value.decode("latin-1") for name, value in request.headers}
        seen = HttpRequest(
            method=request.method.decode(), path=path, query=query, headers=headers, body=b""
        )
        if self._guard is not None and (refusal := self._guard(seen)) is not None:
            text = refusal.body.decode("ascii", "ignore")
            return _response(HTTPStatus(refusal.status), refusal.content_type, text)
        document = self._documents.get(path)
        if document is None:
            return _error(HTTPStatus.NOT_FOUND)
        if request.method != b"GET":
            return _error(HTTPStatus.METHOD_NOT_ALLOWED)
        body = json.dumps(document(), separators=(",", ":"))
        return _response(HTTPStatus.OK, "application/json", body)


def _error(status: HTTPStatus) -> bytes:
    return _response(status, "text/plain; charset=utf-8", f"{status.phrase}\n")


def _response(status: HTTPStatus, content_type: str, ascii_body: str) -> bytes:
    return (
        f"HTTP/1.1 {status.value} {status.phrase}\r\nAllow: GET\r\nConnection: close\r\n"
        f"Content-Type: {content_type}\r\nContent-Length: {len(ascii_body)}\r\n\r\n{ascii_body}"
    ).encode("ascii")
