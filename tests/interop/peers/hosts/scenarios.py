"""The fault scenarios of the comparison table. Member 1 is the leader at the start of each."""

import signal
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from tests.interop.peers.hosts.cluster import PEER_PORT, Cluster, Programs
from tests.interop.peers.hosts.machines import CLIENT, machines
from tests.interop.peers.hosts.outcome import (
    Expectation,
    Outcome,
    new_leader,
    no_election,
    no_failed_request,
    short_outage,
)

LEADER, FOLLOWER = 1, 3
FAULT_S = 12
RECOVERY_S = 6

Step = Callable[[Cluster], list[str] | None]
"""Acts on a cluster, and may return the problems that it found."""

FAILOVER = (short_outage, new_leader)
UNDISTURBED = (short_outage, no_election)


@dataclass(frozen=True)
class Scenario:
    """A fault, the cluster configuration, and the expectations for kvstore."""

    title: str
    fault: Step
    expected: Sequence[Expectation] = (short_outage,)
    members: int = 3
    round_trip_ms: int = 20
    prepare: Step = lambda _: None
    """Runs before the load starts."""
    flags: Sequence[str] = ()
    own_disk: int | None = None
    """The member whose data is on a disk that can be frozen."""
    interval_ms: int = 70
    """The load's interval between puts, and between reads."""
    uses_cubic: bool = False


def run_scenario(program_fields: list[str], name: str, logs: str) -> Outcome:
    """Inject a fault into a new cluster under the probe's load. Runs in `isolated`."""
    scenario = SCENARIOS[name]
    with machines(scenario.members, scenario.round_trip_ms, Path(logs)) as hosts:
        if scenario.uses_cubic:
            hosts.use_cubic()
        disks = {scenario.own_disk: hosts.make_disk() / "data"} if scenario.own_disk else {}
        cluster = Cluster(hosts, Programs(*program_fields), scenario.flags, disks)
        cluster.elect(LEADER)
        problems = scenario.prepare(cluster) or []
        term = cluster.term()
        probe = cluster.drive("probe", f"-interval={scenario.interval_ms}ms")
        probe.expect("ready")
        time.sleep(2)
        problems += scenario.fault(cluster) or []
        time.sleep(RECOVERY_S)
        seen = probe.result()
        problems += [f"{member} ended by itself" for member in cluster.ended()]
        if not cluster.ended():
            cluster.wait_until_ready()
        return Outcome.of(seen, cluster.term() - term, problems)


# --- processes


def _restart(host: int, number: signal.Signals) -> Step:
    def fault(cluster: Cluster) -> None:
        cluster.signal(host, number)
        time.sleep(FAULT_S)
        cluster.start(host)

    return fault


def _pause(host: int) -> Step:
    def fault(cluster: Cluster) -> None:
        cluster.signal(host, signal.SIGSTOP)
        time.sleep(FAULT_S)
        cluster.signal(host, signal.SIGCONT)

    return fault


def _new_address(cluster: Cluster) -> None:
    """The leader's host disappears and returns with a new address; DNS is updated later."""
    cluster.machines.renumber(LEADER)
    cluster.signal(LEADER, signal.SIGKILL)
    time.sleep(3)
    cluster.start(LEADER)
    time.sleep(3)
    cluster.machines.publish_names()


def _transfers(cluster: Cluster) -> None:
    hosts = cluster.machines.hosts
    for number in range(1, 11):
        cluster.elect(hosts[number % len(hosts)])
        time.sleep(1)


# --- links


def _heal_later(cluster: Cluster) -> None:
    time.sleep(FAULT_S)
    cluster.machines.heal()


def _both_ways(host: int, others: Sequence[int]) -> list[tuple[int, int]]:
    return [pair for other in others for pair in ((host, other), (other, host))]


def _drop(directions: Sequence[tuple[int, int]], condition: str = "") -> Step:
    """Drop the packets of these (source, target) pairs."""

    def fault(cluster: Cluster) -> None:
        for source, target in directions:
            cluster.machines.drop(source, target, condition)
        _heal_later(cluster)

    return fault


def _loss(percent: int) -> Step:
    def fault(cluster: Cluster) -> None:
        cluster.machines.lose(percent)
        _heal_later(cluster)

    return fault


def _flap(host: int, down_s: float, period_s: float) -> Step:
    def fault(cluster: Cluster) -> None:
        for _ in range(round(FAULT_S / period_s)):
            cluster.machines.cut(host, cluster.machines.others(host))
            time.sleep(down_s)
            cluster.machines.heal()
            time.sleep(period_s - down_s)

    return fault


# --- disks


def _freeze(host: int, *, device: bool, length_s: float = FAULT_S) -> Step:
    def fault(cluster: Cluster) -> list[str]:
        with cluster.machines.frozen(device=device):
            end = time.monotonic() + length_s
            time.sleep(length_s / 2)
            is_ready = host == LEADER and cluster.is_ready(host)
            time.sleep(max(0, end - time.monotonic()))
        return ["/readyz passes without a disk"] if is_ready else []

    return fault


# --- a member that has started, and cannot serve yet


def _put_values(cluster: Cluster, count: int, size: int, in_flight: int) -> list[str]:
    flags = (f"-count={count}", f"-size={size}", f"-in-flight={in_flight}")
    errors = cluster.drive("put", *flags, hosts=[LEADER]).result()["errors"]
    return [f"{len(errors)} of {count} puts of {size:,} bytes failed"] if errors else []


# These restart the member before the load starts: clients that had seen it down would be backing
# off, and avoid it for that reason.


def _restart_without_peers(cluster: Cluster) -> None:
    cluster.signal(FOLLOWER, signal.SIGKILL)
    cluster.machines.cut(FOLLOWER, cluster.machines.others(FOLLOWER))
    cluster.start(FOLLOWER)
    cluster.wait_until_listening(FOLLOWER)


def _restart_far_behind(cluster: Cluster) -> list[str]:
    cluster.signal(FOLLOWER, signal.SIGKILL)
    problems = _put_values(cluster, 500, 40_000, 8)
    time.sleep(6)  # until the leader has compacted its log
    cluster.machines.limit_receiving(FOLLOWER, 10)
    cluster.start(FOLLOWER)
    cluster.wait_until_listening(FOLLOWER)
    return problems


# --- large values


def _large_puts(count: int, in_flight: int, megabits: int, members: int = 3) -> Scenario:
    def fault(cluster: Cluster) -> list[str]:
        for host in cluster.machines.hosts:
            cluster.machines.limit_sending(host, megabits)
        return _put_values(cluster, count, 1_000_000, in_flight)

    title = f"{count} puts of 1 MB, {in_flight} in flight, {megabits} Mbit/s"
    return Scenario(title, fault, (no_election,), members=members, interval_ms=200)


def _large_puts_with_loss(cluster: Cluster) -> list[str]:
    cluster.machines.lose(1)
    # Such a link needs about 7 s for 1 MB, which is the request timeout of both stores.
    return _put_values(cluster, 6, 500_000, 1)


SCENARIOS = {
    "kill-leader": Scenario("kill -9 of the leader", _restart(LEADER, signal.SIGKILL), FAILOVER),
    "term-leader": Scenario("SIGTERM of the leader", _restart(LEADER, signal.SIGTERM), FAILOVER),
    "leader-cut-off": Scenario(
        "leader black-holed from peers", _drop(_both_ways(LEADER, [2, 3])), FAILOVER
    ),
    "leader-vanishes": Scenario(
        "leader black-holed from all", _drop(_both_ways(LEADER, [2, 3, CLIENT])), FAILOVER
    ),
    "follower-vanishes": Scenario(
        "follower black-holed from all", _drop(_both_ways(FOLLOWER, [1, 2, CLIENT])), UNDISTURBED
    ),
    "leader-deaf": Scenario("one way: leader receives nothing", _drop([(2, 1), (3, 1)]), FAILOVER),
    "leader-mute": Scenario("one way: leader cannot send", _drop([(1, 2), (1, 3)]), FAILOVER),
    "follower-deaf": Scenario(
        "one way: follower receives nothing", _drop([(1, 3), (2, 3)]), UNDISTURBED
    ),
    "leader-port-dropped": Scenario(
        "leader's peer port dropped",
        _drop([(2, 1), (3, 1)], f"tcp dport {PEER_PORT}"),
        round_trip_ms=80,
    ),
    "chain": Scenario("chain", _drop(_both_ways(LEADER, [3])), UNDISTURBED, round_trip_ms=80),
    "chain-of-5": Scenario("chain", _drop(_both_ways(LEADER, [3, 4, 5])), FAILOVER, members=5),
    "star-of-5": Scenario(
        "all reach only one follower",
        _drop(_both_ways(LEADER, [3, 4, 5]) + _both_ways(3, [4, 5]) + _both_ways(4, [5])),
        FAILOVER,
        members=5,
    ),
    "leader-cut-off-of-5": Scenario(
        "leader black-holed from peers",
        _drop(_both_ways(LEADER, [2, 3, 4, 5])),
        FAILOVER,
        members=5,
    ),
    "loss-1": Scenario("1 % loss", _loss(1), UNDISTURBED, round_trip_ms=80),
    "loss-5": Scenario("5 % loss", _loss(5), round_trip_ms=80),
    "loss-5-of-5": Scenario("5 % loss", _loss(5), members=5),
    "loss-20": Scenario("20 % loss", _loss(20), round_trip_ms=80),
    "flap-leader-short": Scenario(
        "leader's link down 0.5 s of 2", _flap(LEADER, 0.5, 2), round_trip_ms=80
    ),
    "flap-leader-long": Scenario(
        "leader's link down 3 s of 5", _flap(LEADER, 3, 5), FAILOVER, round_trip_ms=80
    ),
    "flap-follower": Scenario("follower's link down 3 s of 5", _flap(FOLLOWER, 3, 5), UNDISTURBED),
    "pause-leader": Scenario("SIGSTOP of the leader", _pause(LEADER), FAILOVER),
    "pause-follower": Scenario("SIGSTOP of a follower", _pause(FOLLOWER), UNDISTURBED),
    "new-address": Scenario("leader returns with a new address", _new_address, FAILOVER),
    "transfers": Scenario(
        "10 leadership transfers at 100 puts a second", _transfers, interval_ms=10
    ),
    "disk-follower-hangs": Scenario(
        "follower's disk hangs",
        _freeze(FOLLOWER, device=True),
        UNDISTURBED,
        round_trip_ms=0,
        own_disk=FOLLOWER,
    ),
    "disk-leader-frozen": Scenario(
        "leader's whole filesystem frozen",
        _freeze(LEADER, device=False),
        FAILOVER,
        round_trip_ms=0,
        own_disk=LEADER,
    ),
    "disk-leader-hangs": Scenario(
        "leader's disk hangs for 21 s",
        _freeze(LEADER, device=True, length_s=21),
        FAILOVER,
        round_trip_ms=0,
        own_disk=LEADER,
    ),
    "join-without-peers": Scenario(
        "follower restarts and reaches no peer",
        _heal_later,
        (*UNDISTURBED, no_failed_request),
        round_trip_ms=0,
        prepare=_restart_without_peers,
    ),
    "join-by-snapshot": Scenario(
        "follower restarts and gets a snapshot of 20 MB, 10 Mbit/s",
        _heal_later,
        (*UNDISTURBED, no_failed_request),
        round_trip_ms=0,
        prepare=_restart_far_behind,
        flags=("--snapshot-count=100", "--snapshot-catchup-entries=100"),
    ),
    "large-20-mbit": _large_puts(8, 8, 20),
    "large-50-mbit": _large_puts(24, 8, 50),
    "large-100-mbit": _large_puts(48, 16, 100),
    "large-100-mbit-of-5": _large_puts(24, 8, 100, members=5),
    "large-loss": Scenario(
        "6 puts of 500 KB, one at a time, 1 % loss, cubic",
        _large_puts_with_loss,
        (no_election,),
        round_trip_ms=80,
        interval_ms=200,
        uses_cubic=True,
    ),
}
