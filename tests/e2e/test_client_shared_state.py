"""The blocking `transact`, counter, work queue and cache, with threads and forks on a real member.

Their properties under faults are tested with the asyncio client, in tests/property.
"""

import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from kvstore.base.limits import KIB, MIB
from kvstore.client import (
    CacheFailed,
    Client,
    ConditionFailed,
    PermissionDenied,
    Put,
    Timing,
    TooManyOperations,
    Transaction,
    WaitTimeout,
    prefix,
)
from tests.conftest import FULL
from tests.support.clusters.process import ClusterProcess, Program
from tests.support.readme import ROOT, blocks

pytestmark = pytest.mark.slow
PATIENT = Timing(timeout_s=60)
GUIDE = "\n".join(
    block.text
    for block in blocks(ROOT / "docs/guides/shared_state.md")
    if block.language == "python"
)


@pytest.fixture(scope="module")
def endpoint(candidate: Program) -> Iterator[str]:
    with ClusterProcess(candidate) as cluster:
        yield cluster.endpoints[0]


@pytest.fixture
def client(endpoint: str, request: pytest.FixtureRequest) -> Iterator[Client]:
    with Client(endpoint, timing=PATIENT) as whole:
        yield whole.namespace(f"{request.node.name}/")


def python(*arguments: str) -> str:
    done = subprocess.run(
        [sys.executable, *arguments], cwd=ROOT, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_the_examples_of_the_guide_run(endpoint: str) -> None:
    printed = python("-c", GUIDE.replace("127.0.0.1:2379", endpoint))
    for expected in (
        "balance: 70",
        "ticket 1",
        "resizing b'cat.png'",
        "now b'debug'",
        "sent b'hi'",
    ):
        assert expected in printed


def test_threads_add_exactly_once(client: Client) -> None:
    counter = client.counter("n", timeout=None)

    def add(worker: int) -> None:
        for _ in range(10):
            if worker % 2:
                counter.add()
            else:
                client.transact(
                    lambda tx: tx.put("n", str(int(tx.get("n") or 0) + 1)), timeout=None
                )

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(add, range(8)))
    assert counter.get() == 80


def test_a_transaction_is_fenced_by_a_lock(client: Client) -> None:
    with client.lock("lock", ttl=60) as lock:
        held = lock.held
        client.transact(lambda tx: tx.put("k", "held"), conditions=[held])
    with pytest.raises(ConditionFailed):
        client.transact(lambda tx: tx.put("k", "stale"), conditions=[held])


def test_a_transaction_fits_127_reads_and_writes_and_a_larger_one_is_explained(
    client: Client,
) -> None:
    def touch(tx: Transaction, count: int) -> None:
        for key in map(str, range(count)):
            tx.put(key, tx.get(key) or "new")

    client.transact(lambda tx: touch(tx, 127))
    with pytest.raises(TooManyOperations, match="128 reads and conditions, and 128 writes"):
        client.transact(lambda tx: touch(tx, 128))


def test_a_function_that_would_run_too_late_is_rejected(client: Client) -> None:
    async def forgotten(tx: Transaction) -> None:
        tx.put("k", "v")

    with pytest.raises(TypeError, match="returned a coroutine"):
        client.transact(forgotten)  # type: ignore[unused-coroutine]


def test_threads_process_each_item_once(client: Client) -> None:
    queue = client.queue("q", ttl=60)

    def consume(_: int) -> None:
        while True:
            with queue.get() as job:
                if not job.value:
                    return
                job.ack(Put(b"done/" + job.value, ""))

    with ThreadPoolExecutor(6) as pool:
        consumers = pool.map(consume, range(6))
        for value in [*map(str, range(40)), *[""] * 6]:
            queue.put(value)
        list(consumers)
    assert [kv.version for kv in client.range(prefix("done/"))] == [1] * 40
    with pytest.raises(WaitTimeout):
        queue.get(timeout=0.05)


def test_threads_see_whole_revisions_of_a_cache(client: Client) -> None:
    is_done = threading.Event()

    def read() -> None:
        while not is_done.wait(0.001):
            assert len({value for _, value in cache.items()}) <= 1

    with client.cache("c/") as cache, ThreadPoolExecutor(3) as pool:
        readers = [pool.submit(read) for _ in range(2)]
        follower = pool.submit(list, cache.changes())
        try:
            for step in range(50):
                client.txn(success=[Put(f"c/{key}", str(step)) for key in range(step + 1)])
            cache.catch_up(client.put("outside", "").header.revision, timeout=None)
            assert list(cache.values()) == [b"49"] * 50
        finally:
            is_done.set()
        for reader in readers:
            reader.result()
        cache.close()
        assert follower.result()


_FORK = """
import os, sys
from kvstore.client import CacheFailed, Client

client = Client(sys.argv[1]).namespace("fork/").within(60)
counter, queue = client.counter("n", timeout=None), client.queue("q", ttl=60)
counter.add()
queue.put("item")
with client.cache("n") as cache, queue.get() as job:
    child = os.fork()
    for _ in range(20):
        counter.add()
    if child:
        assert os.waitpid(child, 0)[1] == 0
        assert client.txn([job.held]), "the child has ended its parent's job"
        cache.catch_up(timeout=None)
        print(cache["n"].decode(), counter.add())
    else:
        try:
            cache.get("n")
        except CacheFailed as error:
            print(error, flush=True)
client.close()
"""


def test_a_forked_child_has_its_own_markers_and_leaves_its_parents_job_and_cache_alone(
    endpoint: str,
) -> None:
    assert python("-W", "ignore", "-c", _FORK, endpoint).splitlines() == [
        "the cache of 'n' belongs to the parent process: open a new one after the fork",
        "41 42",
    ]


def test_a_user_with_one_prefix_can_use_every_recipe(candidate: Program) -> None:
    with (
        ClusterProcess(candidate, flags=["--bcrypt-cost", "4"]) as cluster,
        Client(cluster.endpoints, user="root", password="r", timing=PATIENT) as root,
        Client(cluster.endpoints, user="app", password="a", timing=PATIENT) as app,
    ):
        for name in ("root", "app"):
            root.user_add(name, name[0])
            root.role_add(name)
            root.user_grant_role(name, name)
        root.role_grant_permission("app", prefix("app/"), "readwrite")
        root.auth_enable()

        with pytest.raises(PermissionDenied, match=r"'\.kvstore/markers/': grant .* markers="):
            app.counter("app/n").add()
        assert app.counter("app/n", markers="app/markers/").add() == 1
        assert app.namespace("app/").counter("n").add() == 2
        app.queue("app/q").put("item")
        with app.queue("app/q").get() as job:
            assert job.value == b"item"
        with pytest.raises(PermissionDenied):
            app.cache("other/").open()
        with app.cache("app/") as cache:
            changes = cache.changes()
            root.role_revoke_permission("app", prefix("app/"))
            with pytest.raises(CacheFailed):
                next(changes)
            with pytest.raises(CacheFailed, match="permission denied"):
                cache.get("app/n")


@pytest.mark.parametrize("value_bytes", [16, KIB] if FULL else [16])
def test_a_cache_of_100_000_keys_stays_within_twice_their_size_plus_50_mib(
    candidate: Program, value_bytes: int
) -> None:
    with ClusterProcess(candidate) as cluster:
        arguments = (cluster.endpoints[0], "100000", str(value_bytes))
        printed = python("-m", "tests.support.clients.cache_memory", *arguments)
    size, before, loaded, relisted = map(int, printed.split())
    print(f"MiB: {size / MIB=:.0f} {before / MIB=:.0f} {loaded / MIB=:.0f} {relisted / MIB=:.0f}")
    assert relisted - before <= 2 * size + 50 * MIB
