"""Computes node liveness, and the resulting taints and conditions. Pure."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from kvstore_kube.kube_api.accessors import condition, conditions_of, created_at, has_condition
from kvstore_kube.kube_api.node_selection import is_tolerated
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, string_at
from kvstore_kube.kube_api.times import timestamp, unix_of

GRACE_S = 50.0
NEW_NODE_GRACE_S = 60.0
OUT_OF_SERVICE = "node.kubernetes.io/out-of-service"
NOT_READY = "node.kubernetes.io/not-ready"
UNREACHABLE = "node.kubernetes.io/unreachable"
UNSCHEDULABLE = "node.kubernetes.io/unschedulable"
_BY_CONDITION = {
    "MemoryPressure": ("node.kubernetes.io/memory-pressure", "True"),
    "DiskPressure": ("node.kubernetes.io/disk-pressure", "True"),
    "PIDPressure": ("node.kubernetes.io/pid-pressure", "True"),
    "NetworkUnavailable": ("node.kubernetes.io/network-unavailable", "True"),
}
_OURS = {NOT_READY, UNREACHABLE, UNSCHEDULABLE, *(key for key, _ in _BY_CONDITION.values())}
_HEARTBEAT_CONDITIONS = ("Ready", "MemoryPressure", "DiskPressure", "PIDPressure")


@dataclass(frozen=True, slots=True)
class Heartbeat:
    """A node's latest heartbeat, and when the controller observed it by its own clock."""

    sign: tuple[str, str]
    """The Lease's `renewTime` and the Ready condition's `lastHeartbeatTime`."""
    seen_at: float


def sign_of(node: JsonObject, lease: JsonObject | None) -> tuple[str, str]:
    """Return the values that change with every heartbeat."""
    ready = string_at(condition(node, "Ready"), "lastHeartbeatTime")
    return string_at(lease or {}, "spec", "renewTime"), ready


def is_silent(node: JsonObject, heartbeat: Heartbeat, *, unix: float, now: float) -> bool:
    """Whether a node's heartbeat is overdue. New nodes have a longer grace period."""
    created = created_at(node)
    has_reported = bool(condition(node, "Ready"))
    if not has_reported and unix - created < NEW_NODE_GRACE_S:
        return False
    return now - heartbeat.seen_at >= GRACE_S


def is_out_of_service(node: JsonObject) -> bool:
    """Whether the node is not ready and has the out-of-service taint."""
    keys = {string_at(taint, "key") for taint in list_at(node, "spec", "taints")}
    return OUT_OF_SERVICE in keys and not has_condition(node, "Ready")


def silent_conditions(node: JsonObject, unix: float) -> list[JsonObject]:
    """Return the conditions of a node that has stopped sending heartbeats."""
    stamp = timestamp(unix)
    conditions: list[JsonObject] = []
    for kind in _HEARTBEAT_CONDITIONS:
        old = condition(node, kind)
        if string_at(old, "status") == "Unknown":
            conditions.append(old)
            continue
        cause = ("NodeStatusUnknown", "Kubelet stopped posting node status.")
        if not old:
            cause = ("NodeStatusNeverUpdated", "Kubelet never posted node status.")
        reason, message = cause
        conditions.append(
            {
                **old,
                "type": kind,
                "status": "Unknown",
                "reason": reason,
                "message": message,
                "lastHeartbeatTime": old.get("lastHeartbeatTime", stamp),
                "lastTransitionTime": stamp,
            }
        )
    others = [
        present
        for present in conditions_of(node)
        if string_at(present, "type") not in _HEARTBEAT_CONDITIONS
    ]
    return conditions + others


def taints(node: JsonObject, *, evicts: bool, stamp: str) -> list[JsonObject]:
    """Return the taints that a node should have, preserving those set by others.

    `evicts` enables NoExecute taints. It is false when all nodes are unhealthy, because the fault
    is then more likely in the control plane.
    """
    ready = string_at(condition(node, "Ready"), "status")
    wanted: list[tuple[str, str]] = []
    if member(node, "spec", "unschedulable") is True:
        wanted.append((UNSCHEDULABLE, "NoSchedule"))
    key = {"False": NOT_READY, "Unknown": UNREACHABLE}.get(ready, "" if ready else NOT_READY)
    if key:
        wanted.append((key, "NoSchedule"))
        if evicts and ready:
            wanted.append((key, "NoExecute"))
    for kind, (pressure, bad) in _BY_CONDITION.items():
        if string_at(condition(node, kind), "status") == bad:
            wanted.append((pressure, "NoSchedule"))
    present = list_at(node, "spec", "taints")
    kept = [taint for taint in present if string_at(taint, "key") not in _OURS]
    by_key = {(string_at(taint, "key"), string_at(taint, "effect")): taint for taint in present}
    return kept + [
        by_key.get((name, effect)) or {"key": name, "effect": effect, "timeAdded": stamp}
        for name, effect in wanted
    ]


def evictable_at(pod: JsonObject, node_taints: Sequence[JsonObject]) -> float | None:
    """Return the Unix time at which NoExecute taints evict a pod; None if they never do."""
    due: list[float] = []
    for taint in node_taints:
        if string_at(taint, "effect") != "NoExecute":
            continue
        seconds = _tolerated_s(pod, taint)
        if seconds is not None:
            due.append(unix_of(string_at(taint, "timeAdded")) + seconds)
    return min(due, default=None)


def _tolerated_s(pod: JsonObject, taint: Mapping[str, object]) -> float | None:
    """Return how many seconds a pod tolerates a taint; None means forever."""
    durations_s: list[float] = []
    for toleration in list_at(pod, "spec", "tolerations"):
        if is_tolerated(taint, [toleration]):
            seconds = toleration.get("tolerationSeconds")
            if seconds is None:
                return None
            durations_s.append(max(float(seconds), 0.0))
    return min(durations_s, default=0.0)
