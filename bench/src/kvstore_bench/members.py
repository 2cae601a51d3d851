"""Runs the cluster under test: local processes that are connected directly.

`kvstore.testing.Cluster` is not used, because its proxy and failpoints would add overhead.
"""

import datetime
import os
import secrets
import shutil
import ssl
import tempfile
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Self

import grpc

from kvstore.backend.prefetch import prefetch
from kvstore.base.trust import client_context
from kvstore.client import Client, Timing
from kvstore.server.tls.certificates import authority, signed
from kvstore.testing.ports import ReservedPorts
from kvstore.testing.process import START_TIMEOUT_S, ServerProcess, member_flags, reports_healthy
from kvstore.testing.program import Program
from kvstore.testing.waiting import wait_until
from kvstore.wire.pb import auth_pb2, rpc_pb2, rpc_pb2_grpc
from kvstore_bench.drivers.go_client import Access

HOSTS = ("localhost", "127.0.0.1")
USER = "bench"
"""The non-root user, and the common name of the client certificate."""
_KEY_RANGES = ((b"/", b"0"), (b"bench/", b"bench0"))
"""The prefixes of all keys that workloads use."""


def inherited_environment() -> dict[str, str]:
    """Return the environment for a server or a command-line client under test.

    It lacks settings meant for another cluster. Bytecode is cached as in an installed package, or
    each start would compile every module.
    """
    ignored = ("ETCD_", "ETCDCTL_", "KVSTORECTL_", "PYTHONDONTWRITEBYTECODE")
    return {name: value for name, value in os.environ.items() if not name.startswith(ignored)}


class Certificates:
    """A CA, one certificate for all members, and one for clients."""

    def __init__(self, directory: Path) -> None:
        now = datetime.datetime.now(datetime.UTC)
        self._directory = directory
        ca = authority("kvstore bench", now=now, days=2)
        ca.write(*self._pair("ca"))
        for name in ("member", USER):
            signed(ca, name, HOSTS, now=now, days=2).write(*self._pair(name))

    def flags(self) -> list[str]:
        """Return the flags that make a member require client and peer certificates."""
        certificate, key = self._pair("member")
        ca = self._pair("ca")[0]
        return [
            *(f"--cert-file={certificate}", f"--key-file={key}"),
            *(f"--trusted-ca-file={ca}", "--client-cert-auth"),
            *(f"--peer-cert-file={certificate}", f"--peer-key-file={key}"),
            *(f"--peer-trusted-ca-file={ca}", "--peer-client-cert-auth"),
        ]

    def client_files(self) -> tuple[Path, Path, Path]:
        """Return the CA's certificate, and the client's certificate and key."""
        return self._pair("ca")[0], *self._pair(USER)

    def client_context(self) -> ssl.SSLContext:
        """Return the TLS context for a client."""
        ca, certificate, key = self.client_files()
        context = client_context(file=ca)
        context.load_cert_chain(certificate, key)
        context.set_alpn_protocols(["h2"])
        return context

    def _pair(self, name: str) -> tuple[Path, Path]:
        return self._directory / f"{name}.pem", self._directory / f"{name}-key.pem"


class Members:
    """A context manager that starts a cluster, and removes it on exit."""

    def __init__(  # noqa: PLR0913 - keyword options
        self,
        program: Program,
        size: int = 1,
        *,
        flags: Sequence[str] = (),
        directory: Path | None = None,
        is_secured: bool = False,
        has_auth: bool = False,
    ) -> None:
        """Prepare `size` members that store their data under `directory`.

        With `is_secured`, peers use mTLS, and clients can use it on `secured_endpoints`. With
        `has_auth`, authentication is enabled and requests need a `token`.
        """
        self._directory = Path(tempfile.mkdtemp(prefix=f"bench-{program.name}-", dir=directory))
        self._program = program
        self._ports = ReservedPorts(3 * size)
        clients, self._peers, secured = (self._ports.ports[start::3] for start in range(3))
        self.endpoints = [f"127.0.0.1:{port}" for port in clients]
        self.secured_endpoints = [f"127.0.0.1:{port}" for port in secured]
        self.tls: ssl.SSLContext | None = None
        self.certificates: Certificates | None = None
        self.data_directories = [self._directory / f"m{number}" for number in range(size)]
        self._flags = list(flags)
        self._has_auth = has_auth
        self.password = secrets.token_hex()
        if is_secured:
            self.certificates = Certificates(self._directory)
            self.tls = self.certificates.client_context()
            self._flags += self.certificates.flags()
        self._processes = [
            ServerProcess(f"{program.name} m{number}", self._directory / f"m{number}.log")
            for number in range(size)
        ]

    @property
    def pids(self) -> list[int]:
        """The process ids, in the order of the endpoints."""
        return [process.pid for process in self._processes]

    def leader(self) -> int:
        """Wait until all members agree on a leader, and return its index."""
        indexes: list[int] = []

        def is_found() -> bool:
            responses = [client.status() for client in self._clients]
            ids = [response.header.member_id for response in responses]
            leaders = {response.leader for response in responses}
            indexes[:] = [ids.index(leader) for leader in leaders if leader in ids]
            return len(leaders) == len(indexes) == 1

        wait_until(is_found, timeout_s=START_TIMEOUT_S, what="a leader")
        return indexes[0]

    def access(self, *, as_user: bool = True) -> Access:
        """Return how a load generator reaches the secured endpoints."""
        assert self.certificates is not None
        ca, certificate, key = map(str, self.certificates.client_files())
        return Access(
            endpoints=[f"https://{endpoint}" for endpoint in self.secured_endpoints],
            ca=ca,
            certificate=certificate,
            key=key,
            user=USER if as_user else "",
            password=self.password,
        )

    def client(self, endpoint: str) -> Client:
        """Return an administrator's client, with a timeout long enough for a compaction."""
        user = "root" if self._has_auth else None
        return Client(endpoint, user=user, password=self.password, timing=Timing(timeout_s=600))

    def token(self, endpoint: str, user: str = USER) -> str:
        """Return a fresh auth token of a non-root user, whose permissions the server must check."""
        request = rpc_pb2.AuthenticateRequest(name=user, password=self.password)
        with grpc.insecure_channel(endpoint, [("grpc.enable_http_proxy", 0)]) as channel:
            auth = rpc_pb2_grpc.AuthStub(channel)
            return auth.Authenticate(request, timeout=START_TIMEOUT_S).token

    def switch_auth(self, *, is_enabled: bool) -> None:
        """Enable or disable authentication in a cluster that was started with it."""
        with self.client(self.endpoints[0]) as client:
            if is_enabled:
                client.auth_enable()
            else:
                client.auth_disable()

    def exit_logs(self) -> list[str]:
        """Return the end of the log of each member that has exited."""
        exited = [process for process in self._processes if not process.is_running]
        return [process.end_of_log(f"exited with {process.exit_code}") for process in exited]

    def restart(self, number: int) -> None:
        """Kill a member and start it again, without waiting until it is ready."""
        self._processes[number].kill()
        self._start(number)

    def fetch_data(self) -> None:
        """Load the data files into the page cache.

        Some kernels reclaim memory that has been idle for a minute, so a cluster would otherwise
        start with a cold cache after the other one was measured.
        """
        for pattern in ("**/data.mdb", "**/snap/db"):
            for file in self._directory.glob(pattern):
                with file.open("rb") as data:
                    prefetch(data.fileno(), os.fstat(data.fileno()).st_size)

    def __enter__(self) -> Self:
        try:
            for number in range(len(self.endpoints)):
                self._start(number)
            for process, endpoint in zip(self._processes, self.endpoints, strict=True):
                process.wait_for(partial(reports_healthy, endpoint), "healthy", START_TIMEOUT_S)
            if self._has_auth:
                self._enable_auth()
            self._clients = [self.client(endpoint) for endpoint in self.endpoints]
        except BaseException:
            self._end()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for client in self._clients:
            client.close()
        self._end()

    def _enable_auth(self) -> None:
        timeout = START_TIMEOUT_S
        with grpc.insecure_channel(self.endpoints[0], [("grpc.enable_http_proxy", 0)]) as channel:
            auth = rpc_pb2_grpc.AuthStub(channel)
            for name in ("root", USER):
                user = rpc_pb2.AuthUserAddRequest(name=name, password=self.password)
                auth.UserAdd(user, timeout)
                auth.RoleAdd(rpc_pb2.AuthRoleAddRequest(name=name), timeout)
                auth.UserGrantRole(rpc_pb2.AuthUserGrantRoleRequest(user=name, role=name), timeout)
            for key, end in _KEY_RANGES:
                access = auth_pb2.Permission.READWRITE
                permission = auth_pb2.Permission(permType=access, key=key, range_end=end)
                grant = rpc_pb2.AuthRoleGrantPermissionRequest(name=USER, perm=permission)
                auth.RoleGrantPermission(grant, timeout)
            auth.AuthEnable(rpc_pb2.AuthEnableRequest(), timeout)

    def _end(self) -> None:
        for process in self._processes:
            process.kill()
        self._ports.release()
        shutil.rmtree(self._directory, ignore_errors=True)

    def _start(self, number: int) -> None:
        client, peers = f"http://{self.endpoints[number]}", self._peer_urls(self._dialed_ports())
        listening = self._peer_urls(self._peers)[number]
        if self.tls is not None:
            client += f",https://{self.secured_endpoints[number]}"
        data_dir = self.data_directories[number]
        command = [
            *self._program.command,
            *member_flags(f"m{number}", data_dir, client_urls=client, peer_url=listening),
            f"--initial-advertise-peer-urls={peers[number]}",
            f"--initial-cluster={','.join(f'm{at}={url}' for at, url in enumerate(peers))}",
            f"--initial-cluster-token={self._directory.name}",
            *self._flags,
        ]
        self._processes[number].launch(command, self._environment(number))

    def _environment(self, number: int) -> dict[str, str]:
        del number
        return {**inherited_environment(), **self._program.environment}

    def _dialed_ports(self) -> Sequence[int]:
        return self._peers

    def _peer_urls(self, ports: Sequence[int]) -> list[str]:
        scheme = "http" if self.tls is None else "https"
        return [f"{scheme}://127.0.0.1:{port}" for port in ports]
