"""One round of etcd's robustness traffic on a new cluster, with faults drawn from a seed."""

import random
import signal
import time
from pathlib import Path
from typing import Any, NamedTuple

from tests.interop.peers.hosts.cluster import Cluster, Programs
from tests.interop.peers.hosts.machines import machines

FAULTS = ("kill", "kill-all", "term", "pause", "cut", "deaf", "mute", "chain", "transfer")
_MORE_OFTEN = ("kill", "pause", "cut")
_FAULT_LENGTHS_S = (0.3, 1.2, 2.5, 2.5, 4, 6)
"""Fault durations, from far below the election timeout to far above it."""
_LEADER_SHARE = 0.65
_SHORT_LOG = ("--snapshot-count=50", "--snapshot-catchup-entries=10")
"""With these flags, a member that was down needs a snapshot."""


class Round(NamedTuple):
    """The plan of a round."""

    seed: int
    traffic: str
    members: int
    seconds: float
    faults: list[str]
    with_controls: bool


def run_round(program_fields: list[str], plan_fields: list[Any], logs: str) -> dict[str, Any]:
    """Return the driver's result and the injected faults. Runs in `isolated`."""
    programs, plan = Programs(*program_fields), Round(*plan_fields)
    chance = random.Random(plan.seed)
    choices = [*plan.faults, *(kind for kind in _MORE_OFTEN if kind in plan.faults)]
    with machines(plan.members, 0, Path(logs)) as hosts:
        cluster = Cluster(hosts, programs, _SHORT_LOG if plan.seed % 2 else ())
        cluster.wait_until_ready()
        driver = cluster.drive(
            "check",
            f"-traffic={plan.traffic}",
            f"-data-dirs={','.join(map(str, cluster.data_dirs.values()))}",
            f"-etcd={bool(programs.etcd)}",
            f"-compact-every={chance.choice(['200ms', '200ms', '2s'])}",
            f"-defragment-every={chance.choice(['0', '1s'])}",
            f"-controls={plan.with_controls}",
            f"-history={logs}/history.json",
        )
        driver.expect("ready")
        faults, end = [], time.monotonic() + plan.seconds
        while time.monotonic() < end:
            time.sleep(chance.uniform(1.5, 3.5))
            faults.append(chance.choice(choices))
            _inject(faults[-1], cluster, chance)
        cluster.wait_until_ready()
        time.sleep(2)  # the history ends with requests to a healthy cluster
        driver.stop()
        driver.expect("collected")
        ended = cluster.ended()
        cluster.kill_all()  # the validation needs the CPUs
        return {"faults": faults, "ended": ended, **driver.result()}


def _inject(kind: str, cluster: Cluster, chance: random.Random) -> None:
    """Inject one fault, and revert it."""
    hosts = cluster.machines
    anyone = chance.choice(hosts.hosts)
    victim = (cluster.leader() or anyone) if chance.random() < _LEADER_SHARE else anyone
    others = hosts.others(victim)
    length_s = chance.choice(_FAULT_LENGTHS_S)
    match kind:
        case "kill" | "term":
            cluster.signal(victim, signal.SIGKILL if kind == "kill" else signal.SIGTERM)
            time.sleep(length_s)
            cluster.start(victim)
        case "kill-all":
            for host in hosts.hosts:
                cluster.signal(host, signal.SIGKILL)
            for host in hosts.hosts:
                cluster.start(host)
        case "pause":
            cluster.signal(victim, signal.SIGSTOP)
            time.sleep(length_s)
            cluster.signal(victim, signal.SIGCONT)
        case "transfer":
            cluster.transfer_leadership(chance.choice(others))
        case _:
            for source, target in _directions(kind, victim, others):
                hosts.drop(source, target)
            time.sleep(length_s)
            hosts.heal()


def _directions(kind: str, victim: int, others: list[int]) -> list[tuple[int, int]]:
    """Return the (source, target) pairs whose packets a network fault drops."""
    inward, outward = [(other, victim) for other in others], [(victim, other) for other in others]
    return {
        "cut": inward + outward,
        "deaf": inward,
        "mute": outward,
        "chain": [inward[0], outward[0]],
    }[kind]
