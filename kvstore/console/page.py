"""Serves the static files of the web UI under `/ui/`."""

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
    # Whatever keys and values contain, the browser loads and runs same-origin resources only.
    "content-security-policy": "default-src 'none'; script-src 'self'; style-src 'self'; "
    "img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; "
    "frame-ancestors 'none'",
    "x-content-type-options": "nosniff",
    "referrer-policy": "no-referrer",
    "cross-origin-opener-policy": "same-origin",
    "cache-control": "no-cache",  # revalidate by ETag, so an upgrade takes effect immediately
}
_NOT_FOUND = HttpResponse(status=404, body=b"404 page not found\n", headers=_HEADERS)


class _File(NamedTuple):
    body: bytes
    content_type: str
    tag: str


class Page:
    """HTTP middleware that serves `/ui/`. It reads the files once, at construction."""

    def __init__(self, handle: HttpHandler) -> None:
        """`handle` serves all other paths."""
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
        """Serve a static file, or delegate the request."""
        name = request.path.removeprefix(ROOT)
        if not f"{request.path}/".startswith(ROOT):
            self._handle(request, respond)
        elif request.method not in ("GET", "HEAD"):
            respond(HttpResponse(status=405, headers={**_HEADERS, "allow": "GET"}))
        elif request.path == ROOT.rstrip("/"):
            respond(HttpResponse(status=308, headers={**_HEADERS, "location": ROOT}))
        elif (file := self._files.get(name or "index.html")) is None:
            respond(_NOT_FOUND)
        elif request.headers.get("if-none-match") == file.tag:
            respond(HttpResponse(status=304, headers={**_HEADERS, "etag": file.tag}))
        else:
            respond(
                HttpResponse(
                    status=200,
                    body=file.body,
                    content_type=file.content_type,
                    headers={**_HEADERS, "etag": file.tag},
                )
            )
