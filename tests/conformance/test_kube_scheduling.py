"""Compares our scheduler with a real kube-scheduler on hundreds of cluster states.

Its decisions were recorded; `tests/interop/scripts/kube_scheduling.sh` verifies the recording.
"""

import gzip
import json
from pathlib import Path
from typing import Any

import pytest

from kvstore_kube.kube_api.selectors import equality_selector
from kvstore_kube.scheduler.decision import decide
from kvstore_kube.scheduler.node_info import NodeInfo, Snapshot
from kvstore_kube.scheduler.pod_info import PodInfo
from kvstore_kube.scheduler.preemption import preempt
from tests.support.controllers.scheduling_states import NAMESPACES, SERVICE, State, drawn_state

RECORDING = Path(__file__).parent / "recorded" / "kube_scheduling_1_33.json.gz"
COUNT = 500


@pytest.mark.slow
def test_pods_get_the_nodes_that_a_real_scheduler_would_give_them() -> None:
    """Every plugin's score matches, and so do the reasons when no node fits."""
    recorded = json.loads(gzip.decompress(RECORDING.read_bytes()))
    assert len(recorded) == COUNT
    for seed, expected in enumerate(recorded):
        state = drawn_state(seed)
        assert expected["state"] == state.digest, "the states have changed: record anew"
        assert {"state": state.digest, **decided(state)} == expected, f"seed {seed}"


def decided(state: State) -> dict[str, Any]:
    """Return our decision in the form of the recording."""
    pod = PodInfo(state.pod)
    nodes = [
        NodeInfo(node, tuple(PodInfo(pod) for pod in state.placed if _is_on(pod, node)))
        for node in state.nodes
    ]
    snapshot = Snapshot(nodes, NAMESPACES)
    is_served = pod.namespace == "default" and SERVICE.items() <= pod.labels.items()
    decision = decide(pod, snapshot, equality_selector(SERVICE) if is_served else None)
    if not decision.scores:
        found = preempt(pod, snapshot, decision, [])
        if found.chosen is None:
            return {"message": f"{decision.why()} {found.why}"}
        return {"message": decision.why(), "nominated": found.chosen.node_name}
    if len(decision.scores) == 1:
        return {"node": decision.best[0]}
    return {
        "scores": {
            name: {rule: part[name] for rule, part in decision.parts.items()}
            for name in decision.scores
        }
    }


def _is_on(pod: dict[str, Any], node: dict[str, Any]) -> bool:
    return bool(pod["spec"]["nodeName"] == node["metadata"]["name"])
