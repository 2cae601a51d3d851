"""Runs a real API server process on a real store, and provides a minimal HTTP client."""

import contextlib
import http.client
import json
import os
import ssl
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import urlencode, urlsplit

from tests.support.clusters.process import KVSTORED, ClusterProcess, Program

START_TIMEOUT_S = 60.0
PROGRAM = Program(name="kvstore", command=(sys.executable, "-m", "kvstore.cli.umbrella"))


@dataclass(frozen=True, slots=True)
class Response:
    """An HTTP response."""

    code: int
    headers: Mapping[str, str]
    body: bytes
    warnings: list[str] = field(default_factory=list)

    @property
    def json(self) -> Any:
        return json.loads(self.body)


class KubeClient:
    """A client that opens a new connection for each request."""

    def __init__(
        self,
        url: str,
        *,
        tls: ssl.SSLContext | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> None:
        self.url = url
        self._headers = dict(headers or {})
        self._address = urlsplit(url).netloc
        self._tls = tls

    def _connection(self) -> http.client.HTTPConnection:
        if self._tls is None:
            return http.client.HTTPConnection(self._address, timeout=60)
        return http.client.HTTPSConnection(self._address, timeout=60, context=self._tls)

    def request(
        self,
        method: str,
        path: str,
        body: Any = None,
        *,
        headers: Mapping[str, str] | None = None,
        **query: str,
    ) -> Response:
        """Send a request. A bytes body is sent unchanged, and any other body as JSON."""
        sent = body if isinstance(body, bytes | None) else json.dumps(body).encode()
        with contextlib.closing(self._connection()) as connection:
            connection.request(
                method, _with_query(path, query), sent, self._headers | dict(headers or {})
            )
            response = connection.getresponse()
            warnings = response.headers.get_all("Warning") or []
            return Response(response.status, dict(response.headers), response.read(), warnings)

    def get(self, path: str, **query: str) -> Any:
        """Return the object or list at `path`; fails if there is none."""
        return _succeeded(self.request("GET", path, **query))

    def create(self, path: str, body: Any, **query: str) -> Any:
        """Create an object and return it; fails on an error response."""
        return _succeeded(self.request("POST", path, body, **query))

    def patch(self, path: str, body: Any, *, kind: str = "merge-patch+json", **query: str) -> Any:
        """Patch an object and return the result."""
        headers = {"Content-Type": f"application/{kind}"}
        return _succeeded(self.request("PATCH", path, body, headers=headers, **query))

    @contextlib.contextmanager
    def watch(self, path: str, **query: str) -> Iterator[Iterator[Any]]:
        """Watch a collection; the iterator gives events as they come."""
        with contextlib.closing(self._connection()) as connection:
            connection.request(
                "GET", _with_query(path, {"watch": "true", **query}), headers=self._headers
            )
            response = connection.getresponse()
            assert response.status == http.HTTPStatus.OK, response.read()
            yield (json.loads(line) for line in iter(response.readline, b""))


def _with_query(path: str, query: Mapping[str, str]) -> str:
    return f"{path}?{urlencode(query)}" if query else path


def _succeeded(response: Response) -> Any:
    assert response.code < 300, response.body.decode()
    return response.json


class ApiServerDidNotStart(Exception):
    """The API server did not become ready. The message is its log."""


@contextlib.contextmanager
def api_server(
    endpoints: str, log_file: Path, *flags: str, program: Program = PROGRAM
) -> Iterator[str]:
    """Run an API server on a free port; yield its URL."""
    command = [*program.command, "kube", "apiserver", "--endpoints", endpoints, "--port", "0"]
    with log_file.open("wb") as log:
        process = subprocess.Popen(
            [*command, *(flags or ("--insecure",))],
            env={**os.environ, **program.environment},
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=subprocess.STDOUT,
        )
    try:
        yield _ready_url(process, log_file)
    finally:
        process.terminate()
        process.wait(timeout=30)


def _ready_url(process: subprocess.Popen[bytes], log_file: Path) -> str:
    deadline = time.monotonic() + START_TIMEOUT_S
    while time.monotonic() < deadline and process.poll() is None:
        for line in log_file.read_text().splitlines():
            if line.startswith("ready: "):
                return line.removeprefix("ready: ")
        time.sleep(0.02)
    raise ApiServerDidNotStart(log_file.read_text())


@contextlib.contextmanager
def kube_cluster(directory: Path, *flags: str, program: Program = KVSTORED) -> Iterator[KubeClient]:
    """Run a store of one member and an API server in front of it."""
    with ClusterProcess(program, 1) as store:
        endpoints = ",".join(member.endpoint for member in store.members)
        with api_server(endpoints, directory / "apiserver.log", "--insecure", *flags) as url:
            yield KubeClient(url)
