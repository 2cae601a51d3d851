"""Runs replicas of examples/webapp under a web server, and sends them orders."""

import contextlib
import http.client
import itertools
import json
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Sequence
from pathlib import Path

from kvstore.client import Client
from kvstore.testing.waiting import wait_until
from tests.e2e.embed.releases import Release
from tests.support.ports import free_ports
from tests.support.readme import ROOT

EXAMPLE = ROOT / "examples" / "webapp"
TIMEOUT_S = 180
"""For any one step, on a loaded machine."""

_GUNICORN = (
    *("gunicorn", "wsgi:app", f"--config={EXAMPLE / 'gunicorn.conf.py'}"),
    *("--bind=127.0.0.1:{port}", f"--timeout={TIMEOUT_S}"),
)
SERVERS = {
    "sync": _GUNICORN,
    "sync-preload": (*_GUNICORN, "--preload"),
    "gevent": (*_GUNICORN, "--worker-class=gevent"),
    "gevent-preload": (*_GUNICORN, "--worker-class=gevent", "--preload"),
    "uvicorn": (
        *("uvicorn", "asgi:app", "--port={port}", "--no-access-log"),
        f"--timeout-worker-healthcheck={TIMEOUT_S}",
    ),
}
NO_RESPONSE = (OSError, http.client.HTTPException)


class Replica:
    """One machine: a directory, two ports, and a web server in a process group of its own."""

    def __init__(self, directory: Path, server: str, *, workers: int) -> None:
        directory.mkdir()
        self.directory, self.data = directory.resolve(), directory.resolve() / "data"
        self.log = directory / "log"
        self.port, peer_port = free_ports(2)
        self.address = f"127.0.0.1:{peer_port}"
        self.workers = workers
        self._command = [word.replace("{port}", str(self.port)) for word in SERVERS[server]]
        self.variables: dict[str, str] = {}
        self.release: Release | None = None
        self._server: subprocess.Popen[bytes] | None = None

    def __repr__(self) -> str:
        return self.directory.name

    def configure(self, peers: Sequence["Replica"], secret: str) -> None:
        addresses = ",".join(peer.address for peer in peers)
        self.variables |= {"APP_ADDRESS": self.address, "APP_PEERS": addresses}
        self.variables["APP_SECRET"] = secret

    def _run(self, module: str, *arguments: str) -> subprocess.Popen[bytes]:
        path = os.pathsep.join(filter(None, (os.environ.get("PYTHONPATH"), str(EXAMPLE))))
        # gunicorn puts its control socket into the runtime directory.
        own = {"PYTHONPATH": path, "XDG_RUNTIME_DIR": str(self.directory), "APP_DATA": "data"}
        command = [sys.executable, "-m", module, *arguments]
        with self.log.open("ab") as log:
            return subprocess.Popen(
                self.release.inside(command) if self.release else command,
                cwd=self.directory,
                env=os.environ | own | self.variables,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def start(self) -> None:
        self._server = self._run(*self._command, f"--workers={self.workers}")

    def replace_server(self, release: Release) -> None:
        """Start another release's web server on the same port, and then stop the running one."""
        former, self.release = self._server, release
        self.start()
        self.wait_until_serving()
        former.terminate()
        assert former.wait(TIMEOUT_S) == 0, self.log.read_text()

    def wait_until_serving(self, *, is_paused: bool = False) -> None:
        """Wait until each worker has responded with this configuration."""
        seen = set()

        def have_all_responded() -> bool:
            assert self._server.poll() is None, f"{self} has exited: {self.log.read_text()}"
            with contextlib.suppress(*NO_RESPONSE):
                code, body = self.request("GET", "/")
                assert code == 200, body
                status = json.loads(body)
                is_current = self.release is None or self.release.runs(status["worker"])
                if is_current and status["paused"] == is_paused:
                    seen.add(status["worker"])
            return len(seen) >= self.workers

        what = f"the workers of {self} to report paused={is_paused}"
        wait_until(have_all_responded, what=what, timeout_s=TIMEOUT_S, poll_s=0.05)

    def request(self, method: str, path: str, body: str | None = None) -> tuple[int, bytes]:
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=15)
        with contextlib.closing(connection):
            connection.request(method, path, body)
            response = connection.getresponse()
            return response.status, response.read()

    def client(self) -> Client:
        return Client(f"unix://{self.data}/embed/client.sock", use_grpcio=False)

    def stop(self) -> None:
        """Stop the web server as a deployment does. Nothing may be left."""
        self._server.terminate()
        # With one worker, uvicorn raises the signal again once it has shut down.
        assert self._server.wait(TIMEOUT_S) in {0, -signal.SIGTERM}, self.log.read_text()
        self._wait_until_nothing_runs()

    def kill(self) -> None:
        """Kill the web server and its workers. The member must end by itself."""
        os.killpg(self._server.pid, signal.SIGKILL)
        self._server.wait()
        self._wait_until_nothing_runs()

    def cut_power(self) -> None:
        """Kill all processes, so that none hands anything over."""
        while pids := self.processes():
            for number, pid in itertools.product((signal.SIGSTOP, signal.SIGKILL), pids):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, number)
        if self._server is not None:
            self._server.wait()

    def leave(self) -> None:
        assert self._run("leave").wait(TIMEOUT_S) == 0, self.log.read_text()
        self._wait_until_nothing_runs()

    def processes(self) -> list[int]:
        """Return all that descend from the web server, which have inherited its directory."""
        found = []
        for link in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):  # it has ended, or is another user's
                if (link / "cwd").readlink() == self.directory:
                    found.append(int(link.name))
        return found

    def _wait_until_nothing_runs(self) -> None:
        what = f"the processes of {self} to end"
        wait_until(lambda: not self.processes(), what=what, timeout_s=60, poll_s=0.1)


class Customers:
    """Sends each replica one order after another, whether it runs or not, and never retries."""

    def __init__(self, replicas: Sequence[Replica], *, pause_s: float) -> None:
        self.acknowledged: list[str] = []
        self.unknown: list[str] = []
        self.unexpected: list[tuple[int, bytes]] = []
        self._pause_s = pause_s
        self._stopping = threading.Event()
        self._threads = [
            threading.Thread(target=self._order, args=(replica,)) for replica in replicas
        ]
        for thread in self._threads:
            thread.start()

    def _order(self, replica: Replica) -> None:
        for number in itertools.count():
            if self._stopping.wait(self._pause_s):
                return
            item = f"{replica}-{number}"
            try:
                code, body = replica.request("POST", "/orders", item)
            except ConnectionRefusedError:
                continue
            except NO_RESPONSE:
                code, body = 503, b""
            (self.acknowledged if code == 201 else self.unknown).append(item)
            if code not in {201, 503}:
                self.unexpected.append((code, body))

    def stop(self) -> None:
        self._stopping.set()
        for thread in self._threads:
            thread.join()
