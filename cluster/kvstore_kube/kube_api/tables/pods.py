"""The table printer for pods, whose Status column derives from their containers."""

from dataclasses import dataclass
from datetime import datetime

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.accessors import condition, name_of
from kvstore_kube.kube_api.objects import (
    JsonObject,
    integer_at,
    list_at,
    member,
    object_at,
    string_at,
)
from kvstore_kube.kube_api.pod_resources import is_sidecar
from kvstore_kube.kube_api.tables.cells import (
    NONE,
    Cells,
    Printer,
    age,
    columns,
    instant,
    is_true,
    or_none,
    since,
)

_FINISHED = {"Succeeded": "The pod has completed successfully.", "Failed": "The pod failed."}


@dataclass(slots=True)
class _Summary:
    reason: str
    ready: int = 0
    restarts: int = 0
    restarted_at: str = ""

    def count_restarts(self, status: JsonObject) -> None:
        self.restarts += integer_at(status, "restartCount")
        finished = string_at(status, "lastState", "terminated", "finishedAt")
        newest, seen = instant(finished), instant(self.restarted_at)
        if newest is not None and (seen is None or seen < newest):
            self.restarted_at = finished


def _row_conditions(pod: JsonObject) -> list[JsonObject]:
    phase = string_at(pod, "status", "phase")
    if phase not in _FINISHED:
        return []
    return [{"type": "Completed", "status": "True", "reason": phase, "message": _FINISHED[phase]}]


def _cells(pod: JsonObject, now: datetime) -> Cells:
    summary = _summary(pod)
    sidecars = list(filter(is_sidecar, list_at(pod, "spec", "initContainers")))
    total = len(list_at(pod, "spec", "containers")) + len(sidecars)
    restarts = str(summary.restarts)
    if summary.restarts and summary.restarted_at:
        restarts += f" ({since(summary.restarted_at, now)} ago)"
    addresses = [string_at(address, "ip") for address in list_at(pod, "status", "podIPs")]
    return [
        name_of(pod),
        f"{summary.ready}/{total}",
        summary.reason,
        restarts,
        age(pod, now),
        or_none(addresses[0] if addresses else string_at(pod, "status", "podIP")),
        or_none(string_at(pod, "spec", "nodeName")),
        or_none(string_at(pod, "status", "nominatedNodeName")),
        _gates(pod),
    ]


def _gates(pod: JsonObject) -> str:
    gates = [string_at(gate, "conditionType") for gate in list_at(pod, "spec", "readinessGates")]
    if not gates:
        return NONE
    return f"{sum(is_true(pod, gate) for gate in gates)}/{len(gates)}"


def _summary(pod: JsonObject) -> _Summary:
    summary = _Summary(string_at(pod, "status", "reason") or string_at(pod, "status", "phase"))
    if condition(pod, "PodScheduled").get("reason") == "SchedulingGated":
        summary.reason = "SchedulingGated"
    is_initializing, sidecars = _summarize_init_containers(pod, summary)
    if not is_initializing or is_true(pod, "Initialized"):
        summary.restarts, summary.restarted_at = sidecars.restarts, sidecars.restarted_at
        _summarize_containers(pod, summary)
    if member(pod, "metadata", "deletionTimestamp") is not None:
        if string_at(pod, "status", "reason") == "NodeLost":
            summary.reason = "Unknown"
        elif string_at(pod, "status", "phase") not in _FINISHED:
            summary.reason = "Terminating"
    return summary


def _summarize_init_containers(pod: JsonObject, summary: _Summary) -> tuple[bool, _Summary]:
    """Return whether an init container is unfinished, and the restarts of sidecars."""
    declared = list_at(pod, "spec", "initContainers")
    stays = {string_at(container, "name"): is_sidecar(container) for container in declared}
    sidecars = _Summary("")
    for index, status in enumerate(list_at(pod, "status", "initContainerStatuses")):
        summary.count_restarts(status)
        keeps_running = stays.get(string_at(status, "name"), False)
        if keeps_running:
            sidecars.count_restarts(status)
        terminated = member(status, "state", "terminated")
        if terminated is not None and integer_at(terminated, "exitCode") == 0:
            continue
        if keeps_running and status.get("started") is True:
            summary.ready += status.get("ready") is True
            continue
        waiting = string_at(status, "state", "waiting", "reason")
        if terminated is not None:
            summary.reason = f"Init:{_end_of(terminated)}"
        elif waiting not in ("", "PodInitializing"):
            summary.reason = f"Init:{waiting}"
        else:
            summary.reason = f"Init:{index}/{len(declared)}"
        return True, sidecars
    return False, sidecars


def _end_of(terminated: JsonObject) -> str:
    reason, signal = string_at(terminated, "reason"), integer_at(terminated, "signal")
    if reason:
        return reason
    return f"Signal:{signal}" if signal else f"ExitCode:{integer_at(terminated, 'exitCode')}"


def _summarize_containers(pod: JsonObject, summary: _Summary) -> None:
    is_any_running, failure = False, ""
    for status in reversed(list_at(pod, "status", "containerStatuses")):
        summary.count_restarts(status)
        state = object_at(status, "state")
        waiting = string_at(state, "waiting", "reason")
        terminated = state.get("terminated")
        if waiting:
            summary.reason = waiting
        elif terminated is not None:
            summary.reason = _end_of(terminated)
            if terminated.get("exitCode") and release.since(35):
                failure = summary.reason
        elif status.get("ready") is True and state.get("running") is not None:
            is_any_running = True
            summary.ready += 1
    if summary.reason == "Completed" and is_any_running:
        summary.reason = "Running" if is_true(pod, "Ready") else failure or "NotReady"
    elif summary.reason == "Completed":
        summary.reason = failure or summary.reason


PODS = Printer(
    columns(
        "Name, Ready, Status, Restarts, Age, IP w, Node w, Nominated Node w, Readiness Gates w"
    ),
    _cells,
    _row_conditions,
)
