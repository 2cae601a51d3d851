"""Preemption selects as few and as unimportant victims as possible."""

from typing import Any

from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.scheduler.decision import decide
from kvstore_kube.scheduler.node_info import NodeInfo, Snapshot
from kvstore_kube.scheduler.pod_info import PodInfo
from kvstore_kube.scheduler.preemption import Preemption, may_preempt, preempt
from tests.support.controllers.objects import node, pod


def preempted(
    wanted: JsonObject, placed: dict[str, list[JsonObject]], budgets: list[JsonObject] | None = None
) -> Preemption:
    nodes = [
        NodeInfo(node(name), tuple(PodInfo(placed, name) for placed in pods))
        for name, pods in placed.items()
    ]
    snapshot = Snapshot(nodes)
    info = PodInfo(wanted)
    return preempt(info, snapshot, decide(info, snapshot, None), budgets or [])


def victims(found: Preemption) -> tuple[str, set[str]]:
    assert found.chosen is not None
    return found.chosen.node_name, {victim.name for victim in found.chosen.victims}


def big(name: str, priority: int, **more: Any) -> JsonObject:
    return pod(name, cpu="4", priority=priority, **more)


def test_the_node_whose_victims_matter_least_is_chosen() -> None:
    found = preempted(big("p", 100), {"a": [big("x", 50)], "b": [big("y", 10)]})
    assert victims(found) == ("b", {"y"})


def test_only_necessary_victims_are_chosen_least_important_first() -> None:
    placed = [pod("low", cpu="2", priority=1), pod("high", cpu="2", priority=5)]
    found = preempted(pod("p", cpu="2", priority=100), {"a": placed})
    assert victims(found) == ("a", {"low"})


def test_pods_of_equal_or_higher_priority_are_not_preempted() -> None:
    found = preempted(big("p", 10), {"a": [big("x", 10)], "b": [big("y", 11)]})
    assert found.chosen is None
    assert found.why == (
        "preemption: 0/2 nodes are available: 2 No preemption victims found for incoming pod."
    )


def test_a_node_where_preemption_cannot_help_is_skipped() -> None:
    wanted = big("p", 100, nodeSelector={"disk": "ssd"})
    found = preempted(wanted, {"a": [big("x", 1)]})
    assert found.why == (
        "preemption: 0/1 nodes are available: 1 Preemption is not helpful for scheduling."
    )


def test_a_disruption_budget_is_respected_if_there_is_an_alternative() -> None:
    budget = {
        "metadata": {"namespace": "default", "name": "b"},
        "spec": {"selector": {"matchLabels": {"app": "web"}}},
        "status": {"disruptionsAllowed": 0},
    }
    placed = {
        "a": [big("x", 1, labels={"app": "web"})],
        "b": [big("y", 9, labels={"app": "db"})],
    }
    assert victims(preempted(big("p", 100), placed, [budget])) == ("b", {"y"})
    assert victims(preempted(big("p", 100), placed)) == ("a", {"x"})


def test_no_preemption_with_policy_never_or_terminating_victims() -> None:
    leaving = big("x", 1)
    leaving["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
    snapshot = Snapshot([NodeInfo(node("a"), (PodInfo(leaving, "a"),))])
    nominated = big("p", 100)
    nominated["status"] = {"nominatedNodeName": "a"}
    assert may_preempt(PodInfo(big("p", 100)), snapshot)
    assert not may_preempt(PodInfo(nominated), snapshot)
    assert not may_preempt(PodInfo(big("p", 100, preemptionPolicy="Never")), snapshot)
