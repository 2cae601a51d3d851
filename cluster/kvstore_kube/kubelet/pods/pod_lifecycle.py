"""Decides which containers of a pod to start and stop next. Pure.

Init containers run in sequence; sidecars (init containers that always restart) keep running
alongside the others. An exited container restarts according to the restart policy, with exponential
backoff. When a pod terminates, the main containers stop first and the sidecars last.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from kvstore_kube.kube_api.container_restarts import should_restart
from kvstore_kube.kube_api.objects import JsonObject, integer_at, list_at, member, string_at
from kvstore_kube.kube_api.pod_resources import containers_of
from kvstore_kube.kubelet.pods.resizing import needs_restart
from kvstore_kube.kubelet.runtime.interface import Phase, Run

BACKOFF_FIRST_S = 10.0
BACKOFF_MAX_S = 300.0
GRACE_MIN_S = 2.0
"""The minimum time between SIGTERM and SIGKILL."""
_STEADY_AFTER_S = 600.0
"""A container that has run this long has its backoff reset."""


@dataclass(frozen=True, slots=True)
class Health:
    """The probe results of a running container; one without probes is healthy."""

    is_started: bool = True
    is_ready: bool = True
    is_failed: bool = False
    """Whether the container must be killed because its liveness or startup probe failed."""


@dataclass(frozen=True, slots=True)
class WaitingState:
    """The reason and message of a container's `waiting` state."""

    reason: str
    message: str = ""


@dataclass(frozen=True, slots=True)
class Start:
    """A container to start; `attempt` counts from 0."""

    name: str
    attempt: int


@dataclass(slots=True)
class Step:
    """The actions to take now, and the time of the next sync."""

    start: list[Start] = field(default_factory=list)
    stop: list[str] = field(default_factory=list)
    waiting: dict[str, WaitingState] = field(default_factory=dict)
    resync_at: float | None = None
    is_over: bool = False
    """Whether no container will run again: the pod has succeeded, failed or is deleted."""

    def resync_by(self, due: float) -> None:
        """Schedule the next sync for no later than `due`."""
        self.resync_at = due if self.resync_at is None else min(self.resync_at, due)


@dataclass(frozen=True, slots=True)
class Observation:
    """The inputs of `next_step`."""

    pod: JsonObject
    runs: Mapping[str, Run]
    """The latest run of each container that ever ran, by name."""
    health: Mapping[str, Health] = field(default_factory=dict)
    failures: Mapping[str, int] = field(default_factory=dict)
    """The number of consecutive exits that count toward backoff, by container name."""
    is_ending: bool = False
    """Whether the pod must terminate: it is deleted, evicted, or past its deadline."""


def has_ended(pod: JsonObject) -> bool:
    """Whether the pod's status is in a terminal phase: Succeeded or Failed."""
    return string_at(pod, "status", "phase") in ("Succeeded", "Failed")


def restart_policy(pod: JsonObject) -> str:
    """Return Always, OnFailure or Never."""
    return string_at(pod, "spec", "restartPolicy") or "Always"


def is_sidecar(container: JsonObject) -> bool:
    """Whether an init container is a sidecar, which runs for the pod's whole lifetime."""
    return string_at(container, "restartPolicy") == "Always"


def names(containers: Sequence[JsonObject]) -> list[str]:
    """Return the names of containers."""
    return [string_at(one, "name") for one in containers]


def backoff_s(failures: int) -> float:
    """Return the restart delay after `failures` consecutive exits; the first has none."""
    if failures <= 1:
        return 0.0
    return min(BACKOFF_FIRST_S * 2.0 ** (failures - 2), BACKOFF_MAX_S)


def failures_after(run: Run, before: int) -> int:
    """Return a container's number of consecutive exits, including `run`."""
    is_steady = run.started_at > 0 and run.finished_at - run.started_at >= _STEADY_AFTER_S
    return 1 if is_steady else before + 1


def next_step(seen: Observation, now: float) -> Step:
    """Decide which containers to start and stop."""
    if seen.is_ending:
        return _stop_all(seen)
    step = Step()
    inits = list_at(seen.pod, "spec", "initContainers")
    mains = list_at(seen.pod, "spec", "containers")
    if _has_failed_init(seen, inits):
        return _end(seen, step)
    started_mains = any(name in seen.runs for name in names(mains))
    if started_mains and _are_over(seen, mains):
        return _end(seen, step)
    _stop_some(seen, step, [*inits, *mains])
    if _advance_inits(seen, step, inits, now, is_past=started_mains):
        _advance_mains(seen, step, mains, now)
    # Ephemeral containers are added to a running pod, for debugging, and run once.
    ephemeral = names(list_at(seen.pod, "spec", "ephemeralContainers")) if started_mains else []
    step.start += [Start(name, 0) for name in ephemeral if name not in seen.runs]
    return step


def _advance_inits(
    seen: Observation, step: Step, inits: Sequence[JsonObject], now: float, *, is_past: bool
) -> bool:
    """Advance the init containers, and return whether the main containers may run.

    If `is_past`, the main containers have already started, so only sidecars are restarted.
    """
    for init in inits:
        if not _advance_init(seen, step, init, now, is_past=is_past) and not is_past:
            return False
    return True


def _advance_mains(seen: Observation, step: Step, mains: Sequence[JsonObject], now: float) -> None:
    for name in names(mains):
        run = seen.runs.get(name)
        if run is None:
            step.start.append(Start(name, 0))
        elif run.phase is Phase.EXITED and _restarts(seen.pod, run):
            _restart(seen, step, run, now)


def _advance_init(
    seen: Observation, step: Step, init: JsonObject, now: float, *, is_past: bool
) -> bool:
    """Advance one init container; return whether the next one may start."""
    name = string_at(init, "name")
    run = seen.runs.get(name)
    if run is None:
        if not is_past or is_sidecar(init):
            step.start.append(Start(name, 0))
        return is_past
    if is_sidecar(init):
        if run.phase is Phase.EXITED:
            _restart(seen, step, run, now)
            return False
        return run.phase is Phase.RUNNING and seen.health.get(name, Health()).is_started
    if run.phase is not Phase.EXITED:
        return False
    if run.exit_code == 0:
        return True
    _restart(seen, step, run, now)
    return False


def _restart(seen: Observation, step: Step, run: Run, now: float) -> None:
    name = run.id.name
    wait_s = 0.0 if _is_outdated(seen.pod, run) else backoff_s(seen.failures.get(name, 1))
    due = run.finished_at + wait_s
    if due <= now:
        step.start.append(Start(name, run.id.attempt + 1))
        if not _is_wanted(seen.pod, run):  # reported as terminated, it would have to stay so
            step.waiting[name] = WaitingState("ContainerCreating")
        return
    step.resync_by(due)
    namespace = string_at(seen.pod, "metadata", "namespace")
    pod = f"{string_at(seen.pod, 'metadata', 'name')}_{namespace}"
    uid = string_at(seen.pod, "metadata", "uid")
    text = f"back-off {_duration(wait_s)} restarting failed container={name} pod={pod}({uid})"
    step.waiting[name] = WaitingState("CrashLoopBackOff", text)


def _duration(seconds: float) -> str:
    minutes, rest = divmod(int(seconds), 60)
    return f"{minutes}m{rest}s" if minutes else f"{rest}s"


def _restarts(pod: JsonObject, run: Run) -> bool:
    """Whether a main container restarts: by its policy, or because it was stopped for its image."""
    return _is_wanted(pod, run) or (_is_outdated(pod, run) and not final_status(pod, run.id.name))


def _is_wanted(pod: JsonObject, run: Run) -> bool:
    return should_restart(pod["spec"], _container(pod, run.id.name), run.exit_code)


def _container(pod: JsonObject, name: str) -> JsonObject:
    return next((one for one, _ in containers_of(pod["spec"]) if one["name"] == name), {})


def final_status(pod: JsonObject, name: str) -> JsonObject:
    """Return a container's stored status if it has ended for good; the API refuses to revive it."""
    for kind in ("containerStatuses", "initContainerStatuses", "ephemeralContainerStatuses"):
        for one in list_at(pod, "status", kind):
            code = member(one, "state", "terminated", "exitCode")
            if code is not None and one.get("name") == name:
                is_debugger = kind == "ephemeralContainerStatuses"
                restarts = should_restart(pod["spec"], _container(pod, name), code)
                return dict(one) if is_debugger or not restarts else {}
    return {}


def _is_outdated(pod: JsonObject, run: Run) -> bool:
    """Whether a main container's image has changed, or a resize needs a restart."""
    if needs_restart(_container(pod, run.id.name), run):
        return True
    return bool(run.image) and any(
        string_at(one, "name") == run.id.name and string_at(one, "image") != run.image
        for one in list_at(pod, "spec", "containers")
    )


def _has_failed_init(seen: Observation, inits: Sequence[JsonObject]) -> bool:
    found = (seen.runs.get(string_at(one, "name")) for one in inits if not is_sidecar(one))
    return any(
        run.phase is Phase.EXITED and run.exit_code != 0 and not _is_wanted(seen.pod, run)
        for run in found
        if run is not None
    )


def _are_over(seen: Observation, mains: Sequence[JsonObject]) -> bool:
    """Whether all main containers have exited and none will restart."""
    runs = [seen.runs.get(name) for name in names(mains)]
    return all(
        run is not None and run.phase is Phase.EXITED and not _restarts(seen.pod, run)
        for run in runs
    )


def _stop_some(seen: Observation, step: Step, containers: Sequence[JsonObject]) -> None:
    """Stop the containers that are unhealthy or run an outdated image."""
    for name in names(containers):
        run = seen.runs.get(name)
        if run is None or run.phase is not Phase.RUNNING:
            continue
        if seen.health.get(name, Health()).is_failed or _is_outdated(seen.pod, run):
            step.stop.append(name)


def _end(seen: Observation, step: Step) -> Step:
    """Stop the sidecars of a pod whose main containers have all exited."""
    stopping = _stop_all(seen)
    stopping.is_over = True
    stopping.waiting = step.waiting
    return stopping


def _stop_all(seen: Observation) -> Step:
    """Stop the main containers, and after they exit, the sidecars in reverse order."""
    step = Step(is_over=True)
    alive = {name for name, run in seen.runs.items() if run.phase is not Phase.EXITED}
    inits = list_at(seen.pod, "spec", "initContainers")
    sidecars = [name for name in names([one for one in inits if is_sidecar(one)]) if name in alive]
    others = sorted(alive - set(sidecars))
    if others:
        step.stop = others
    elif sidecars:
        step.stop = [sidecars[-1]]
    return step


def grace_s(pod: JsonObject, probe: JsonObject | None = None) -> float:
    """Return the grace period between SIGTERM and SIGKILL, in seconds.

    `probe` is the failed probe that kills the container, if any. Its own grace period takes
    precedence, unless the pod is being deleted.
    """
    periods = (
        member(pod, "metadata", "deletionGracePeriodSeconds"),
        member(probe or {}, "terminationGracePeriodSeconds"),
        integer_at(pod, "spec", "terminationGracePeriodSeconds", default=30),
    )
    return max(next(float(one) for one in periods if isinstance(one, int)), GRACE_MIN_S)
