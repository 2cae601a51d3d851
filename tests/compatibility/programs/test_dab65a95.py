"""Programs that were written for release dab65a95. They may get warnings today."""

import copy
import dataclasses
import json
import pickle
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from kvstore.base.clock import SystemClock
from kvstore.check import Verdict, check
from kvstore.client import (
    EVERYTHING,
    Client,
    ClientClosed,
    LeaseNotFound,
    Put,
    RangeResult,
    Version,
    prefix,
)
from kvstore.simulation import World, simulate
from kvstore.testing import Cluster, RecordingClient, SharedRecorder, wait_until

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::RuntimeWarning")]

APP_KEY = "base64:q83vEjRWeJABI0VniavN7wEjRWeJq83v/ty6mHZUMhA="
EXPORT = """{
  "a": "base64\\u003a/wA=",
  "b": "\\u0062ase64:/wA=",
  "c": "base64:aGk="
}
"""
"""What this release exports for `EXPORTED`."""
EXPORTED = {b"a": b"\xff\x00", b"b": b"base64:/wA=", b"c": b"base64:aGk="}


@pytest.fixture(scope="module")
def store() -> Iterator[Cluster]:
    with Cluster(1) as cluster:
        yield cluster


@pytest.fixture
def client(store: Cluster) -> Iterator[Client]:
    with store.client() as opened:
        opened.delete(EVERYTHING)
        yield opened


def ctl(store: Cluster, *words: str, given: str = "") -> str:
    command = [Path(sys.executable).with_name("kvstorectl"), "--endpoints", store.endpoints[0]]
    done = subprocess.run(
        [*command, *words], input=given, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


# --- subclasses


class Counting(Client):
    puts = 0

    def put(self, key: Any, value: Any, **options: Any) -> Any:
        self.puts += 1
        return super().put(key, value, **options)


@pytest.mark.parametrize("kind", [Client, Counting])
def test_a_recording_has_recipes_and_namespaces(store: Cluster, client: Client, kind: Any) -> None:
    recorder = SharedRecorder(start_revision=client.range("k").header.revision)
    with RecordingClient(kind(store.endpoints), recorder, "ann") as recording:
        app = recording.namespace("app/").within(30)
        with app.watch("k") as watch, app.lock("lock") as lock:
            assert app.txn([lock.held], [Put("k", "1")])
            assert next(watch).kv.value == b"1"
        app.put("k", "2", ttl=60, previous=True)
        assert app.counter("count").add(2) == 2
        assert [kv.key for kv in app.range(prefix("k"))] == [b"k"]
        assert recording.client.get("app/k") is not None

    report = check(recorder.history())

    assert report.verdict is Verdict.HOLDS, report.text
    keys = [each.arguments["key"] for each in recorder.history().operations if each.kind == "put"]
    assert keys == ["app/k"]


def test_a_subclass_of_the_recording_client_runs(client: Client) -> None:
    class Shouting(RecordingClient):
        def put(self, key: Any, value: Any, **options: Any) -> Any:
            return super().put(key, value.upper(), **options)

    recorder = SharedRecorder()
    Shouting(client, recorder, "ann").put("k", "v")
    assert [each.arguments["value"] for each in recorder.history().operations] == ["V"]


# --- calls and results


def test_a_count_is_true_also_after_it_is_copied(client: Client) -> None:
    assert not client.range("k", count_only=True)
    client.put("k", "v")
    count = client.range("k", count_only=True)
    pickled = pickle.loads(pickle.dumps(count))
    assert all((count, pickled, copy.deepcopy(count), dataclasses.replace(count, more=True)))
    plain = RangeResult(count.header, (), False, 1)
    assert (plain, hash(plain), repr(plain)) == (count, hash(count), repr(count))
    assert not client.range("k", min_mod_revision=count.header.revision + 1)


def test_close_ends_what_waits_although_a_call_follows(store: Cluster, client: Client) -> None:
    def wait_for_lock() -> None:
        with mine.lock("lock"):
            pytest.fail("the lock has another holder")

    mine = store.client()
    with ThreadPoolExecutor() as pool, client.lock("lock"), mine, mine.watch("k") as watch:
        waits = [pool.submit(wait_for_lock), pool.submit(mine.queue("jobs").get)]
        events = pool.submit(list, watch)
        wait_until(lambda: len(client.range(prefix("lock/"))) == 2, what="the waiter")
        mine.close()
        try:
            mine.get("k")
        except ClientClosed:
            assert mine.endpoints
        assert events.result(30) == []
        assert [type(wait.exception(30)) for wait in waits] == [ClientClosed] * 2


def test_another_thread_sees_that_a_leases_block_has_ended(client: Client) -> None:
    with client.lease(60) as lease:
        lease.check()
    with ThreadPoolExecutor() as pool:
        assert isinstance(pool.submit(lease.check).exception(), LeaseNotFound)
    assert lease.is_lost


class CountingClient(Client):
    transactions = 0

    def txn(self, *arguments: Any, **options: Any) -> Any:
        self.transactions += 1
        return super().txn(*arguments, **options)


def test_a_subclass_counts_the_transactions_of_a_recipe(store: Cluster) -> None:
    with CountingClient(store.endpoints) as counting:
        counting.counter("counted").add(1)
        assert counting.transactions > 0
        counting.delete("counted")


def test_a_subclass_has_slots_and_a_state(store: Cluster) -> None:
    class Slotted(Client):
        __slots__ = ("reads",)

        def __init__(self, endpoints: list[str]) -> None:
            super().__init__(endpoints)
            self.reads, self._state = 0, "idle"

        def get(self, *arguments: Any, **options: Any) -> Any:
            self.reads += 1
            return super().get(*arguments, **options)

    with Slotted(store.endpoints) as slotted:
        assert slotted.counter("absent").get() == 0
        assert slotted.reads == 1


def test_a_recorded_transaction_of_a_subclass_takes_generators(store: Cluster) -> None:
    with CountingClient(store.endpoints) as counting:
        recording = RecordingClient(counting, SharedRecorder(SystemClock()), "generators")
        assert not recording.txn((Version(key) > 0 for key in "xy"), [Put("x", "")]).succeeded
        recording.txn(success=(Put(key, "") for key in "xy"))
        assert [counting.delete(key).deleted for key in "xy"] == [1, 1]


def test_a_simulated_counter_adds_once() -> None:
    async def scenario(world: World) -> None:
        await world.run(*(world.client().counter("count").add(1) for _ in range(2)))
        assert await world.client().counter("count").get() == 2

    assert simulate(scenario).error is None


# --- pipelines


def test_a_stored_export_is_imported(store: Cluster, client: Client) -> None:
    ctl(store, "import", "-", given=EXPORT)
    assert {kv.key: kv.value for kv in client.range(EVERYTHING)} == EXPORTED


def test_text_that_looks_encoded_stays_text(store: Cluster) -> None:
    settings = {"app/APP_KEY": APP_KEY, "app/greeting": "base64:aGk="}
    ctl(store, "import", "-", given=json.dumps({"app/APP_KEY": APP_KEY}))
    ctl(store, "import", "-", given=json.dumps({"app/greeting": "base64:aGk="}))
    assert json.loads(ctl(store, "export", "app/", "--format", "json")) == settings
