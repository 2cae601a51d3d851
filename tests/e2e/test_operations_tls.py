"""The deployment of the operations guide refuses what it must, and its TLS procedures work."""

import json
import re
import shutil
import socket
import ssl
import subprocess
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import grpc
import pytest
import wsproto
from wsproto.events import Request, TextMessage

from kvstore.base.trust import client_context
from kvstore.cli.doctor_peers import accepts
from kvstore.client import Client, OutcomeUnknown, Tls, prefix
from kvstore.wire.pb import rpc_pb2
from tests.support.clusters.guide_machines import BIN, Machines, sections
from tests.support.clusters.process import wait_until
from tests.support.tls.files import released_directory

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not (BIN / "kvstorectl").exists(), reason="the project is not installed"),
]

TIMEOUT_S = 30
WATCH = json.dumps({"create_request": {"key": "aw=="}})
"""A watch of the key `k`, for the JSON gateway."""


def example(section: str, text: str) -> str:
    """Return the last example in a section of the guide that contains `text`."""
    return [block.text for block in sections()[section] if text in block.text][-1]


UNIT = example("Deploying three members", "ExecStart=")


class Deployment(Machines):
    """The guide's machines, with its certificates."""

    @property
    def tls(self) -> Path:
        return Path(self.text("/etc/kvstore/tls"))

    def follow(self, section: str, text: str) -> str:
        """Run the example that contains `text`, with the guide's variables."""
        variables = example("Deploying three members", "export ")
        return self.run(self.text(variables + example(section, text)))

    def url(self, machine: int, port: int = 2379) -> str:
        return self.text(f"https://db{machine}.lan:{port}")

    def log(self, machine: int) -> str:
        return (self.directory / f"db{machine}.log").read_text()

    def context(self, name: str) -> ssl.SSLContext:
        context = client_context(file=self.tls / "ca.pem")
        context.load_cert_chain(self.tls / f"{name}.pem", self.tls / f"{name}-key.pem")
        return context

    def client(self, name: str, *machines: int) -> Client:
        certificate, key = self.tls / f"{name}.pem", self.tls / f"{name}-key.pem"
        tls = Tls.from_files(ca=self.tls / "ca.pem", certificate=certificate, key=key)
        return Client([self.url(machine) for machine in machines or (1, 2, 3)], tls=tls)

    def accepting(self, name: str, port: int) -> list[int]:
        """Return the machines whose port accepts the certificate `name`."""
        context = self.context(name)
        return [machine for machine in (1, 2, 3) if accepts(self.url(machine, port), context)]

    def peer_findings(self) -> list[str]:
        """Return doctor's grades for the peer ports."""
        variables = self.text(example("Deploying three members", "export "))
        # The exit status also depends on this machine's disk and clock.
        found = json.loads(self.run(f"{variables}kvstore doctor --json || test $? = 1"))
        return [finding["grade"] for finding in found if finding["check"] == "peers"]

    def restart(self, running: "list[subprocess.Popen[bytes]]", machine: int, unit: str) -> None:
        running[machine - 1].terminate()
        assert running[machine - 1].wait(TIMEOUT_S) == 0
        running[machine - 1] = self.service(unit, machine)
        self.wait_until_ready()


@pytest.fixture(scope="module")
def deployed(
    tmp_path_factory: pytest.TempPathFactory,
) -> "Iterator[tuple[Deployment, list[subprocess.Popen[bytes]]]]":
    machines = Deployment(tmp_path_factory.mktemp("machines"))
    machines.follow("Deploying three members", "tls init")
    with machines.services(UNIT) as running:
        yield machines, running


@pytest.fixture
def machines(deployed: tuple[Deployment, object]) -> Deployment:
    return deployed[0]


def test_the_peer_ports_accept_members_and_refuse_clients(machines: Deployment) -> None:
    assert machines.accepting("member", 2380) == machines.accepting("client", 2379) == [1, 2, 3]
    assert machines.accepting("client", 2380) == []


def grpc_watch(machines: Deployment, name: str, stack: ExitStack) -> Iterator[object]:
    files = [machines.tls / f"{file}.pem" for file in ("ca", f"{name}-key", name)]
    credentials = grpc.ssl_channel_credentials(*(file.read_bytes() for file in files))
    target = machines.url(1).removeprefix("https://")
    channel = stack.enter_context(grpc.secure_channel(target, credentials))
    request = rpc_pb2.WatchRequest(create_request=rpc_pb2.WatchCreateRequest(key=b"k"))
    watch = channel.stream_stream("/etcdserverpb.Watch/Watch")
    responses = watch(iter([request.SerializeToString()]), timeout=TIMEOUT_S)
    assert rpc_pb2.WatchResponse.FromString(next(responses)).created
    return responses


def http_watch(
    machines: Deployment, name: str, stack: ExitStack, *, is_websocket: bool
) -> ssl.SSLSocket:
    address = ("localhost", int(machines.url(1).rpartition(":")[2]))
    raw = stack.enter_context(socket.create_connection(address, timeout=TIMEOUT_S))
    secured = machines.context(name).wrap_socket(raw, server_hostname="localhost")
    stack.enter_context(secured)
    if is_websocket:
        protocol = wsproto.WSConnection(wsproto.ConnectionType.CLIENT)
        secured.sendall(protocol.send(Request(host="localhost", target="/v3/watch")))
        protocol.receive_data(secured.recv(4096))
        list(protocol.events())
        secured.sendall(protocol.send(TextMessage(WATCH)))
    else:
        head = f"POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(WATCH)}\r\n\r\n"
        secured.sendall((head + WATCH).encode())
    assert receives(secured, b'"created"')
    return secured


def receives(connection: ssl.SSLSocket, text: bytes) -> bool:
    """Whether `text` arrives before the connection is closed."""
    received = b""
    with suppress(ConnectionError, ssl.SSLError):
        while text not in received and (data := connection.recv(4096)):
            received += data
    return text in received


def test_a_revocation_ends_the_open_streams_of_all_certificates_of_that_name(
    machines: Deployment,
) -> None:
    machines.follow("Certificates", "tls client app")
    with ExitStack() as stack:
        by_grpc = grpc_watch(machines, "app", stack)
        by_http = [http_watch(machines, "app", stack, is_websocket=False)]
        machines.follow("Certificates", "tls client app")
        by_http.append(http_watch(machines, "app", stack, is_websocket=True))
        bystander = http_watch(machines, "client", stack, is_websocket=True)

        machines.follow("Certificates", "tls revoke app")

        wait_until(lambda: not machines.accepting("app", 2379), TIMEOUT_S, "app is accepted")
        stack.enter_context(machines.client("client")).put("k", "secret")
        assert receives(bystander, b'"events"')
        assert [receives(stream, b'"events"') for stream in by_http] == [False, False]
        with pytest.raises(grpc.RpcError, match="UNAVAILABLE"):
            next(by_grpc)


def test_revoking_an_earlier_member_certificate_cuts_off_only_its_holder(
    deployed: "tuple[Deployment, list[subprocess.Popen[bytes]]]",
) -> None:
    machines, running = deployed
    stale = shutil.copytree(machines.tls, machines.text("/etc/kvstore/stale"))
    machines.restart(running, 3, UNIT.replace("/etc/kvstore/tls", "/etc/kvstore/stale"))

    def after_reload(section: str, command: str) -> None:
        # Each member logs once for the client port, and once for the peer port.
        counts = {number: machines.log(number).count("reloaded cert") + 2 for number in (1, 2)}
        machines.follow(section, command)
        wait_until(
            lambda: all(machines.log(n).count("reloaded cert") >= counts[n] for n in counts),
            TIMEOUT_S,
            "the members do not reload",
        )

    after_reload("Certificates", "tls init")
    after_reload("Certificates", "tls revoke member")

    with machines.client("client", 1, 2) as majority, machines.client("client", 3) as holder:
        wait_until(lambda: not holder.status().leader, TIMEOUT_S, "its links are still open")
        majority.put("after", "the revocation")
        assert holder.get("after", serializable=True) is None
        shutil.copytree(machines.tls, stale, dirs_exist_ok=True)
        wait_until(
            lambda: holder.get("after", serializable=True) is not None, TIMEOUT_S, "not back"
        )


@contextmanager
def writing(client: Client) -> Iterator[None]:
    """Write continuously; every write must succeed, at worst when repeated, and must be kept."""
    stopping = threading.Event()

    def write() -> int:
        count = 0
        while not stopping.wait(0.02):
            try:
                client.put(f"written/{count}", "")
            except OutcomeUnknown:  # it was in flight to a member that stopped
                client.put(f"written/{count}", "")
            count += 1
        return count

    with ThreadPoolExecutor(1) as pool:
        written = pool.submit(write)
        try:
            yield
        finally:
            stopping.set()
    assert 0 < written.result() == client.range(prefix("written/")).count


def test_a_cluster_without_the_flags_is_found_and_secured_without_downtime(tmp_path: Path) -> None:
    machines = Deployment(tmp_path)
    released_directory(machines.tls, "app")
    added = [line.strip() for line in example("Certificates", "-crl-file").strip().splitlines()]
    old_unit, removed = re.subn("|".join(rf" \\\n  {re.escape(line)}" for line in added), "", UNIT)
    assert removed == len(added)

    with machines.services(old_unit) as running, machines.client("app") as app:
        assert machines.peer_findings() == ["bad"] * 3
        with writing(app):
            machines.follow("Certificates", "tls init")
            offline = (machines.tls / "ca-key.pem").rename(tmp_path / "offline")
            for machine in (1, 2, 3):
                machines.restart(running, machine, UNIT)
        assert machines.peer_findings() == ["ok"] * 3

        offline.rename(machines.tls / "ca-key.pem")
        machines.follow("Certificates", "tls revoke app")
        wait_until(lambda: not machines.accepting("app", 2379), TIMEOUT_S, "app is accepted")
