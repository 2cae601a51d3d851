"""Records a real client's requests through a proxy, and replays them without the client.

A recording has one JSON line per request: method, path, relevant headers, body, and a real
kube-apiserver's response. On replay, its resource versions and UIDs are mapped to the new server's.
"""

import base64
import contextlib
import gzip
import http.client
import json
import re
import threading
import time
from collections.abc import Callable, Container, Iterator
from dataclasses import asdict, dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from tests.support.kube.answers import differences, masked
from tests.support.kube.real_apiserver import TOKEN, unverified

_KEPT_HEADERS = ("Accept", "Content-Type", "User-Agent")
_HOP = {"connection", "transfer-encoding", "content-length", "keep-alive", "accept-encoding"}
_AUTHORIZATION = {"Authorization": f"Bearer {TOKEN}"}
_TIMEOUT_S = 30.0
_PAUSE_S = 0.05
_RETRY_BUDGET_S = 10.0
"""The total time that one replay may spend on retries."""
_DOCUMENTS = re.compile(r"/openapi/|/(version|api|apis)(\?|$)|/api/v1(\?|$)|/apis/[^/]+/[^/]+$")
"""Discovery and OpenAPI paths, which have their own tests."""
_CHOSEN = frozenset({"token", "expirationTimestamp", "nodePort", "deletionTimestamp"})
_CELLS = re.compile(
    r"^(TIME|\d{4}-\d\d-\d\dT[\d:.]+Z|\d+[smhd]|\d+m\d+s|<unknown>|(10|127)(\.\d+){3})$|3\d{4}(?=/TCP)"
)
_VERSION = re.compile(rb'(resourceVersion(?:":"|","value":"|=))(\d+)')


@dataclass(frozen=True, slots=True)
class Recorded:
    """One request and its response."""

    command: str
    method: str
    path: str
    headers: dict[str, str]
    body: str
    """Base64."""
    code: int
    answer: Any
    """The response body; None if it is not an object, or is a discovery or OpenAPI document."""


def connection_to(address: str) -> http.client.HTTPSConnection:
    """Return a connection to an API server, without verifying its certificate."""
    return http.client.HTTPSConnection(address, context=unverified(), timeout=_TIMEOUT_S)


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True  # headers and body are separate writes
    server: "Proxy"

    def _pass_on(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
        headers = {k: v for k, v in self.headers.items() if k.lower() not in _HOP}
        headers, sent = self.server.passed(headers, body)
        with contextlib.closing(connection_to(self.server.target)) as connection:
            connection.request(self.command, self.path, sent or None, headers)
            response = connection.getresponse()
            self.send_response(response.status)
            for name, value in response.headers.items():
                if name.lower() not in _HOP:
                    self.send_header(name, value)
            if "watch=true" in self.path:
                self._stream(response)
            else:
                payload = response.read()
                self.send_header("Content-Length", str(len(payload)))
                self.end_headers()
                self.server.record(self, body, response, payload)
                self.wfile.write(payload)

    def _stream(self, response: http.client.HTTPResponse) -> None:
        self.send_header("Connection", "close")
        self.end_headers()
        with contextlib.suppress(OSError):  # the client closed the watch
            while line := response.readline():
                self.wfile.write(line)
                self.wfile.flush()
        self.close_connection = True

    do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = _pass_on  # noqa: N815  the library's names

    def log_message(self, format: str, *args: Any) -> None:  # noqa: A002  the library's name
        """Suppress request logging."""


class Proxy(ThreadingHTTPServer):
    """A proxy that records the traffic between a client and a server."""

    daemon_threads = True

    def __init__(self, target: str) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.target = target
        self.command = ""
        """The command that the client is currently running."""
        self.recorded: list[Recorded] = []

    def passed(self, headers: dict[str, str], body: bytes) -> tuple[dict[str, str], bytes]:
        """Return the headers and body to forward, with the administrator's credentials."""
        return headers | _AUTHORIZATION, body

    def record(
        self, handler: _Handler, body: bytes, response: http.client.HTTPResponse, payload: bytes
    ) -> None:
        """Record a request, unless it only revalidates the client's cache."""
        code = response.status
        if "?hash=" in handler.path or code == http.HTTPStatus.NOT_MODIFIED:
            return
        kept = {name: handler.headers[name] for name in _KEPT_HEADERS if name in handler.headers}
        sent = base64.b64encode(body).decode()
        result = None if _DOCUMENTS.match(handler.path) else _object(payload)
        self.recorded.append(
            Recorded(self.command, handler.command, handler.path, kept, sent, code, result)
        )


def _object(payload: bytes) -> Any:
    try:
        value = json.loads(payload)
    except ValueError:
        return None
    return value if isinstance(value, dict) else None


@contextlib.contextmanager
def recording(target: str) -> Iterator[tuple[str, Proxy]]:
    """Run a recording proxy for a server; yield its URL and the proxy."""
    proxy = Proxy(target)
    with serving(proxy) as url:
        yield url, proxy


@contextlib.contextmanager
def serving(proxy: Proxy) -> Iterator[str]:
    """Serve a proxy in a thread; yield its URL."""
    thread = threading.Thread(target=proxy.serve_forever, daemon=True)
    thread.start()
    try:
        yield f"http://127.0.0.1:{proxy.server_port}"
    finally:
        proxy.shutdown()
        proxy.server_close()
        thread.join()


def write(path: Path, recorded: list[Recorded]) -> None:
    """Write a recording."""
    text = "".join(json.dumps(asdict(exchange)) + "\n" for exchange in recorded)
    path.write_bytes(gzip.compress(text.encode(), 9, mtime=0))


def read(path: Path) -> list[Recorded]:
    """Read a recording."""
    lines = gzip.decompress(path.read_bytes()).decode().splitlines()
    return [Recorded(**json.loads(line)) for line in lines]


class Replay:
    """Replays a recording against another server, in order."""

    def __init__(self, address: str) -> None:
        self._connection = connection_to(address)
        self._retry_budget_s = _RETRY_BUDGET_S
        self._uids: dict[bytes, bytes] = {}
        self._versions: dict[bytes, bytes] = {}

    def close(self) -> None:
        """Close the connection."""
        self._connection.close()

    def differences(self, recorded: Recorded, known: Container[str] = ()) -> list[str]:
        """Replay a request; return how the response differs, except for `known` differences.

        A GET is retried for a while, since the client may have waited for that state with a watch.
        """
        found = self._differences(recorded, known)
        while found and recorded.method == "GET" and self._retry_budget_s > 0:
            self._retry_budget_s -= _PAUSE_S
            time.sleep(_PAUSE_S)
            found = self._differences(recorded, known)
        return found

    def _differences(self, recorded: Recorded, known: Container[str]) -> list[str]:
        path = self._of_now(recorded.path.encode()).decode()
        body = self._of_now(base64.b64decode(recorded.body))
        self._connection.request(
            recorded.method, path, body or None, recorded.headers | _AUTHORIZATION
        )
        response = self._connection.getresponse()
        payload = response.read()
        found = _object(payload) if recorded.answer is not None else None
        self._learn(recorded.answer, found)
        then = {"code": recorded.code, "answer": _normalized(recorded.answer)}
        last = path.partition("?")[0].rpartition("/")[2]
        return [
            difference
            for difference in differences(
                then, {"code": response.status, "answer": _normalized(found)}
            )
            if f"{recorded.method} {last} {difference.partition(':')[0]}" not in known
        ]

    def _of_now(self, text: bytes) -> bytes:
        for then, now in self._uids.items():
            text = text.replace(then, now)
        return _VERSION.sub(lambda found: found[1] + self._versions.get(found[2], found[2]), text)

    def _learn(self, then: Any, now: Any) -> None:
        """Record how the recording's UIDs and resource versions map to this server's."""
        if isinstance(then, dict) and isinstance(now, dict):
            for name, known in (("uid", self._uids), ("resourceVersion", self._versions)):
                if then.get(name) and now.get(name):
                    known[str(then[name]).encode()] = str(now[name]).encode()
            for name in then.keys() & now.keys():
                self._learn(then[name], now[name])
        elif isinstance(then, list) and isinstance(now, list):
            for one, other in zip(then, now, strict=False):
                self._learn(one, other)


def _normalized(value: Any) -> Any:
    """Return a response without server-assigned or time-dependent values."""
    if isinstance(value, dict):
        shown = {
            masked(k): _normalized(masked(child)) for k, child in value.items() if k not in _CHOSEN
        }
        for name, arranged in _ARRANGED.items():
            if shown.get(name):
                shown[name] = arranged(shown[name])
        return shown
    if isinstance(value, list):
        return [_normalized(item) for item in value]
    return _CELLS.sub("x", value) if isinstance(value, str) else value


def of_clients(managed: list[Any]) -> list[Any]:
    """Return managedFields in a stable order, without the flow control manager's entries."""
    kept = [entry for entry in managed if not entry["manager"].startswith("api-priority")]
    return sorted(kept, key=json.dumps)


def _undescribed(columns: list[Any]) -> list[Any]:
    return [
        {name: value for name, value in column.items() if name != "description"}
        for column in columns
    ]


_ARRANGED: dict[str, Callable[[list[Any]], list[Any]]] = {
    "managedFields": of_clients,
    "columnDefinitions": _undescribed,  # no client shows the descriptions
}
