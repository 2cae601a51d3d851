"""Our recipes on kvstore and on etcd 3.7: against other implementations, and under faults."""

import asyncio
import contextlib
import itertools
import os
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from click.testing import CliRunner

from kvstore.cli.umbrella import main
from kvstore.client import AsyncClient, Client, Transaction, prefix
from kvstore.testing import KVSTORED, Cluster, etcd, wait_until
from tests.interop.rivals import (
    GO_PROGRAM,
    TIMEOUT_S,
    Etcdctl,
    Go,
    Rival,
    Service,
    take_turn,
)

pytestmark = [
    pytest.mark.skipif(not GO_PROGRAM, reason="run by tests/interop/scripts/recipes.sh"),
    pytest.mark.etcd,
    pytest.mark.slow,
]

SERVERS = ("kvstore", "etcd")
RIVALS = (Go, Etcdctl, Service)
SEEDS = os.environ.get("KVSTORE_CHAOS_SEEDS", "1 2 3").split()
TURNS = 15
GRACE_S = 0.3
"""The time that a waiter gets to acquire by mistake."""

every_rival = pytest.mark.parametrize("rival_class", RIVALS, ids=lambda rival: rival.who)
every_recipe = pytest.mark.parametrize("recipe", ["lock", "read", "write", "election"])


@pytest.fixture(scope="module", params=SERVERS)
def cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    with Cluster(3, program=etcd() if request.param == "etcd" else KVSTORED, flags=()) as started:
        yield started


@pytest.fixture
def client(cluster: Cluster) -> Iterator[Client]:
    """A client of the first member; rivals use the second."""
    with cluster.members[0].client() as opened:
        yield opened


@pytest.fixture
def name(client: Client) -> Iterator[str]:
    """A new name, under which the test must leave no key."""
    name = uuid.uuid4().hex
    yield name
    assert not client.range(prefix(f"{name}/")).kvs


def rival_of(cluster: Cluster, rival_class: type[Rival], recipe: str) -> Rival:
    return rival_class(cluster.endpoints[1], "election" if recipe == "election" else "lock")


@contextlib.contextmanager
def held(client: Client, recipe: str, name: str, timeout: float = TIMEOUT_S) -> Iterator[int]:
    """Hold one of our recipes, and yield the token."""
    if recipe == "election":
        with client.election(name) as election:
            election.campaign("python", timeout=timeout)
            yield election.token
    elif recipe == "lock":
        with client.lock(name, timeout=timeout) as lock:
            yield lock.token
    else:
        both = client.read_write_lock(name, timeout=timeout)
        with both.read() if recipe == "read" else both.write() as lock:
            yield lock.token


def wait_for_contenders(client: Client, name: str, count: int) -> None:
    wait_until(
        lambda: client.range(prefix(f"{name}/")).count == count,
        timeout_s=TIMEOUT_S,
        what=f"{count} contenders",
    )


@every_rival
@every_recipe
def test_a_rival_waits_for_us(
    cluster: Cluster, client: Client, name: str, rival_class: type[Rival], recipe: str
) -> None:
    with contextlib.ExitStack() as ours:
        ours.enter_context(held(client, recipe, name))
        with rival_of(cluster, rival_class, recipe).hold(name) as theirs:
            wait_for_contenders(client, name, 2)
            assert not theirs.wait(GRACE_S)
            ours.close()
            assert theirs.wait(TIMEOUT_S)


@every_rival
@every_recipe
def test_we_wait_for_a_rival(
    cluster: Cluster, client: Client, name: str, rival_class: type[Rival], recipe: str
) -> None:
    def acquire(timeout: float) -> int:
        with held(client, recipe, name, timeout) as token:
            return token

    with ThreadPoolExecutor() as pool:
        with rival_of(cluster, rival_class, recipe).hold(name) as theirs:
            assert theirs.wait(TIMEOUT_S)
            (holder,) = client.range(prefix(f"{name}/")).kvs
            with pytest.raises(TimeoutError):
                acquire(GRACE_S)
            token = pool.submit(acquire, TIMEOUT_S)
            wait_for_contenders(client, name, 2)
            assert not token.done()
        assert token.result() > holder.create_revision


@every_rival
def test_a_rival_waits_for_the_older_reader_too(
    cluster: Cluster, client: Client, name: str, rival_class: type[Rival]
) -> None:
    with contextlib.ExitStack() as older, contextlib.ExitStack() as newer:
        older.enter_context(held(client, "read", name))
        newer.enter_context(held(client, "read", name))
        with rival_of(cluster, rival_class, "read").hold(name) as theirs:
            wait_for_contenders(client, name, 3)
            newer.close()
            assert not theirs.wait(GRACE_S)
            older.close()
            assert theirs.wait(TIMEOUT_S)


@every_recipe
def test_all_contenders_take_turns_in_the_order_of_their_tokens(
    cluster: Cluster, client: Client, name: str, recipe: str, tmp_path: Path
) -> None:
    log = tmp_path / "turns"
    log.touch()

    def blocking() -> None:
        for _ in range(TURNS):
            with held(client, recipe, name) as token:
                take_turn(log, "blocking", token)

    async def in_a_task() -> None:
        async with AsyncClient(cluster.endpoints[2]) as other:
            for _ in range(TURNS):
                if recipe == "election":
                    async with other.election(name) as election:
                        await election.campaign("asyncio")
                        take_turn(log, "asyncio", election.token)
                else:
                    async with other.lock(name) as lock:
                        take_turn(log, "asyncio", lock.token)

    with ThreadPoolExecutor(len(RIVALS) + 2) as pool:
        with held(client, "lock", name):  # so that all start together
            contenders = [pool.submit(blocking), pool.submit(asyncio.run, in_a_task())] + [
                pool.submit(rival_of(cluster, rival, recipe).contend, name, log, TURNS)
                for rival in RIVALS
            ]
            wait_for_contenders(client, name, len(contenders) + 1)
        for contender in contenders:
            contender.result()

    lines = [line.split() for line in log.read_text().splitlines()]
    entered, left = lines[::2], lines[1::2]
    assert len(entered) == TURNS * len(contenders)
    assert [line[:2] for line in entered] == [["enter", who] for _, who in left]
    assert all(int(earlier[2]) < int(later[2]) for earlier, later in itertools.pairwise(entered))


@every_rival
def test_observers_of_each_kind_see_the_leaders_of_the_other(
    cluster: Cluster, client: Client, name: str, rival_class: type[Rival]
) -> None:
    rival = rival_of(cluster, rival_class, "election")
    with (
        client.election(name) as election,
        contextlib.closing(client.election(name).observe()) as ours,
        rival.observe(name) as theirs,
    ):

        def both_see(value: str) -> None:
            assert (next(ours).value.decode(), theirs()) == (value, value)

        election.campaign("first")
        both_see("first")
        election.proclaim("second")
        both_see("second")
        with rival.hold(name) as is_elected:
            wait_for_contenders(client, name, 2)
            election.resign()
            assert is_elected.wait(TIMEOUT_S)
            both_see(rival.who)
            assert election.leader().value.decode() == rival.who
        election.campaign("last")
        both_see("last")


def test_we_observe_what_go_proclaims(cluster: Cluster, client: Client, name: str) -> None:
    with (
        Go(cluster.endpoints[1], "election").start("hold", "election", name) as go,
        contextlib.closing(client.election(name).observe()) as leaders,
    ):
        assert next(leaders).value == b"go"
        go.popen.stdin.write("proclaimed\n")
        assert next(leaders).value == b"proclaimed"
        go.popen.stdin.close()
        assert go.popen.wait(TIMEOUT_S) == 0


def test_transact_and_the_stm_of_go_lose_no_update(
    cluster: Cluster, client: Client, name: str
) -> None:
    """Go moves units from a to b, and we move them back."""
    theirs, ours, attempts = 300, 0, 0
    a, b, count = keys = [f"{name}-{key}" for key in ("a", "b", "count")]
    for key in keys:
        client.put(key, "0")

    def transfer(tx: Transaction) -> None:
        nonlocal attempts
        attempts += 1
        values = {key: int(tx.get(key)) for key in keys}
        assert values[a] + values[b] == 0
        for key, change in ((a, 1), (b, -1), (count, 1)):
            tx.put(key, str(values[key] + change))

    with ThreadPoolExecutor() as pool:
        go = pool.submit(Go(cluster.endpoints[1], "").run, "transfer", f"{name}-", str(theirs))
        while not go.done():
            client.within(TIMEOUT_S).transact(transfer)
            ours += 1
        go.result()

    assert attempts > ours, "there was no conflict, so the test proves nothing"
    assert [int(client.get(key).value) for key in keys] == [
        ours - theirs,
        theirs - ours,
        ours + theirs,
    ]


@pytest.mark.timeout(900)
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("server", SERVERS)
def test_the_recipes_survive_a_minute_of_chaos(server: str, seed: str, tmp_path: Path) -> None:
    options = ["--workload=recipes", f"--seed={seed}", f"--out={tmp_path}"]
    result = CliRunner().invoke(
        main, ["chaos", "run", *options, *(["--etcd"] if server == "etcd" else [])]
    )
    print(result.output)
    assert result.exit_code == 0
