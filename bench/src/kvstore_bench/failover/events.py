"""The events that are measured."""

import time
from collections.abc import Callable
from dataclasses import dataclass

from kvstore_bench.failover.cluster import SIZE, FaultyMembers

SETTLE_S = 3.0
"""The time for clients to connect again to a member that is back."""


@dataclass(frozen=True, slots=True)
class Event:
    """A fault, and how long it lasts."""

    inject: Callable[[FaultyMembers, int], None]
    """Gets the cluster and the number of its leader."""
    seconds: float
    rounds: int = 3
    needs_proxy: bool = False
    needs_strace: bool = False


def _restart_each(cluster: FaultyMembers, _leader: int) -> None:
    for number in range(SIZE):
        cluster.process(number).stop()
        cluster.heal()
        time.sleep(SETTLE_S)


EVENTS = {
    "none": Event(lambda _cluster, _leader: None, 4.0, rounds=1),
    "kill-leader": Event(lambda cluster, leader: cluster.process(leader).kill(), 4.0, rounds=20),
    "kill-follower": Event(
        lambda cluster, leader: cluster.process((leader + 1) % SIZE).kill(), 4.0
    ),
    "rolling-restart": Event(_restart_each, 0.0),
    "cut-link": Event(
        lambda cluster, leader: cluster.cut(leader, (leader + 1) % SIZE), 11.0, needs_proxy=True
    ),
    "freeze-leader": Event(lambda cluster, leader: cluster.process(leader).pause(), 11.0),
    "slow-leader": Event(
        lambda cluster, leader: cluster.slow_down(leader, 0.3), 12.0, needs_strace=True
    ),
}
