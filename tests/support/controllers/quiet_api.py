"""A minimal fake API server for a scheduler, which lists and watches objects that a test adds.

Objects are passed through unchanged, so hundreds of cluster states take only seconds.
"""

import contextlib
import json
import re
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from queue import SimpleQueue
from typing import Any
from urllib.parse import parse_qs, urlsplit

from kvstore_kube.informer.store import key_of

_POD = re.compile(r"/api/v1/namespaces/([^/]+)/pods/([^/]+)/(binding|status)")
_STOP: dict[str, Any] = {}


class QuietApi:
    """Collections by URL, their watchers, and the scheduler's decisions about pods."""

    def __init__(self) -> None:
        self.said: SimpleQueue[tuple[str, str, Any]] = SimpleQueue()
        """The scheduler's writes in order: pod name, `binding` or `status`, and body."""
        self._lock = threading.Lock()
        self._revision = 1
        self._objects: dict[str, dict[str, Any]] = {}
        self._watchers: dict[str, list[SimpleQueue[dict[str, Any]]]] = {}

    def put(self, url: str, obj: dict[str, Any]) -> None:
        """Create or replace an object of the collection at `url`."""
        with self._lock:
            known = self._objects.setdefault(url, {})
            kind = "MODIFIED" if key_of(obj) in known else "ADDED"
            known[key_of(obj)] = self._notify(url, kind, obj)

    def remove(self, url: str, obj: dict[str, Any]) -> None:
        """Remove an object from a collection."""
        with self._lock:
            self._notify(url, "DELETED", self._objects[url].pop(key_of(obj)))

    def remove_all(self, url: str) -> None:
        """Remove every object of a collection."""
        with self._lock:
            for obj in self._objects.pop(url, {}).values():
                self._notify(url, "DELETED", obj)

    def _notify(self, url: str, kind: str, obj: dict[str, Any]) -> dict[str, Any]:
        self._revision += 1
        metadata = {**obj["metadata"], "resourceVersion": str(self._revision)}
        obj = {**obj, "metadata": metadata}
        for watcher in self._watchers.get(url, []):
            watcher.put({"type": kind, "object": obj})
        return obj

    def listed(self, url: str) -> dict[str, Any]:
        """Return a collection; an unknown one is empty."""
        with self._lock:
            items = list(self._objects.get(url, {}).values())
            return {"metadata": {"resourceVersion": str(self._revision)}, "items": items}

    def watched(self, url: str, revision: int) -> Iterator[dict[str, Any]]:
        """Yield a collection's events after `revision`, until `stop`."""
        events: SimpleQueue[dict[str, Any]] = SimpleQueue()
        with self._lock:
            for obj in self._objects.get(url, {}).values():
                if int(obj["metadata"]["resourceVersion"]) > revision:
                    events.put({"type": "ADDED", "object": obj})
            self._watchers.setdefault(url, []).append(events)
        return iter(events.get, _STOP)

    def stop(self) -> None:
        """End all watches."""
        with self._lock:
            for watcher in (watcher for some in self._watchers.values() for watcher in some):
                watcher.put(_STOP)


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    api: QuietApi

    def do_GET(self) -> None:
        url = urlsplit(self.path)
        query = parse_qs(url.query)
        if "watch" not in query:
            self._respond(200, self.api.listed(url.path))
            return
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        for event in self.api.watched(url.path, int(query["resourceVersion"][0])):
            line = json.dumps(event).encode() + b"\n"
            self.wfile.write(b"%x\r\n%b\r\n" % (len(line), line))
        self.wfile.write(b"0\r\n\r\n")

    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        found = _POD.fullmatch(urlsplit(self.path).path)
        if found is not None:
            self.api.said.put((found[2], found[3], body))
        self._respond(201, body)

    def do_DELETE(self) -> None:
        self.do_POST()

    def do_PATCH(self) -> None:
        self.do_POST()

    def _respond(self, code: int, body: dict[str, Any]) -> None:
        text = json.dumps(body).encode()
        self.send_response(code)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    def log_message(self, *_: object) -> None:
        """Suppress request logging."""


@contextlib.contextmanager
def quiet_api() -> Iterator[tuple[QuietApi, str]]:
    """Run the server; yield it and its URL."""
    api = QuietApi()
    handler = type("Handler", (_Handler,), {"api": api})
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        serving = threading.Thread(target=server.serve_forever)
        serving.start()
        try:
            yield api, f"http://127.0.0.1:{server.server_port}"
        finally:
            api.stop()
            server.shutdown()
            serving.join()
