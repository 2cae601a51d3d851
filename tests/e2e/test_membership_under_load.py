"""A cluster grows, has its members replaced one by one, and shrinks, under write load.

KVSTORE_FULL=1 runs the full scenario: 1 → 3 → 5 members, all five replaced, and back to 1.
"""

import shutil
import time

import pytest

from tests.e2e.test_membership import add, ids, remove
from tests.support.clients.target import Target
from tests.support.clients.writing_load import WritingLoad, check_members_agree
from tests.support.clusters.process import ClusterProcess, Program

pytestmark = [pytest.mark.slow]

STEP_S = 60.0


class _Watched:
    """Waits for write progress after each step, and records how long writes stalled."""

    def __init__(self, cluster: ClusterProcess, load: WritingLoad) -> None:
        self._cluster = cluster
        self._load = load
        self.steps: list[tuple[str, float]] = []

    def record(self, what: str) -> None:
        started = time.monotonic()
        self._load.wait_for_progress(puts=20, timeout_s=STEP_S)
        self.steps.append((what, time.monotonic() - started))

    def grow(self, name: str) -> None:
        newcomer = self._cluster.newcomer(name)
        add(self._cluster, newcomer)
        self._cluster.join(newcomer)
        self.record(f"{name} joins")

    def shrink(self, name: str) -> None:
        index = next(n for n, each in enumerate(self._cluster.members) if each.name == name)
        via = (index + 1) % len(self._cluster.members)
        remove(self._cluster, ids(self._cluster)[name], via)
        gone = self._cluster.members.pop(index)
        assert gone.wait_for_exit(STEP_S) == 0
        shutil.rmtree(gone.data_dir)
        self.record(f"{name} is removed")


def test_no_acknowledged_write_is_lost_while_the_members_change(
    candidate: Program, *, full: bool
) -> None:
    largest = 5 if full else 2
    with ClusterProcess(candidate, 1) as cluster:
        # The load writes through the initial member, and later through any that remains.
        load_target = Target("candidate", cluster.endpoints)
        with WritingLoad(load_target, writers=2) as load:
            watched = _Watched(cluster, load)
            for number in range(1, largest):
                watched.grow(f"m{number}")
            for number in range(1, largest):
                if full:
                    watched.shrink(f"m{number}")
                    watched.grow(f"n{number}")
            for name in [member.name for member in cluster.members[1:]]:
                watched.shrink(name)
        last = Target("candidate", cluster.endpoints)
        check_members_agree(last, load.outcomes)
        assert not load.outcomes.unknown, load.outcomes.failures
        print("steps:", [(what, round(seconds, 2)) for what, seconds in watched.steps])
        last.close()
