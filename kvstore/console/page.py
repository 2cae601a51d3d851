"""Serves the files of the page below `/ui/`."""

import hashlib
from importlib.resources import files
from typing import NamedTuple

from kvstore.wire.http import HttpHandler, HttpRequest, HttpResponse, Respond

ROOT = "/ui/"
_TYPES = {
    "html": "text/html; charset=utf-8",
    "js": "text/javascript; charset=utf-8",
    "json": "application/json",
    "css": "text/css; charset=utf-8",
    "svg": "image/svg+xml",
}
_HEADERS = {
    # Whatever a key or a value holds, the browser runs and loads only what comes from here.
    "content-security-policy": "default-src 'none'; script-src 'self'; style-src 'self'; "
    "img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; "
    "frame-ancestors 'none'",
    "x-content-type-options": "nosniff",
    "referrer-policy": "no-referrer",
    "cross-origin-opener-policy": "same-origin",
    "cache-control": "no-cache",  # ask each time, by the tag: an upgrade is seen at once
}
_NOT_FOUND = HttpResponse(status=404, body=b"404 page not found\n", headers=_HEADERS)


class _File(NamedTuple):
    body: bytes
    content_type: str
    tag: str


class Page:
    """A handler in front of another one, for the requests below `/ui/`.

    Reads its files once, when it is made.
    """

    def __init__(self, handle: HttpHandler) -> None:
        """`handle` answers all other requests."""
        self._handle = handle
        self._files = {
            entry.name: _File(
                body := entry.read_bytes(),
                _TYPES[entry.name.rpartition(".")[2]],
                f'"{hashlib.sha256(body).hexdigest()[:16]}"',
            )
            for entry in files("kvstore.console").joinpath("page").iterdir()
            if entry.name.rpartition(".")[2] in _TYPES
        }

    def __call__(self, request: HttpRequest, respond: Respond) -> None:
        """Answer one request, or pass it on."""
        name = request.path.removeprefix(ROOT)
        if not f"{request.path}/".startswith(ROOT):
            self._handle(request, respond)
        elif request.method not in ("GET", "HEAD"):
            respond(HttpResponse(status=405, headers={**_HEADERS, "allow": "GET"}))
        elif request.path == ROOT.rstrip("/"):
            respond(HttpResponse(status=308, headers={**_HEADERS, "location": ROOT}))
        elif (found := self._files.get(name or "index.html")) is None:
            respond(_NOT_FOUND)
        elif request.headers.get("if-none-match") == found.tag:
            respond(HttpResponse(status=304, headers={**_HEADERS, "etag": found.tag}))
        else:
            respond(
                HttpResponse(
                    status=200,
                    body=found.body,
                    content_type=found.content_type,
                    headers={**_HEADERS, "etag": found.tag},
                )
            )
