"""A `ConsistencyTest` runs unchanged on simulated members, where it shrinks and replays."""

import contextlib
import re
import socket
import threading
import time

import hypothesis
import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import precondition, rule

from kvstore.base.errors import LeaseNotFound
from kvstore.simulation import NotSimulated, SimulatedMembers, TimeLimitExceeded, simulate
from kvstore.simulation.watchdog import STUCK_VARIABLE
from kvstore.testing import FaultUnavailable
from kvstore.testing.stateful import SETTINGS, ConsistencyTest, NotConsistent, run_consistency_test

FEW = settings(SETTINGS, max_examples=2, stateful_step_count=3, database=None, derandomize=True)
ONCE = settings(FEW, max_examples=1, stateful_step_count=1, phases=[hypothesis.Phase.generate])


class Hasty(ConsistencyTest):
    @rule(key=st.sampled_from("abc"))
    def read(self, key):
        self.begin("dan", lambda client: client.get(self.prefix + key))

    @rule()
    def lock(self):
        for worker in ("ann", "bob"):
            self.begin(worker, lambda client: client.lock("lock", lambda: self.take(client)))

    def take(self, client):
        if client.get("lock") is not None:
            return None
        return client.put("lock", client.name).header.revision


@pytest.mark.slow
def test_a_violation_shrinks_and_replays():
    def failure(test):
        with pytest.raises(NotConsistent, match="held by both") as raised:
            run_consistency_test(test, SimulatedMembers(1), settings=settings(FEW, max_examples=20))
        return str(raised.value).partition("history:")[0], raised.value

    report, error = failure(Hasty)
    notes = "\n".join(error.__notes__)
    assert re.findall(r"state\.(read|lock)", notes) == ["lock"]
    version, blob = re.search(r"@reproduce_failure\('(.+)', b'(.+)'\)", notes).groups()
    pinned = hypothesis.reproduce_failure(version, blob.encode())(type("Hasty", (Hasty,), {}))
    assert failure(pinned)[0] == report


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["pause", "kill", "partition", "cut"])
def test_the_faults_of_a_cluster_depose_its_leader(fault):
    class Failover(ConsistencyTest):
        @precondition(lambda self: self.cluster.leader_now() is not None)
        @rule()
        def fail_over(self):
            cluster, leader = self.cluster, self.cluster.leader()
            self.do("ann", lambda client: client.put("k", "before"))
            if fault == "cut":
                for other in cluster.members:
                    cluster.cut(leader, other)
            else:
                getattr(cluster, fault)(leader)
            assert cluster.is_faulty
            assert cluster.leader(other_than=leader).client().get("k").value == b"before"
            cluster.heal()
            assert not cluster.is_faulty
            assert leader.client().get("k").value == b"before"

    run_consistency_test(Failover, SimulatedMembers(3), settings=ONCE)


@pytest.mark.slow
def test_async_rules_draws_and_a_slow_disk_work():
    class Mixed(ConsistencyTest):
        @rule(data=st.data())
        async def write(self, data):
            value = data.draw(st.sampled_from("xy"))
            self.cluster.slow_disk(self.cluster.members[0], 1)
            began = time.monotonic()
            await self.do_async("ann", lambda client: client.put("k", value))
            assert time.monotonic() - began > 0.5
            self.cluster.heal()
            with pytest.raises(FaultUnavailable, match="needs real members"):
                self.cluster.fill_disk(self.cluster.members[0])

    run_consistency_test(Mixed, SimulatedMembers(1), settings=ONCE)


def in_a_thread(test):
    threading.Thread(target=lambda: 1 / 0).start()
    time.sleep(1)


def in_a_worker(test):
    test.begin("ann", lambda client: pytest.fail("wrong"))


def spin(test):
    while True:
        pass


@pytest.mark.slow
@pytest.mark.parametrize(
    ("action", "kind"),
    [
        (in_a_thread, ZeroDivisionError),
        (in_a_worker, pytest.fail.Exception),
        (lambda test: socket.socket(type=socket.SOCK_DGRAM), NotSimulated),
        (lambda test: threading.Event().wait(), TimeLimitExceeded),
        (spin, TimeLimitExceeded),
    ],
)
def test_a_failure_of_the_world_is_that_of_the_test(action, kind, monkeypatch):
    if action is spin:
        monkeypatch.setenv(STUCK_VARIABLE, "0.5")

    class Failing(ConsistencyTest):
        @rule()
        async def fail(self):
            action(self)

    threads = threading.active_count()
    with pytest.raises(kind):
        run_consistency_test(Failing, SimulatedMembers(1, time_limit=20), settings=ONCE)
    assert threading.active_count() == threads


def test_a_bad_size_is_refused():
    with pytest.raises(ValueError, match="1 to 9 members"):
        SimulatedMembers(0)


@pytest.mark.parametrize(
    ("mistake", "error", "advice"),
    [
        (lambda test: test.begin("ann", "put"), TypeError, "a function of its client, not 'put'"),
        (lambda test: test.begin("ann", read_async), TypeError, "use begin_async or do_async"),
        (lambda test: test.begin_async("ann", lambda _: 1), TypeError, "or use begin or do"),
        (lambda test: test.cluster.members[0].skew(1), FaultUnavailable, "needs real members"),
        (lambda test: test.cluster.members[0].data_dir, FaultUnavailable, "needs real members"),
    ],
)
@pytest.mark.slow
def test_a_mistake_in_a_rule_comes_with_advice(mistake, error, advice):
    class Mistaken(ConsistencyTest):
        @rule()
        def act(self):
            mistake(self)

    with pytest.raises(error, match=advice):
        run_consistency_test(Mistaken, SimulatedMembers(1), settings=ONCE)


async def read_async(client):
    return await client.get("k")


@pytest.mark.slow
def test_an_expected_error_of_an_asyncio_action_becomes_none():
    results = []

    class Refused(ConsistencyTest):
        expected_errors = (LeaseNotFound,)

        @rule()
        async def act(self):
            await self.do_async("ann", lambda client: client.put(self.prefix + "k", ""))
            results.append(await self.do_async("ann", lambda client: client.revoke(1)))

    run_consistency_test(Refused, SimulatedMembers(1), settings=ONCE)
    assert set(results) == {None}


@pytest.mark.slow
def test_a_constructor_that_raises_leaves_no_simulation_running():
    class Broken(Hasty):
        def __init__(self, *arguments):
            raise KeyError("lost")

    with pytest.raises(KeyError, match="lost"):
        run_consistency_test(Broken, SimulatedMembers(1), settings=ONCE)
    assert simulate(lambda _: None, members=1).error is None


def test_simulated_members_do_not_start_inside_another_simulation():
    with (
        contextlib.closing(SimulatedMembers(1).start(0)),
        pytest.raises(RuntimeError, match="already running"),
    ):
        SimulatedMembers(1).start(1)
