"""Workers run an application's own code, and the store is accused only if it is faulty."""

import asyncio
import itertools
import re
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from hypothesis import settings
from hypothesis.stateful import initialize, invariant, rule

from kvstore.base.errors import LeaseNotFound
from kvstore.check import Model, Operation, Outcome, Verdict, check, read_history
from kvstore.client import AsyncClient, Client, ClientClosed, ModRevision, Put, Tls, Version, prefix
from kvstore.testing import Cluster, RecordingClient, SharedRecorder
from kvstore.testing.stateful import (
    SETTINGS,
    ConsistencyTest,
    NotConsistent,
    NotDecided,
    NothingJudged,
    Target,
    run_consistency_test,
)
from tests.support.clients.busy_workers import ACTIONS, BusyWorkers
from tests.support.clients.faulty_store import faulty_store
from tests.support.clients.wrong_stores import DEFECTS, wrong_store

pytestmark = [pytest.mark.slow]

ONE = settings(SETTINGS, max_examples=1, stateful_step_count=1, database=None)


@pytest.fixture(scope="module")
def store() -> Iterator[Cluster]:
    with Cluster(1) as cluster:
        yield cluster


@pytest.fixture(params=["cluster", "endpoints"])
def target(request: pytest.FixtureRequest, store: Cluster) -> Target:
    return store if request.param == "cluster" else store.endpoints


@pytest.fixture(autouse=True)
def kept_in_tmp_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))


class Patient(ConsistencyTest):
    timeout_s = 30.0


def doing(action: Any) -> type[ConsistencyTest]:
    """Return a test in which one worker calls `action(client, prefix)`."""

    class Doing(Patient):
        @rule()
        def act(self) -> None:
            self.begin("ann", lambda client: action(client, self.prefix)).result()

    return Doing


def kept_history(error: BaseException) -> Any:
    text = "\n".join([str(error), *getattr(error, "__notes__", ())])
    found = re.search(r"history: (.*)\ntimeline: (.*)\n", text)
    assert found is not None, text
    assert "ann" in Path(found[2]).read_text()
    return read_history(Path(found[1]).read_text().splitlines())


def test_every_request_and_recipe_holds(target: Target) -> None:
    BusyWorkers.outcomes.clear()
    run_consistency_test(BusyWorkers, target, settings=ONE)
    assert {action for action, _ in BusyWorkers.outcomes} == set(ACTIONS)


def test_the_client_of_the_recording_client_is_recorded_too(target: Target) -> None:
    def act(client: RecordingClient, key: str) -> None:
        client.client.put(key, "1")
        client.call(
            "put",
            {"key": key, "value": "2"},
            lambda: client.client.put(key, "2"),
            lambda put: {"revision": put.header.revision},
        )
        assert client.get(key) is not None

    run_consistency_test(doing(act), target, settings=ONE)


def test_a_call_that_is_refused_after_it_has_written_has_an_unknown_outcome(store: Cluster) -> None:
    def write_and_fail() -> None:
        client.put("k", "1")
        client.put("k", "2", lease=404)

    recorder = SharedRecorder()
    with RecordingClient(store.client(), recorder, "ann") as client:
        for make in (write_and_fail, lambda: client.put("k", "3", lease=404)):
            with pytest.raises(LeaseNotFound):
                client.call("update", {}, make)
    outcomes = [o.outcome for o in recorder.history().operations if o.kind == "update"]
    assert outcomes == [Outcome.UNKNOWN, Outcome.REFUSED]


def test_the_wrapped_client_is_not_recorded_but_is_closed_with_it(store: Cluster) -> None:
    recorder, plain = SharedRecorder(), store.client()
    with RecordingClient(plain, recorder, "ann") as client:
        plain.put("plain", "")
        client.namespace("inside/").within(30).put("k", "")
    assert [o.arguments["key"] for o in recorder.history().operations] == ["inside/k"]
    with pytest.raises(ClientClosed):
        plain.until_closed().get("plain")


def test_only_the_named_checks_run(store: Cluster) -> None:
    def act(client: RecordingClient, key: str) -> None:
        client.call("write", {"value": "1"}, lambda: client.client.put(key, "1"))

    test = doing(act)
    test.models = ("register",)
    run_consistency_test(test, store, settings=ONE)


# --- other clients


def test_on_endpoints_earlier_data_and_other_writers_do_no_harm(store: Cluster) -> None:
    def act(client: Client, own: str) -> None:
        for key in ("earlier", own + "k"):
            revision = client.put(key, "1", previous=True).header.revision
            other.put("unrelated", "x")
            assert client.txn([ModRevision(key) == revision], [Put(key, "2")])
            other.put(key, "3", lease=lease)
            assert not client.txn([Version(key) == 2], [Put(key, "4")])
        assert len(client.range(prefix("earl")).kvs) == 2
        with client.watch("earlier", start_revision=first) as watch:
            assert next(watch).kv.value == b"0"
        client.counter(own + "n").add(1)

    with store.client() as other:
        lease = other.grant(600).lease_id
        first = other.put("earlier", "0", lease=lease).header.revision
        other.put("earliest", "0")
        run_consistency_test(doing(act), store.endpoints, settings=ONE)


@pytest.mark.parametrize("defect", ["undoes_a_write", "applies_a_write_twice"])
def test_on_endpoints_a_faulty_store_is_not_taken_for_another_writer(
    store: Cluster, defect: str
) -> None:
    def act(client: Client, key: str) -> None:
        client.put(key, "1")
        client.get(key)

    with (
        wrong_store(store.endpoints[0], DEFECTS[defect], chance=1) as proxy,
        pytest.raises(NotDecided, match="the store changed without a worker's request"),
    ):
        run_consistency_test(doing(act), proxy.endpoint, settings=ONE)


@pytest.mark.parametrize(
    "change",
    [
        lambda other, key, lease: other.delete(key),
        lambda other, key, lease: other.put(key, "1", lease=lease),
        lambda other, key, lease: other.put(key, "?"),
        lambda other, key, lease: other.revoke(lease),
    ],
    ids=["lost", "repeated", "garbled", "expired"],
)
def test_on_endpoints_only_changes_outside_the_prefix_are_excused(
    store: Cluster, change: Any
) -> None:
    def act(client: Client, key: str) -> None:
        lease = client.grant(600).lease_id
        client.put(key, "1", lease=lease)
        other.put("unrelated", "x")
        change(other, key, lease)
        client.get(key)

    with store.client() as other:
        outside = doing(lambda client, own: act(client, "outside/" + own))
        inside = doing(act)
        outside.has_outside_writer = inside.has_outside_writer = False
        run_consistency_test(outside, store.endpoints, settings=ONE)
        with pytest.raises(NotDecided, match="the store changed without a worker's request"):
            run_consistency_test(inside, store.endpoints, settings=ONE)


def test_on_a_cluster_another_writer_is_reported_without_blaming_the_store(store: Cluster) -> None:
    def act(client: Client, key: str) -> None:
        with store.client() as other:
            other.put(key, "1")
        client.get(key)

    with pytest.raises(NotDecided, match=r"wrote through another client: use `self\.do`"):
        run_consistency_test(doing(act), store, settings=ONE)


def test_a_test_fails_if_compaction_left_no_example_to_check(store: Cluster) -> None:
    def act(client: Client, _: str) -> None:
        client.compact(client.put("outside", "1").header.revision)

    with pytest.raises(NothingJudged, match=r"no example could be checked.*compacted"):
        run_consistency_test(doing(act), store.endpoints, settings=ONE)


# --- a faulty store


@pytest.mark.parametrize(("key", "value"), [("stale", "2"), ("k", "lost")])
def test_a_planted_fault_is_found_among_recipes(
    store: Cluster, target: Target, key: str, value: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def act(client: Client, own: str) -> None:
        with client.lock(own + "lock"):
            client.put(own + key, "1")
            client.counter(own + "n").add(1)
            client.put(own + key, value)
        client.get(own + key)

    with faulty_store(store.endpoints[0]) as endpoint:
        monkeypatch.setattr(Cluster, "endpoints", [endpoint])
        with pytest.raises(NotConsistent, match="violated  strictly serializable") as raised:
            run_consistency_test(doing(act), store if target is store else endpoint, settings=ONE)
    assert check(kept_history(raised.value)).verdict is Verdict.VIOLATED


def test_a_write_that_a_retry_applied_twice_is_explained(
    store: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    def act(client: Client, key: str) -> None:
        client.txn(success=[Put(key, "unanswered")], idempotent=True)
        found = client.get(key)
        assert found is not None
        assert found.version == 2

    with faulty_store(store.endpoints[0]) as endpoint:
        monkeypatch.setattr(Cluster, "endpoints", [endpoint])
        run_consistency_test(doing(act), store, settings=ONE)


# --- the test's own assertions


class Writing(Patient):
    @initialize()
    def write(self) -> None:
        self.do("ann", lambda client: client.put(self.prefix + "k", "v"))

    @rule()
    def step(self) -> None:
        pass


class FailsInARule(Writing):
    @rule()
    def step(self) -> None:
        raise AssertionError("mine")


class FailsInAWorker(Writing):
    @rule()
    def step(self) -> None:
        async def act(_: AsyncClient) -> None:
            raise AssertionError("mine")

        self.begin_async("ann", act)


class FailsInAnInvariant(Writing):
    @invariant()
    async def holds(self) -> None:
        raise AssertionError("mine")


class FailsInTeardown(Writing):
    def teardown(self) -> None:
        super().teardown()
        assert self.do("ann", lambda client: client.get(self.prefix + "k")) is None, "mine"


@pytest.mark.parametrize(
    "test", [FailsInARule, FailsInAWorker, FailsInAnInvariant, FailsInTeardown]
)
def test_an_assertion_of_the_test_gets_the_history(store: Cluster, test: type[Writing]) -> None:
    with pytest.raises(AssertionError, match="mine") as raised:
        run_consistency_test(test, store, settings=settings(ONE, stateful_step_count=2))
    assert kept_history(raised.value).operations[0].kind == "put"


def test_an_assertion_that_fails_only_once_is_still_what_the_test_raises(store: Cluster) -> None:
    examples = itertools.count()

    class Racy(Writing):
        def teardown(self) -> None:
            assert next(examples), "mine"

    with pytest.raises(AssertionError, match="mine") as raised:
        run_consistency_test(Racy, store, settings=ONE)
    assert kept_history(raised.value).operations


def test_a_worker_that_waits_forever_is_named(store: Cluster) -> None:
    class Stuck(Writing):
        settle_timeout_s = 0.0

        def teardown(self) -> None:
            self.begin("bob", lambda client: next(client.watch("never"), None))
            self.settle()

    with pytest.raises(AssertionError, match="stuck: bob did not finish"):
        run_consistency_test(Stuck, store, settings=ONE)


# --- asyncio


def test_rules_and_teardown_may_be_async(store: Cluster) -> None:
    sums = []

    class Adding(Patient):
        @rule()
        async def add(self) -> None:
            adds = (self.do_async(name, lambda c: c.counter("n").add(1)) for name in "ab")
            assert set(await asyncio.gather(*adds)) == {1, 2}

        async def teardown(self) -> None:  # type: ignore[override]
            sums.append(await self.do_async("c", lambda client: client.counter("n").add(0)))

    run_consistency_test(Adding, store, settings=ONE)
    assert sums == [2]


def test_an_async_action_is_not_dropped_by_begin(store: Cluster) -> None:
    with pytest.raises(TypeError, match="use begin_async"):
        run_consistency_test(doing(lambda *_: asyncio.sleep(0)), store, settings=ONE)


# --- the user's model


class Tickets(Model[int]):
    def initial(self) -> int:
        return 0

    def step(self, state: int, operation: Operation) -> tuple[int, object]:
        return state + 1, state + 1


def taking_tickets(step: int) -> type[ConsistencyTest]:
    def act(client: RecordingClient, key: str) -> None:
        for _ in range(2):
            client.call("take", {}, lambda: client.counter(key).add(step), lambda ticket: ticket)

    return doing(act)


def test_a_model_checks_the_calls_of_the_application(target: Target) -> None:
    run_consistency_test(taking_tickets(1), target, settings=ONE, model=Tickets())
    with pytest.raises(NotConsistent, match=r"(?s)violated .*Tickets.*holds  strictly serial"):
        run_consistency_test(taking_tickets(2), target, settings=ONE, model=Tickets())


def test_a_model_that_got_no_operation_fails_the_test(store: Cluster) -> None:
    with pytest.raises(NothingJudged, match="Tickets checked nothing"):
        run_consistency_test(Writing, store, settings=ONE, model=Tickets())


# --- mistakes in a test


def test_a_failure_of_pytest_has_the_history(store: Cluster) -> None:
    def act(client: Client, key: str) -> None:
        client.put(key, "v")
        pytest.fail("mine")

    with pytest.raises(pytest.fail.Exception, match="mine") as raised:
        run_consistency_test(doing(act), store, settings=ONE)
    assert kept_history(raised.value).operations


def test_a_do_async_without_await_fails_the_test(store: Cluster) -> None:
    class Forgetful(Patient):
        @rule()
        def act(self) -> None:
            self.do("ann", lambda client: client.put("k", "v"))
            _ = self.do_async("ann", lambda client: client.get("k"))

    with pytest.raises(RuntimeError, match="never awaited"):
        run_consistency_test(Forgetful, store, settings=ONE)


def test_an_assertion_in_the_background_fails_the_test(store: Cluster) -> None:
    def fail() -> None:
        raise AssertionError("in the background")

    async def act(client: AsyncClient) -> None:
        asyncio.get_running_loop().call_soon(fail)
        await client.put("k", "v")

    class Background(Patient):
        @rule()
        def begin_it(self) -> None:
            self.begin_async("ann", act)

    with pytest.raises(AssertionError, match="in the background"):
        run_consistency_test(Background, store, settings=ONE)


def test_an_interrupt_does_not_wait_for_the_workers(store: Cluster) -> None:
    release, finished = threading.Event(), []

    class Interrupted(Patient):
        @rule()
        def act(self) -> None:
            self.begin("ann", lambda _: finished.append(release.wait(30)))
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        run_consistency_test(Interrupted, store, settings=ONE)
    assert not finished
    release.set()


def test_wrong_arguments_are_named(store: Cluster) -> None:
    class Misspelled(Writing):
        models = ("lock",)

    wrong: Any = Tickets
    with pytest.raises(ValueError, match="'locks'"):
        run_consistency_test(Misspelled, store)
    with pytest.raises(TypeError, match=r"pass Tickets\(\)"):
        run_consistency_test(Writing, store, model=wrong)
    with pytest.raises(TypeError, match="a Cluster or endpoints"):
        run_consistency_test(Writing, wrong)
    with pytest.raises(ValueError, match="has no TLS"):
        run_consistency_test(Writing, store, tls=Tls())
