"""A kvstore or etcd cluster with one member per host, and the Go driver as its client."""

import http.client
import json
import os
import signal
import socket
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple

from kvstore.testing import KVSTORED, wait_until
from tests.interop.peers.hosts.machines import CLIENT, Machines

CLIENT_PORT, PEER_PORT = 2379, 2380
_TIMEOUT_S = 60


class Programs(NamedTuple):
    """The binaries of a run."""

    driver: str
    etcd: str
    """The etcd binary that the members run; empty for kvstore."""
    build: str
    """The directory from which our members import `kvstore`."""

    def server(self) -> list[str]:
        """Return a member's command line, without the flags."""
        return [self.etcd] if self.etcd else [*KVSTORED.command, "--peer-insecure-bind"]

    def environment(self) -> dict[str, str]:
        """Return the environment for all processes, without the user's proxies and settings."""
        return {"PATH": os.environ["PATH"], "PYTHONPATH": self.build}


class Driver:
    """A running command of the Go driver."""

    def __init__(self, process: subprocess.Popen[str], log: Path) -> None:
        assert process.stdin is not None
        assert process.stdout is not None
        self._input, self._output, self._log = process.stdin, process.stdout, log

    def expect(self, word: str) -> None:
        """Wait until the driver prints this line."""
        if (line := self._line()) != word:
            raise RuntimeError(f"the driver printed {line!r}, not {word!r}")

    def stop(self) -> None:
        """Make the driver stop sending requests."""
        self._input.close()

    def result(self) -> dict[str, Any]:
        """Stop the driver, and wait for its result."""
        self.stop()
        return json.loads(self._line())

    def _line(self) -> str:
        if line := self._output.readline():
            return line.rstrip()
        raise RuntimeError(f"the driver failed: {self._log.read_text()[-1000:]}")


class Cluster:
    """Starts its members immediately. `data_dirs` overrides the data directories of some hosts."""

    def __init__(
        self,
        machines: Machines,
        programs: Programs,
        flags: Sequence[str] = (),
        data_dirs: dict[int, Path] | None = None,
    ) -> None:
        self.machines = machines
        self.data_dirs = {host: machines.directory / f"m{host}" for host in machines.hosts}
        self.data_dirs |= data_dirs or {}
        self._programs = programs
        self._flags = flags
        self._members: dict[int, subprocess.Popen[str]] = {}
        for host in machines.hosts:
            self.start(host)

    def start(self, host: int) -> None:
        """Start a member, after its previous process has exited."""
        if host in self._members:
            self._members[host].wait(_TIMEOUT_S)
        hosts = self.machines.hosts
        peers = {peer: f"http://{self.machines.name(peer)}:{PEER_PORT}" for peer in hosts}
        command = [
            *self._programs.server(),
            f"--name=m{host}",
            f"--data-dir={self.data_dirs[host]}",
            f"--listen-client-urls={self._url(host)}",
            f"--advertise-client-urls={self._url(host)}",
            f"--listen-peer-urls=http://0.0.0.0:{PEER_PORT}",
            f"--initial-advertise-peer-urls={peers[host]}",
            f"--initial-cluster={','.join(f'm{peer}={url}' for peer, url in peers.items())}",
            *self._flags,
        ]
        environment = self._programs.environment()
        self._members[host] = self.machines.spawn(host, command, f"m{host}", env=environment)

    def signal(self, host: int, number: signal.Signals) -> None:
        """Send a member a signal.

        Raises:
            RuntimeError: the member has exited unexpectedly, which a restart would hide.
        """
        if (status := self._members[host].poll()) is not None:
            raise RuntimeError(f"m{host} has ended with status {status}")
        self._members[host].send_signal(number)

    def ended(self) -> list[str]:
        """Return the names of the members that are not running."""
        return [f"m{host}" for host, member in self._members.items() if member.poll() is not None]

    def kill_all(self) -> None:
        """Kill the members that are still running."""
        for member in self._members.values():
            member.kill()

    # --- clients

    def drive(self, command: str, *flags: str, hosts: Sequence[int] = ()) -> Driver:
        """Start a command of the driver, with the endpoints of `hosts` or of all."""
        endpoints = ",".join(map(self._url, hosts or self.machines.hosts))
        process = self.machines.spawn(
            CLIENT,
            [self._programs.driver, command, f"-endpoints={endpoints}", *flags],
            command,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env=self._programs.environment(),
        )
        return Driver(process, self.machines.logs / f"{command}.log")

    def is_ready(self, host: int) -> bool:
        """Whether a member passes `/readyz` within two seconds."""
        return self._request(host, "/readyz") is not None

    def wait_until_listening(self, host: int) -> None:
        """Wait until a member's client port accepts connections, whether it serves or not."""

        def is_listening() -> bool:
            with socket.socket() as probe:
                return not probe.connect_ex((self.machines.client_address(host), CLIENT_PORT))

        wait_until(is_listening, timeout_s=_TIMEOUT_S, what=f"m{host} to listen")

    def wait_until_ready(self) -> None:
        """Wait until every member passes `/readyz`."""
        wait_until(
            lambda: all(map(self.is_ready, self.machines.hosts)),
            timeout_s=_TIMEOUT_S,
            what="all members to be ready",
        )

    def term(self) -> int:
        """Return the highest term that a member reports."""
        return max(int(self._status(host).get("raftTerm", 0)) for host in self.machines.hosts)

    def leader(self) -> int | None:
        """Return a member that reports itself as the leader."""
        for host in self.machines.hosts:
            status = self._status(host)
            if "leader" in status and status["leader"] == status["header"]["member_id"]:
                return host
        return None

    def transfer_leadership(self, target: int) -> bool:
        """Request one leadership transfer; return whether `target` is the leader."""
        leader, status = self.leader(), self._status(target)
        if leader is not None and leader != target and status:
            body = {"targetID": status["header"]["member_id"]}
            self._request(leader, "/v3/maintenance/transfer-leadership", body)
        return self.leader() == target

    def elect(self, host: int) -> None:
        """Wait until all members are ready and this one is the leader."""
        self.wait_until_ready()
        wait_until(
            lambda: self.transfer_leadership(host), timeout_s=_TIMEOUT_S, what=f"m{host} to lead"
        )
        self.wait_until_ready()

    def _url(self, host: int) -> str:
        return f"http://{self.machines.client_address(host)}:{CLIENT_PORT}"

    def _status(self, host: int) -> dict[str, Any]:
        return json.loads(self._request(host, "/v3/maintenance/status", {}) or "{}")

    def _request(self, host: int, path: str, body: object = None) -> bytes | None:
        """Return the body of a successful response, or None: members are often down here."""
        address = self.machines.client_address(host)
        connection = http.client.HTTPConnection(address, CLIENT_PORT, timeout=2)
        try:
            if body is None:
                connection.request("GET", path)
            else:
                connection.request("POST", path, json.dumps(body))
            response = connection.getresponse()
            return response.read() if response.status == http.HTTPStatus.OK else None
        except (OSError, http.client.HTTPException):
            return None
        finally:
            connection.close()
