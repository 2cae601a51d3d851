"""Computes a pod's status from the state of its containers. Pure."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from kvstore_kube.informer.conditions import observed_generation, with_transition_time
from kvstore_kube.kube_api.accessors import conditions_of, uid_of
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kube_api.pod_resources import is_sidecar, qos_class
from kvstore_kube.kube_api.times import timestamp
from kvstore_kube.kubelet.pods.pod_lifecycle import (
    Health,
    Observation,
    Step,
    WaitingState,
    final_status,
    has_ended,
    names,
)
from kvstore_kube.kubelet.pods.resizing import IN_PROGRESS, PENDING, Obstacle, is_resizing
from kvstore_kube.kubelet.runtime.interface import (
    UNKNOWN_END,
    UNKNOWN_EXIT_CODE,
    ContainerId,
    Phase,
    Run,
)


@dataclass(frozen=True, slots=True)
class Report:
    """The inputs of a pod's status that are not part of `Observation` or `Step`."""

    pod_ip: str
    host_ip: str
    previous: Mapping[str, Run] = field(default_factory=dict)
    """The previous run of each container, by name."""
    reason: str = ""
    message: str = ""
    """Why the kubelet terminated the pod, if it did."""
    started_at: float = 0.0
    """When the kubelet first saw the pod."""
    pending_resize: Obstacle | None = None
    resize_error: str = ""


def status(seen: Observation, step: Step, report: Report, now: float) -> JsonObject:
    """Return the status fields that the kubelet owns, without other components' conditions."""
    pod = seen.pod
    inits = list_at(pod, "spec", "initContainers")
    mains = list_at(pod, "spec", "containers")
    container_statuses = [_container(seen, step, report, main) for main in mains]
    init_statuses = [_container(seen, step, report, init) for init in inits]
    phase = _phase(seen, step, report)
    result: JsonObject = {
        "phase": phase,
        "conditions": _conditions(seen, step, phase, (container_statuses, init_statuses), now),
        "hostIP": report.host_ip,
        "hostIPs": [{"ip": report.host_ip}],
        "startTime": timestamp(report.started_at),
        "qosClass": string_at(pod, "status", "qosClass") or qos_class(pod["spec"]),
        "containerStatuses": container_statuses,
    }
    if not step.is_over:
        result["conditions"] += _resize_conditions(seen, step, report, now)
    if report.pod_ip:
        result |= {"podIP": report.pod_ip, "podIPs": [{"ip": report.pod_ip}]}
    if inits:
        result["initContainerStatuses"] = init_statuses
    if ephemeral := list_at(pod, "spec", "ephemeralContainers"):
        statuses = [_container(seen, step, report, debugger) for debugger in ephemeral]
        result["ephemeralContainerStatuses"] = [{**shown, "ready": False} for shown in statuses]
    former = object_at(pod, "status") if has_ended(pod) else {}
    if reason := report.reason or string_at(former, "reason"):
        result["reason"] = reason
    if message := report.message or string_at(former, "message"):
        result["message"] = message
    return result | observed_generation(pod)


def status_patch(wanted: JsonObject, pod: JsonObject) -> JsonObject:
    """Return a strategic merge patch that also clears stale reasons, messages and conditions."""
    nothing = {"reason": None, "message": None}
    conditions = [nothing | condition for condition in list_at(wanted, "conditions")]
    over = {PENDING, IN_PROGRESS} - {condition["type"] for condition in conditions}
    conditions += [
        {"type": condition["type"], "$patch": "delete"}
        for condition in conditions_of(pod)
        if condition.get("type") in over
    ]
    return nothing | wanted | {"conditions": conditions}


def _resize_conditions(
    seen: Observation, step: Step, report: Report, now: float
) -> list[JsonObject]:
    active = {
        name: run
        for name, run in seen.runs.items()
        if run.phase is not Phase.EXITED or name in step.waiting
    }
    if report.pending_resize:
        new = {"type": PENDING, **report.pending_resize._asdict()}
    elif report.resize_error:
        new = {"type": IN_PROGRESS, "reason": "Error", "message": report.resize_error}
    elif is_resizing(seen.pod, active):
        new = {"type": IN_PROGRESS}
    else:
        return []
    before = {condition.get("type"): condition for condition in conditions_of(seen.pod)}
    new |= {"status": "True", **observed_generation(seen.pod)}
    return [with_transition_time(new, before.get(new["type"]), now)]


def _phase(seen: Observation, step: Step, report: Report) -> str:
    pod = seen.pod
    if has_ended(pod):
        return string_at(pod, "status", "phase")
    mains = [seen.runs.get(name) for name in names(list_at(pod, "spec", "containers"))]
    alive = [run for run in seen.runs.values() if run.phase is not Phase.EXITED]
    if report.reason and not alive:
        return "Failed"
    if step.is_over and not alive:
        is_success = all(run is not None and run.exit_code == 0 for run in mains)
        return "Succeeded" if is_success else "Failed"
    if any(run is None or (run.phase is Phase.STARTING and not run.id.attempt) for run in mains):
        return "Pending"
    return "Running"


def _container(seen: Observation, step: Step, report: Report, container: JsonObject) -> JsonObject:
    name = string_at(container, "name")
    run = seen.runs.get(name)
    image = (run.image if run is not None else "") or string_at(container, "image")
    former = _former(seen.pod, name)
    if run is None and seen.is_ending and former:
        return _lost(former)
    health = seen.health.get(name, Health())
    waiting = step.waiting.get(name)
    is_running = run is not None and run.phase is Phase.RUNNING
    is_stale = run is not None and seen.is_stale(run)
    found: JsonObject = {
        "name": name,
        "image": image,
        "imageID": (run.image_id or image) if run is not None else "",
        "state": _state(run, waiting, is_init_done=_are_inits_done(seen, step)),
        "lastState": {},
        "ready": is_running and health.is_ready and health.is_started and not is_stale,
        "started": is_running and health.is_started,
        "restartCount": run.id.attempt if run is not None else 0,
    }
    if run is not None:
        found["containerID"] = str(run.id)
        if run.resources:
            found["resources"] = json.loads(run.resources)
            if requests := object_at(container, "resources", "requests"):
                found["allocatedResources"] = requests
        last = (
            run if waiting is not None and run.phase is Phase.EXITED else report.previous.get(name)
        )
        if last is not None:
            found["lastState"] = {"terminated": _terminated(last)}
        elif former.get("restartCount") == run.id.attempt:  # written before a kubelet restart
            found["lastState"] = object_at(former, "lastState")
    is_finished_init = (
        run is not None and run.phase is Phase.EXITED and run.exit_code == 0 and waiting is None
    )
    if is_finished_init and name in names(list_at(seen.pod, "spec", "initContainers")):
        found["ready"] = True
    return found if "terminated" in found["state"] else _unless_final(seen, run, found)


def _unless_final(seen: Observation, run: Run | None, alive: JsonObject) -> JsonObject:
    """Return the status of a container that is not terminated, if the API would accept it.

    It does not for an init container that runs again in a pod that restarts only failed ones, or if
    the record of a run was lost. A later failure is reported, and then frees the status.
    """
    final = final_status(seen.pod, alive["name"])
    if final and run and run.exit_code and run.id.attempt > final.get("restartCount", 0):
        return {**alive, "state": {"terminated": _terminated(run)}}
    return final or alive


def _former(pod: JsonObject, name: str) -> JsonObject:
    """Return a container's status as stored in the API; empty if it has none."""
    for kind in ("containerStatuses", "initContainerStatuses", "ephemeralContainerStatuses"):
        for stored in list_at(pod, "status", kind):
            if string_at(stored, "name") == name:
                return dict(stored)
    return {}


def _lost(former: JsonObject) -> JsonObject:
    """Return the status of a terminating pod's container that the runtime has no record of."""
    if not object_at(former, "state", "running"):
        return {**former, "ready": False, "started": False}
    ended = {
        "exitCode": UNKNOWN_EXIT_CODE,
        "reason": "ContainerStatusUnknown",
        "message": UNKNOWN_END,
        "startedAt": None,
        "finishedAt": None,
    }
    return {**former, "ready": False, "started": False, "state": {"terminated": ended}}


def _state(run: Run | None, waiting: WaitingState | None, *, is_init_done: bool) -> JsonObject:
    if waiting is not None:
        message = {"message": waiting.message} if waiting.message else {}
        return {"waiting": {"reason": waiting.reason, **message}}
    if run is None or run.phase is Phase.STARTING:
        reason = "ContainerCreating" if is_init_done else "PodInitializing"
        return {"waiting": {"reason": reason}}
    if run.phase is Phase.RUNNING:
        return {"running": {"startedAt": timestamp(run.started_at)}}
    return {"terminated": _terminated(run)}


def _terminated(run: Run) -> JsonObject:
    found: JsonObject = {
        "exitCode": run.exit_code,
        "reason": run.reason,
        "startedAt": timestamp(run.started_at),
        "finishedAt": timestamp(run.finished_at),
        "containerID": str(run.id),
    }
    if run.signal:
        found["signal"] = run.signal
    if run.message:
        found["message"] = run.message
    return found


def _are_inits_done(seen: Observation, step: Step) -> bool:
    if seen.has_started_mains:
        return True
    for init in list_at(seen.pod, "spec", "initContainers"):
        name = string_at(init, "name")
        run = seen.runs.get(name) if step.is_over else seen.current(name)
        if run is None:
            return False
        if is_sidecar(init):
            if not seen.health.get(run.id.name, Health()).is_started:
                return False
        elif run.phase is not Phase.EXITED or run.exit_code != 0:
            return False
    return True


def _conditions(
    seen: Observation,
    step: Step,
    phase: str,
    statuses: tuple[Sequence[JsonObject], Sequence[JsonObject]],
    now: float,
) -> list[JsonObject]:
    mains, inits = statuses
    is_over = phase in ("Succeeded", "Failed")
    unready = [string_at(main, "name") for main in mains if not main["ready"]]
    text = f"containers with unready status: [{' '.join(unready)}]"
    uninitialized = [string_at(init, "name") for init in inits if not init["ready"]]
    reason, message = ("ContainersNotReady", text) if unready else ("", "")
    if is_over:
        reason, message = ("PodCompleted" if phase == "Succeeded" else "PodFailed"), ""
    gates = [
        string_at(gate, "conditionType") for gate in list_at(seen.pod, "spec", "readinessGates")
    ]
    before = {string_at(stored, "type"): stored for stored in conditions_of(seen.pod)}
    is_gated = any(string_at(before.get(gate, {}), "status") != "True" for gate in gates)
    pending = f"containers with incomplete status: [{' '.join(uninitialized)}]"
    conditions = [
        _Condition("PodReadyToStartContainers", not is_over),
        _Condition(
            "Initialized",
            _are_inits_done(seen, step) or phase == "Succeeded",
            "ContainersNotInitialized",
            pending if uninitialized else "",
        ),
        _Condition(
            "Ready",
            not unready and not is_over and not is_gated,
            reason or "ReadinessGatesNotReady",
            message,
        ),
        _Condition("ContainersReady", not unready and not is_over, reason, message),
        _Condition("PodScheduled", is_true=True),
    ]
    observed = observed_generation(seen.pod)
    return [wanted.condition(before.get(wanted.kind, {}), now) | observed for wanted in conditions]


@dataclass(frozen=True, slots=True)
class _Condition:
    """A desired condition. The reason and message apply only if it is false."""

    kind: str
    is_true: bool
    reason: str = ""
    message: str = ""

    def condition(self, before: JsonObject, now: float) -> JsonObject:
        """Build the condition, keeping `lastTransitionTime` unless its status changes."""
        new: JsonObject = {
            "type": self.kind,
            "status": "True" if self.is_true else "False",
            "lastProbeTime": None,
        }
        found = with_transition_time(new, before, now)
        if self.reason and not self.is_true:
            found["reason"] = self.reason
        if self.message and not self.is_true:
            found["message"] = self.message
        return found


def latest_runs(runs: Sequence[Run], pod_uid: str) -> dict[str, Run]:
    """Return the latest run of each container of a pod, by name."""
    return {run.id.name: run for run in runs if run.id.pod_uid == pod_uid}


def reported_health(pod: JsonObject, run: ContainerId) -> Health | None:
    """Return a run's probe results from the pod's status; None unless it shows it as running."""
    former = _former(pod, run.name)
    if former.get("containerID") != str(run) or not object_at(former, "state", "running"):
        return None
    return Health(former.get("started") is True, former.get("ready") is True)


def last_terminated(pod: JsonObject, name: str) -> ContainerId | None:
    """Return the run that a container's `lastState` describes, if any."""
    shown = string_at(_former(pod, name), "lastState", "terminated", "containerID")
    attempt = shown.rpartition(".")[2]
    uid = uid_of(pod)
    return ContainerId(uid, name, int(attempt)) if attempt.isdecimal() else None
