"""TLS authentication on the client port and the peer port of a real member."""

import contextlib
import socket
import ssl
import subprocess
import sys
import time
from collections.abc import Iterator
from http import HTTPStatus
from pathlib import Path

import grpc
import pytest

from kvstore.base.trust import client_context
from kvstore.client import AsyncClient, Timing, Tls, Unavailable
from kvstore.local.removal import query_membership
from kvstore.local.topology import Topology
from kvstore.wire.pb import rpc_pb2
from tests.conformance.auth_world import build, enable, token
from tests.support.clients.any_rpc import AnyRpc
from tests.support.clusters.process import KVSTORED, READY_LINE, MemberProcess, Place, Program
from tests.support.kube.process import KubeClient, api_server
from tests.support.ports import free_base_port, free_ports
from tests.support.tls.files import TlsFiles

pytestmark = pytest.mark.slow

HTTP_REQUEST = b"GET /version HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"
RANGE = "/etcdserverpb.KV/Range"
K1 = rpc_pb2.RangeRequest(key=b"k1")


class Member:
    """One member with mutual TLS on both ports."""

    def __init__(
        self, directory: Path, files: TlsFiles, *flags: str, program: Program = KVSTORED
    ) -> None:
        client, peer = free_ports(2)
        self.files = files
        self.ports = {"client": client, "peer": peer}
        place = Place(name="m", directory=directory, client_port=client, peer_port=peer)
        urls = [
            f"--listen-client-urls=https://127.0.0.1:{client}",
            f"--advertise-client-urls=https://127.0.0.1:{client}",
            f"--listen-peer-urls=https://127.0.0.1:{peer}",
            f"--initial-advertise-peer-urls=https://127.0.0.1:{peer}",
            f"--initial-cluster=m=https://127.0.0.1:{peer}",
            "--bcrypt-cost=4",
        ]
        self.process = MemberProcess(program, place, [*urls, *files.server_flags(), *flags])
        self.process.start()
        self.process.wait_for_log(READY_LINE)

    def response(self, port: str, name: str | None) -> bytes:
        """Send a request over TLS, with or without a certificate; return the response."""
        context = client_context(file=self.files.path("ca"))
        if name is not None:
            context.load_cert_chain(*self.files.pair(name))
        try:
            with (
                socket.create_connection(("127.0.0.1", self.ports[port]), timeout=10) as raw,
                context.wrap_socket(raw, server_hostname="127.0.0.1") as secured,
            ):
                secured.sendall(HTTP_REQUEST)
                return secured.recv(1000)
        except (ssl.SSLError, ConnectionError):
            return b""

    def cleartext_response(self, port: str) -> bytes:
        """Send a request in cleartext; return the response."""
        with socket.create_connection(("127.0.0.1", self.ports[port]), timeout=10) as raw:
            raw.sendall(HTTP_REQUEST)
            with contextlib.suppress(ConnectionError):
                return raw.recv(1000)
        return b""

    def rpc(self, name: str = "client") -> AnyRpc:
        """Return a gRPC client with the certificate `name`."""
        certificate, key = self.files.pair(name)
        credentials = grpc.ssl_channel_credentials(
            Path(self.files.path("ca")).read_bytes(),
            Path(key).read_bytes(),
            Path(certificate).read_bytes(),
        )
        return AnyRpc(f"127.0.0.1:{self.ports['client']}", credentials)

    def close(self) -> None:
        """Stop the process."""
        self.process.kill()


@pytest.fixture(scope="module")
def member(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Member]:
    files = TlsFiles(tmp_path_factory.mktemp("certificates"))
    member = Member(tmp_path_factory.mktemp("member"), files)
    yield member
    member.close()


BAD = ["foreign", "expired", "revoked", "wrong-name", None]


@pytest.mark.parametrize("name", BAD)
@pytest.mark.parametrize("port", ["client", "peer"])
def test_an_untrusted_client_gets_no_response_and_is_logged(
    member: Member, port: str, name: str | None
) -> None:
    rejected = f"rejected connection on {port} endpoint"
    before = member.process.log()

    assert member.response(port, name) == b""

    wait_until(
        lambda: member.process.log().count(rejected) > before.count(rejected), "no word in the log"
    )


@pytest.mark.parametrize("port", ["client", "peer"])
def test_a_cleartext_client_gets_no_response(member: Member, port: str) -> None:
    # A TLS alert may come back: seven bytes, starting with the record type 21.
    assert member.cleartext_response(port)[:1] in (b"", b"\x15")


def test_a_trusted_client_is_served_http_and_grpc_on_one_port(member: Member) -> None:
    assert member.response("client", "client").startswith(b"HTTP/1.1 200")
    assert member.response("peer", "client").startswith(b"HTTP/1.1 200")
    rpc = member.rpc()
    assert rpc.call(RANGE, K1).code == "OK"
    rpc.close()


@pytest.fixture(scope="module", params=["kvstored", "etcd"])
def store(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Member]:
    """One member with mutual TLS: kvstore or a real etcd."""
    program = KVSTORED if request.param == "kvstored" else request.getfixturevalue("reference_etcd")
    files = TlsFiles(tmp_path_factory.mktemp("certificates"))
    member = Member(tmp_path_factory.mktemp("member"), files, program=program)
    yield member
    member.close()


async def test_the_asyncio_client_speaks_mutual_tls(store: Member) -> None:
    ca, (certificate, key) = store.files.path("ca"), store.files.pair("client")
    endpoint = f"127.0.0.1:{store.ports['client']}"
    ours = Tls.from_files(ca=ca, certificate=certificate, key=key)
    async with AsyncClient(endpoint, tls=ours) as client, client.watch("k") as watch:
        await client.put("k", "v" * 100_000)
        async for event in watch:
            assert len(event.kv.value) == 100_000
            break
    anonymous = Tls.from_files(ca=ca)
    other_name = Tls.from_files(
        ca=ca, certificate=certificate, key=key, server_name="other.example"
    )
    for stranger in (anonymous, other_name):
        quick = Timing(timeout_s=1)
        async with AsyncClient(endpoint, tls=stranger, timing=quick) as client:
            with pytest.raises(Unavailable):
                await client.get("k")


def test_the_kubernetes_api_server_connects_to_its_store_over_mutual_tls(
    store: Member, tmp_path: Path
) -> None:
    certificate, key = store.files.pair("client")
    flags = [
        f"--etcd-cafile={store.files.path('ca')}",
        f"--etcd-certfile={certificate}",
        f"--etcd-keyfile={key}",
        "--insecure",
    ]
    endpoint = f"127.0.0.1:{store.ports['client']}"
    with api_server(endpoint, tmp_path / "apiserver.log", *flags) as url:
        kube = KubeClient(url)
        path = "/api/v1/namespaces/default/configmaps"
        assert kube.request("POST", path, {"metadata": {"name": "a"}}).code == HTTPStatus.CREATED
        listed = kube.request("GET", path).json["items"]
        assert [obj["metadata"]["name"] for obj in listed] == ["a"]


def wait_until(condition, message: str) -> None:
    deadline = time.monotonic() + 20
    while not condition():
        assert time.monotonic() < deadline, message
        time.sleep(0.05)


def served_serial(member: Member) -> int:
    context = client_context(file=member.files.path("ca"))
    context.load_cert_chain(*member.files.pair("client"))
    with (
        socket.create_connection(("127.0.0.1", member.ports["client"]), timeout=10) as raw,
        context.wrap_socket(raw, server_hostname="127.0.0.1") as secured,
    ):
        certificate = secured.getpeercert()
        assert certificate is not None
        return int(str(certificate["serialNumber"]), 16)


def test_certificates_and_revocations_change_without_a_restart(tmp_path: Path) -> None:
    (tmp_path / "certificates").mkdir()
    files = TlsFiles(tmp_path / "certificates")
    member = Member(tmp_path / "member", files)
    try:
        fresh = files.make("member", "member", ["localhost", "127.0.0.1"])
        wait_until(
            lambda: served_serial(member) == fresh.certificate.serial_number, "the former one"
        )

        last = files.make("last", "member", ["127.0.0.1", "client.example"])
        assert member.response("client", "last").startswith(b"HTTP/1.1 200")
        files.revoke(files.revoked, last)
        wait_until(lambda: member.response("client", "last") == b"", "still let in")
        assert member.response("client", "client").startswith(b"HTTP/1.1 200")

        Path(files.path("member")).write_text("no certificate")
        member.process.wait_for_log("keeping the previous ones")
        assert member.response("client", "client").startswith(b"HTTP/1.1 200")
    finally:
        member.close()


def test_the_common_name_of_a_certificate_is_the_user_name(tmp_path: Path) -> None:
    (tmp_path / "certificates").mkdir()
    files = TlsFiles(tmp_path / "certificates")
    member = Member(tmp_path / "member", files)
    for name in ("reader", "stranger", "root", "unknown"):
        files.make(name, name, ["127.0.0.1", "client.example"])
    calls = {name: member.rpc(name) for name in ("reader", "stranger", "root", "unknown")}
    try:
        build(calls["root"])
        enable(calls["root"])

        decisions = {name: rpc.call(RANGE, K1).code for name, rpc in calls.items()}
        assert decisions == {
            "reader": "OK",
            "stranger": "PERMISSION_DENIED",
            "root": "OK",
            "unknown": "PERMISSION_DENIED",
        }
        # A token takes precedence over the certificate.
        login = token(calls["stranger"], "reader")
        assert calls["stranger"].call(RANGE, K1, login).code == "OK"
    finally:
        for rpc in calls.values():
            rpc.close()
        member.close()


def test_a_cluster_with_tls_everywhere_takes_one_command(tmp_path: Path) -> None:
    base = str(free_base_port(3))
    directory = tmp_path / "cluster"
    kvstore = [sys.executable, "-m", "kvstore.cli.umbrella", "local"]
    where = ["--dir", str(directory)]
    environment = {"KVSTORECTL_PROFILE": str(directory / "profile.json"), "PATH": ""}
    ctl = [sys.executable, "-m", "kvstore.cli.control"]

    def ran(*command: str) -> str:
        done = subprocess.run(
            command, capture_output=True, text=True, env=environment, timeout=90, check=False
        )
        assert done.returncode == 0, done.stderr
        return done.stdout

    try:
        ready = ran(*kvstore, "up", "-n", "3", "--tls", "-d", "--base-port", base, *where)
        assert ready.splitlines()[-1].startswith("ready: https://127.0.0.1:")
        assert ran(*ctl, "put", "greeting", "hello") == "OK\n"
        assert ran(*ctl, "get", "greeting") == "greeting\nhello\n"
        assert ran(*kvstore, "ls", *where).count("healthy") == 3
        # The launcher asks the peer ports whether a member was removed, and they refuse clients.
        first, *others = Topology(
            directory=directory, base_port=int(base), size=3, is_tls=True
        ).members
        wait_until(lambda: query_membership(first, others) is not None, "no peer responds")
    finally:
        subprocess.run([*kvstore, "stop", *where], capture_output=True, check=False, timeout=60)
