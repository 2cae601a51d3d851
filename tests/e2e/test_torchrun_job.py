"""What the torchrun backend does without PyTorch; tests/interop/test_torchrun.py runs the rest."""

import contextlib
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from kvstore.base.errors import Code, LeaseNotFound
from kvstore.client import Client, prefix
from kvstore.client.errors import AttemptFailed
from kvstore.client.sync_connection import Connection
from kvstore.testing import KVSTORED, Cluster, etcd, wait_until
from kvstore.torchrun.job import Job, KeyMissing
from kvstore.wire.pb import rpc_pb2

pytestmark = pytest.mark.slow

Join = Callable[..., Job]


@pytest.fixture(scope="module", params=["kvstore", pytest.param("etcd", marks=pytest.mark.etcd)])
def cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    with Cluster(1, program=etcd() if request.param == "etcd" else KVSTORED) as started:
        yield started


@pytest.fixture(scope="module")
def client(cluster: Cluster) -> Iterator[Client]:
    with cluster.client() as connected:
        yield connected.within(60)


@pytest.fixture
def join(client: Client, request: pytest.FixtureRequest) -> Iterator[Join]:
    """Return a function that adds a node to a job of this test."""
    nodes: list[Job] = []

    def join(name: str = "job", ttl_s: int = 300) -> Job:
        nodes.append(Job(client, name, prefix=request.node.name, ttl_s=ttl_s))
        nodes[-1].join()
        return nodes[-1]

    yield join
    for node in nodes:
        node.leave()


def test_only_the_holder_of_the_current_revision_replaces_the_state(join: Join) -> None:
    one, other = join(), join()
    assert one.state() is None
    assert one.swap_state(b"stale", 5) is None
    _, first, is_set = one.swap_state(b"\xff1", 0)
    assert is_set
    assert other.swap_state(b"2", 0) == (b"\xff1", first, False)
    _, second, is_set = other.swap_state(b"2", first)
    assert is_set
    assert one.swap_state(b"3", first) == (b"2", second, False)
    assert one.state() == (b"2", second)


def test_the_operations_of_the_store(join: Join) -> None:
    job = join()
    assert (job.add("n", 5), job.add("n", -7)) == (5, -2)
    assert job.compare_set("k", "expected", "new") == b"expected"
    assert not job.has(["n", "k"])
    assert job.compare_set("k", "", "new") == b"new"
    assert job.compare_set("k", "", "newer") == b"new"
    assert job.compare_set("k", "new", "") == b""
    job.append("k", b"\x00")
    job.append("", "é")
    with pytest.raises(ValueError, match="cannot add to 'k'"):
        job.add("k", 1)
    assert job.get(["k", "", "n", "k"]) == [b"\x00", "é".encode(), b"-2", b"\x00"]
    assert (job.delete("n"), job.delete("n")) == (True, False)
    assert (job.count(), job.keys()) == (2, ["", "k"])


def test_a_list_may_have_more_keys_than_a_transaction(join: Join) -> None:
    job = join()
    keys = [str(number) for number in range(300)]
    job.set([("0", "overwritten"), *zip(keys, keys, strict=True)])
    assert job.get(keys) == [key.encode() for key in keys]


def test_a_job_sees_only_its_own_keys(join: Join) -> None:
    join("a/store").set([("k", "v")])
    assert join("a").count() == 0


def test_a_get_waits_for_keys_that_are_written_later(join: Join) -> None:
    reader, writer = join(), join()
    writer.set([("a", "1")])
    with pytest.raises(KeyMissing, match=r"no node wrote 'b' within 0\.05 s"):
        reader.get(["a", "b"], 0.05)
    with ThreadPoolExecutor() as pool:
        values = pool.submit(reader.get, ["a", "b", "c"], 60)
        writer.set([("c", "3")])
        writer.set([("b", "2")])
        assert values.result() == [b"1", b"2", b"3"]


def test_concurrent_adds_return_distinct_sums(join: Join) -> None:
    nodes = [join() for _ in range(8)]
    with ThreadPoolExecutor(len(nodes)) as pool:
        assert sorted(pool.map(lambda node: node.add("n", 1), 3 * nodes)) == list(range(1, 25))


@pytest.mark.parametrize(
    ("operation", "result", "value"),
    [
        (lambda job: job.set([("k", "7")]), None, b"70"),
        (lambda job: job.add("k", 2), 3, b"30"),
        (lambda job: job.append("k", "2"), None, b"120"),
        (lambda job: job.compare_set("k", "1", "4"), b"4", b"40"),
        (lambda job: job.delete("k"), True, b"0"),
    ],
    ids=["set", "add", "append", "compare_set", "delete"],
)
def test_a_write_whose_response_is_lost_is_applied_once(
    join: Join, monkeypatch: pytest.MonkeyPatch, operation, result: object, value: bytes
) -> None:
    job, other = join(), join()
    job.set([("k", "1")])
    send = Connection.send

    def lose_response(connection, call, *arguments, **options):
        response = send(connection, call, *arguments, **options)
        if not isinstance(call.request, rpc_pb2.TxnRequest) or "store/k" not in str(call.request):
            return response
        monkeypatch.undo()
        other.append("k", "0")  # a repeated write would overwrite this, or build on it
        raise AttemptFailed(Code.UNAVAILABLE, "etcdserver: leader changed")

    monkeypatch.setattr(Connection, "send", lose_response)
    assert operation(job) == result
    assert other.get(["k"], 0) == [value]


def test_the_keys_outlive_their_writer_and_expire_after_the_last_node(
    client: Client, join: Join, monkeypatch: pytest.MonkeyPatch
) -> None:
    writer = join()
    writer.swap_state(b"state", 0)
    writer.set([("k", "v")])
    writer.leave()
    keys = client.time_to_live(writer.lease_id, keys=True).keys
    assert sorted(keys) == [f"{writer.prefix}{key}".encode() for key in ("state", "store/k")]

    renewed = threading.Semaphore(0)
    renew = Client.keep_alive_once

    def counted(self: Client, lease_id: int) -> int:
        assert lease_id == writer.lease_id
        renewed.release()
        return min(renew(self, lease_id), 1)  # so that the next renewal is due soon

    monkeypatch.setattr(Client, "keep_alive_once", counted)
    last = join()
    assert all(renewed.acquire(timeout=60) for _ in range(3))
    last.leave()
    wait_until(
        lambda: all(thread.name != "kvstore-torchrun" for thread in threading.enumerate()),
        what="the renewals to stop",
    )

    client.revoke(writer.lease_id)  # as its expiry does
    assert (writer.state(), client.range(prefix(f"{writer.prefix}store/")).count) == (None, 0)
    with pytest.raises(LeaseNotFound):
        writer.set([("k", "v")])
    assert join().add("n", 1) == 1


def test_closing_the_client_ends_the_renewals(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    renew = Client.keep_alive_once
    monkeypatch.setattr(Client, "keep_alive_once", lambda *given: min(renew(*given), 1))
    has_left = threading.Event()
    with cluster.client() as client:
        Job(client, "closed", prefix="/", ttl_s=300).join(after_leaving=has_left.set)
    assert has_left.wait(60)


def test_a_node_warns_when_the_jobs_keys_have_expired(
    join: Join, client: Client, caplog: pytest.LogCaptureFixture
) -> None:
    node = join(ttl_s=2)
    with contextlib.suppress(LeaseNotFound):  # on a loaded machine, it has expired already
        client.revoke(node.lease_id)
    wait_until(lambda: "lease not found" in caplog.text, what="the warning")
    assert f"cannot renew the keys under {node.prefix}" in caplog.text


def test_a_job_needs_an_id(join: Join) -> None:
    with pytest.raises(ValueError, match="ID is empty"):
        join("")
