"""A test cluster: a single-member store, one API server, and kubeconfigs for clients."""

import http.client
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from itertools import count
from pathlib import Path
from types import TracebackType
from typing import Any, Self
from urllib.parse import urlsplit

from kvstore.base.trust import client_context
from kvstore.testing import KVSTORED, Cluster, Program
from kvstore_kube.informer.connection import Connection
from kvstore_kube.kube_api import release
from kvstore_kube.launcher import kubeconfig, pki
from kvstore_kube.launcher.controls import Faults, Report

HOST = "127.0.0.1"
CONTEXT = "kvstore-test"
START_TIMEOUT_S = 60.0
STOP_TIMEOUT_S = 15.0
_POLL_S = 0.01
_numbers = count(1)


class ApiServerDidNotStart(Exception):
    """The API server did not become ready. The message is its log."""


class KubeCluster:
    """A cluster in a temporary directory; use as a context manager.

    Key generation is slow, so keys are cached per user and reused by later clusters. The server
    certificate is only valid for loopback.
    """

    def __init__(  # noqa: PLR0913  # each a keyword, with a default
        self,
        *,
        version: str = "",
        garbage_collection: bool = False,
        workloads: bool = False,
        faults: bool = False,
        report: bool = False,
        program: Program = KVSTORED,
        flags: Sequence[str] = (),
    ) -> None:
        """Prepare a cluster, by default without controllers and nodes.

        Args:
            version: the Kubernetes release, such as "1.35"; by default the newest.
            garbage_collection: run garbage collection, namespace deletion and service accounts.
            workloads: run all controllers, the scheduler, and a node that pretends to run pods.
            faults: let the attribute `faults` inject faults.
            report: record what clients do, for the attribute `report`.
            program: the store's server.
            flags: more flags for `kvstore kube apiserver`.
        """
        switches = {
            "--garbage-collection": garbage_collection,
            "--workloads": workloads,
            "--faults": faults,
            "--report": report,
        }
        if version:
            flags = (f"--emulated-version=1.{release.minor_of(str(version))}", *flags)
        self._store = Cluster(1, program=program)
        self.directory = Path(tempfile.mkdtemp(prefix="kvstore-kube-"))
        self._flags = (*(f"{flag}=true" for flag, is_on in switches.items() if is_on), *flags)
        self._process: subprocess.Popen[bytes] | None = None
        self._files, self._ca = pki.ensure(_key_directory(), [HOST, "localhost"])
        self._key = pki.kept_rsa_key(_key_directory() / "users.key")
        """One key for all users, because generating a key takes longer than most tests."""
        self._admin = self._user("kubernetes-admin", ["system:masters"])
        self.url = ""
        """The API server's URL."""
        self.faults = Faults(self._connection)
        self.report = Report(self._connection)

    @property
    def endpoints(self) -> str:
        """The store's endpoints, comma-separated."""
        return ",".join(self._store.endpoints)

    def __enter__(self) -> Self:
        try:
            for member in self._store.members:
                member.start()
            self._start()  # the API server waits for the store, so both start in parallel
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.close()

    def close(self) -> None:
        """Stop the API server and the store, and delete their files."""
        if self._process is not None:
            self._process.terminate()
            try:
                self._process.wait(STOP_TIMEOUT_S)
            except subprocess.TimeoutExpired:
                self._process.kill()
                self._process.wait()
            self._process = None
        self._store.close()
        shutil.rmtree(self.directory, ignore_errors=True)

    def restart(self) -> None:
        """Stop the API server and start it again, on the same port, without faults or report."""
        assert self._process is not None, "the API server is running"
        self._process.terminate()
        self._process.wait(STOP_TIMEOUT_S)
        self._start(port=urlsplit(self.url).port or 0)

    def kubeconfig(
        self, *, user: str | None = None, groups: Sequence[str] = (), namespace: str = "default"
    ) -> Path:
        """Write a new kubeconfig for the administrator, or for `user` in `groups`."""
        client = self._admin if user is None else self._user(user, groups)
        access = kubeconfig.Access(
            name=CONTEXT,
            server=self.url,
            ca=self._ca.pair.certificate,
            client=client,
            namespace=namespace,
        )
        path = self.directory / f"kubeconfig-{next(_numbers)}"
        kubeconfig.write(path, access.document())
        return path

    def _user(self, name: str, groups: Sequence[str]) -> pki.Pair:
        return self._ca.user(name, groups, key=self._key)

    def create_namespace(self, prefix: str = "test") -> str:
        """Create a namespace with a unique name, and return the name."""
        name = f"{prefix}-{next(_numbers)}-{os.getpid()}"
        self.request("POST", "/api/v1/namespaces", {"metadata": {"name": name}})
        return name

    def request(self, method: str, path: str, body: Any = None) -> Any:
        """Send one request as the administrator, and return the decoded JSON response.

        Raises:
            RuntimeError: the server responded with an error.
        """
        url = urlsplit(self.url)
        connection = http.client.HTTPSConnection(
            url.hostname or HOST, url.port, context=self._connection().tls, timeout=30
        )
        try:
            connection.request(method, path, None if body is None else json.dumps(body))
            response = connection.getresponse()
            result = json.loads(response.read())
        finally:
            connection.close()
        if response.status >= http.HTTPStatus.BAD_REQUEST:
            raise RuntimeError(f"{method} {path}: {result.get('message')}")
        return result

    def _connection(self) -> Connection:
        context = client_context(pem=self._ca.pair.certificate)
        context.load_cert_chain(*self._admin_files())
        return Connection(self.url, context)

    def _admin_files(self) -> tuple[Path, Path]:
        certificate, key = self.directory / "admin.crt", self.directory / "admin.key"
        if not key.exists():
            certificate.write_bytes(self._admin.certificate)
            key.touch(mode=0o600)
            key.write_bytes(self._admin.key)
        return certificate, key

    def _start(self, *, port: int = 0) -> None:
        log_file = self.directory / "apiserver.log"
        command = (
            sys.executable,
            "-P",  # do not import modules from the working directory
            "-m",
            "kvstore_kube.cli.apiserver",
            f"--endpoints={self.endpoints}",
            f"--host={HOST}",
            f"--port={port}",
            f"--tls-cert-file={self._files.server}",
            f"--tls-private-key-file={self._files.server_key}",
            f"--client-ca-file={self._files.ca}",
            f"--service-account-key-file={self._files.signing_key}",
            *self._flags,
        )
        with log_file.open("wb") as log:
            self._process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.STDOUT
            )
        self.url = self._ready_url(log_file, self._process)

    def _ready_url(self, log_file: Path, process: subprocess.Popen[bytes]) -> str:
        deadline = time.monotonic() + START_TIMEOUT_S
        while time.monotonic() < deadline and process.poll() is None:
            for line in log_file.read_text().splitlines():
                if line.startswith("ready: "):
                    return line.removeprefix("ready: ")
            time.sleep(_POLL_S)
        raise ApiServerDidNotStart(log_file.read_text())


def _key_directory() -> Path:
    """Return the directory in the user's cache that holds the keys of test clusters."""
    cache = os.environ.get("XDG_CACHE_HOME") or str(Path.home() / ".cache")
    return Path(cache) / "kvstore" / "kube-test-keys"
