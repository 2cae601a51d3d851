"""Workers that use the whole client under faults accuse neither kvstore nor etcd."""

import pytest
from hypothesis import settings

from kvstore.testing import KVSTORED, Cluster, etcd
from kvstore.testing.stateful import SETTINGS, run_consistency_test
from tests.support.clients.busy_workers import ACTIONS, BusyWorkersUnderFaults

pytestmark = [pytest.mark.etcd, pytest.mark.slow, pytest.mark.timeout(900)]

SOME = settings(SETTINGS, max_examples=3, stateful_step_count=5, database=None)


@pytest.mark.usefixtures("real_etcd")
@pytest.mark.parametrize("is_shared", [False, True], ids=["cluster", "endpoints"])
@pytest.mark.parametrize("server", ["kvstore", "etcd"])
def test_a_correct_store_is_never_accused(server: str, *, is_shared: bool) -> None:
    with Cluster(3, program=etcd() if server == "etcd" else KVSTORED, flags=()) as cluster:

        class Busy(BusyWorkersUnderFaults):
            faulty = cluster

        Busy.outcomes.clear()
        run_consistency_test(Busy, cluster.endpoints if is_shared else cluster, settings=SOME)
    assert {action for action, outcome in Busy.outcomes if outcome == "ok"} == set(ACTIONS)
