"""PyTorch's torchrun with our rendezvous backend; run by `scripts/torchrun.sh`."""

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from kvstore.client import Client, Tls, prefix
from kvstore.testing import KVSTORED, Cluster, etcd, wait_until
from kvstore.testing.ports import ReservedPorts
from tests.e2e.test_tls import Member
from tests.support.readme import ROOT, blocks
from tests.support.tls.files import TlsFiles

TORCH = os.environ.get("KVSTORE_TORCH")
"""The `bin` directory of an environment that has PyTorch and kvstore."""
pytestmark = [
    pytest.mark.skipif(not TORCH, reason="run by tests/interop/scripts/torchrun.sh"),
    pytest.mark.timeout(900),
]
PEER = ROOT / "tests/interop/peers/torchrun"
COMMAND, PROGRAM = (block.text for block in blocks(ROOT / "docs/guides/torchrun.md"))
ENDPOINTS = "127.0.0.1:2379,127.0.0.1:2389,127.0.0.1:2399"
TIMEOUT_S = 240


class Node:
    """A process in PyTorch's environment, and its output."""

    def __init__(self, command: list[str], log: Path, variables: dict[str, str]) -> None:
        self._log = log
        loopback = {"PET_LOCAL_ADDR": "127.0.0.1", "GLOO_SOCKET_IFNAME": "lo"}
        with log.open("w") as output:
            self.process = subprocess.Popen(
                command,
                cwd=log.parent,
                env={
                    **os.environ,
                    "PATH": f"{TORCH}:{os.environ['PATH']}",
                    **loopback,
                    **variables,
                },
                stdout=output,
                stderr=subprocess.STDOUT,
            )

    @property
    def output(self) -> str:
        return self._log.read_text()

    def wait_for(self, text: str) -> None:
        def is_done() -> bool:
            return text in self.output or self.process.poll() is not None

        wait_until(is_done, what=repr(text), timeout_s=TIMEOUT_S)
        assert text in self.output

    def succeeds(self) -> bool:
        # torchrun only logs a failure of its final barrier, which runs on our store.
        return self.process.wait(TIMEOUT_S) == 0 and "exit barrier" not in self.output


class Nodes:
    """Starts nodes in one working directory."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.all: list[Node] = []
        shutil.copy(PEER / "train.py", directory)

    def start(self, *command: str, **variables: str) -> Node:
        self.all.append(Node(list(command), self.directory / f"{len(self.all)}.log", variables))
        return self.all[-1]

    def torchrun(self, endpoints: list[str], flags: str = "", **variables: str) -> Node:
        """Run the command of the manual."""
        assert ENDPOINTS in COMMAND
        command = COMMAND.replace(ENDPOINTS, f"{','.join(endpoints)} {flags}")
        return self.start("bash", "-c", f"exec {command}", **variables)


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[Nodes]:
    started = Nodes(tmp_path)
    yield started
    for node in started.all:
        node.process.terminate()  # torchrun then stops its workers
    for node in started.all:
        node.process.wait(TIMEOUT_S)
        print(node.output)


@pytest.fixture(scope="module", params=["kvstore", "etcd"])
def cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    with Cluster(3, program=etcd() if request.param == "etcd" else KVSTORED) as started:
        yield started


@pytest.fixture
def secured(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[str, Path]]:
    """A member with mTLS, whose user `trainer` may access only `/team/`; and its certificates."""
    files = TlsFiles(tmp_path_factory.mktemp("certificates"))
    with closing(Member(tmp_path_factory.mktemp("member"), files)) as member:
        endpoint = f"127.0.0.1:{member.ports['client']}"
        certificate, key = files.pair("client")
        tls = Tls.from_files(ca=files.path("ca"), certificate=certificate, key=key)
        with Client(endpoint, tls=tls) as client:
            client.role_add("trainer")
            client.role_grant_permission("trainer", prefix("/team/"), "readwrite")
            for name in ("root", "trainer"):
                client.user_add(name, "secret")
                client.user_grant_role(name, name)
            client.auth_enable()
        yield endpoint, files.directory


def test_two_workers_finish_while_leaders_are_killed(cluster: Cluster, nodes: Nodes) -> None:
    def kill_leader_at_first_write(keys: str) -> Node:
        leader = cluster.leader()
        with cluster.client() as client, client.watch(prefix(keys)) as watch:
            node = nodes.torchrun(endpoints)
            assert watch.next_batch(TIMEOUT_S)
            leader.kill()
        cluster.leader()
        cluster.heal()
        return node

    # The nodes start out connected to the member that is killed first.
    endpoints = sorted(cluster.endpoints, key=cluster.leader().endpoint.__ne__)
    first = kill_leader_at_first_write("/torchrun/job-1/state")  # while one node waits
    second = kill_leader_at_first_write("/torchrun/job-1/store/")  # while they exchange addresses
    for node in (first, second):
        node.wait_for("training: size 2, restart 0")
    cluster.leader().kill()
    (nodes.directory / "finish").touch()
    assert first.succeeds()
    assert second.succeeds()
    for rank in range(2):
        assert f"finished: rank {rank} of 2" in first.output + second.output

    cluster.heal()
    with cluster.client() as client:
        assert all(kv.lease for kv in client.range(prefix("/torchrun/job-1/")).kvs)
    nodes.torchrun(endpoints).wait_for("has finished: choose another --rdzv-id")


def test_the_store_behaves_like_tcpstore(cluster: Cluster, nodes: Nodes) -> None:
    node = nodes.start("python", str(PEER / "compare_stores.py"), ",".join(cluster.endpoints))
    assert node.succeeds()


def test_the_store_example_of_the_manual(nodes: Nodes) -> None:
    with Cluster(1) as cluster:
        assert ENDPOINTS in PROGRAM
        program = PROGRAM.replace(ENDPOINTS, cluster.endpoints[0])
        workers = [nodes.start("python", "-c", program) for _ in range(2)]
        assert all(worker.succeeds() for worker in workers)


def test_an_unreachable_cluster_is_explained(nodes: Nodes) -> None:
    ports = ReservedPorts(1)
    node = nodes.torchrun([f"127.0.0.1:{ports.ports[0]}"], "--rdzv-conf=read_timeout=1")
    node.wait_for("RendezvousConnectionError: the cluster that holds /torchrun/job-1/ is unavail")
    ports.release()


def test_an_elastic_job_with_tls_and_a_user(secured: tuple[str, Path], nodes: Nodes) -> None:
    endpoint, files = secured
    conf = f"ca_cert={files}/ca.pem,ssl_cert={files}/client.pem,ssl_cert_key={files}/client-key.pem"
    conf += ",user=trainer,key_prefix=/team,last_call_timeout=1"
    flags = f"--nnodes=1:2 --max-restarts=3 --rdzv-conf={conf}"
    nodes.torchrun([endpoint], flags, ETCDCTL_PASSWORD="wrong").wait_for("invalid user ID or pass")

    first = nodes.torchrun([endpoint], flags, ETCDCTL_PASSWORD="secret")
    first.wait_for("training: size 1, restart 0")
    second = nodes.torchrun([endpoint], flags, ETCDCTL_PASSWORD="secret")
    for node in (first, second):
        node.wait_for("training: size 2, restart 0")

    (nodes.directory / "crash").touch()
    wait_until(
        lambda: all(node.output.count("training: size 2") > 1 for node in (first, second)),
        what="the restart",
        timeout_s=TIMEOUT_S,
    )

    second.process.terminate()
    alone = first.output.count("training: size 1")
    wait_until(
        lambda: first.output.count("training: size 1") > alone, what="one node", timeout_s=TIMEOUT_S
    )
    (nodes.directory / "finish").touch()
    assert first.succeeds()
    assert "finished: rank 0 of 1" in first.output
