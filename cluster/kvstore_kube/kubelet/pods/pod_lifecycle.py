"""Decides which containers of a pod to start and stop next. Pure.

Init containers run in sequence; sidecars (init containers that always restart) keep running
alongside the others. An exited container restarts according to the restart policy, with exponential
backoff. When a pod terminates, the main containers stop first and the sidecars last.

A run in an earlier sandbox is stale. If a main container still has to run, the pod starts over: the
stale runs are stopped, all init containers run again, and no container waits for a backoff.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from kvstore_kube.kube_api.accessors import name_of, namespace_of, uid_of
from kvstore_kube.kube_api.container_restarts import should_restart
from kvstore_kube.kube_api.objects import JsonObject, integer_at, list_at, member, string_at
from kvstore_kube.kube_api.pod_resources import containers_of, is_sidecar
from kvstore_kube.kubelet.pods.resizing import needs_restart
from kvstore_kube.kubelet.runtime.interface import Phase, Run

BACKOFF_FIRST_S = 10.0
BACKOFF_MAX_S = 300.0
_DOUBLINGS_MAX = 16
"""More than reach the maximum; a thousand would overflow a float."""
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
    failures: int = 0
    """How many exits in a row come before this run, and count toward its backoff."""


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
    is_ending: bool = False
    """Whether the pod must terminate: it is deleted, evicted, or past its deadline."""
    sandbox: str | None = ""
    """The ID of the pod's sandbox; None if it has none."""

    def is_stale(self, run: Run) -> bool:
        """Whether a run belongs to an earlier sandbox."""
        return run.sandbox != self.sandbox

    def current(self, name: str) -> Run | None:
        """Return a container's latest run in this sandbox."""
        run = self.runs.get(name)
        return None if run is None or self.is_stale(run) else run

    @property
    def has_started_mains(self) -> bool:
        """Whether a main container has run in this sandbox."""
        return any(self.current(name) for name in names(list_at(self.pod, "spec", "containers")))


def has_ended(pod: JsonObject) -> bool:
    """Whether the pod's status is in a terminal phase: Succeeded or Failed."""
    return string_at(pod, "status", "phase") in ("Succeeded", "Failed")


def restart_policy(pod: JsonObject) -> str:
    """Return Always, OnFailure or Never."""
    return string_at(pod, "spec", "restartPolicy") or "Always"


def names(containers: Sequence[JsonObject]) -> list[str]:
    """Return the names of containers."""
    return [string_at(container, "name") for container in containers]


def backoff_s(failures: int) -> float:
    """Return the restart delay after `failures` consecutive exits; the first has none."""
    if failures <= 1:
        return 0.0
    return min(BACKOFF_FIRST_S * 2.0 ** min(failures - 2, _DOUBLINGS_MAX), BACKOFF_MAX_S)


def failures_after(run: Run) -> int:
    """Return a container's number of consecutive exits, including `run`."""
    is_steady = run.started_at > 0 and run.finished_at - run.started_at >= _STEADY_AFTER_S
    return 1 if is_steady else run.failures + 1


def next_step(seen: Observation, now: float) -> Step:
    """Decide which containers to start and stop."""
    if seen.is_ending:
        return _stop_all(seen)
    inits = list_at(seen.pod, "spec", "initContainers")
    mains = list_at(seen.pod, "spec", "containers")
    if _has_failed_init(seen, inits) or _are_over(seen, mains):
        return _stop_all(seen)
    if any(seen.is_stale(run) and run.phase is not Phase.EXITED for run in seen.runs.values()):
        return replace(_stop_all(seen), is_over=False)
    step, started_mains = Step(), seen.has_started_mains
    _stop_some(seen, step, inits, mains)
    is_initialized = _advance_inits(seen, step, inits, now, is_past=started_mains)
    if is_initialized:
        _advance_mains(seen, step, mains, now)
    for name in names([*inits, *mains]):
        run = seen.runs.get(name)
        if run and seen.is_stale(run) and (name in names(inits) or _restarts(seen.pod, run)):
            reason = "ContainerCreating" if is_initialized else "PodInitializing"
            step.waiting[name] = WaitingState(reason)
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
    if run.phase is not Phase.EXITED:
        is_started = run.phase is Phase.RUNNING and seen.health.get(name, Health()).is_started
        return is_sidecar(init) and is_started
    if run.exit_code == 0 and not is_sidecar(init) and not seen.is_stale(run):
        return True
    _restart(seen, step, run, now)
    return False


def _restart(seen: Observation, step: Step, run: Run, now: float) -> None:
    name = run.id.name
    failures = 0 if seen.is_stale(run) or _is_outdated(seen.pod, run) else failures_after(run)
    wait_s = backoff_s(failures)
    due = run.finished_at + wait_s
    if not wait_s or due <= now:  # the clock may have been set back
        step.start.append(Start(name, run.id.attempt + 1, failures))
        if not _is_wanted(seen.pod, run):  # reported as terminated, it would have to stay so
            step.waiting[name] = WaitingState("ContainerCreating")
        return
    step.resync_by(due)
    namespace = namespace_of(seen.pod)
    pod = f"{name_of(seen.pod)}_{namespace}"
    uid = uid_of(seen.pod)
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
    return next((found for found, _ in containers_of(pod["spec"]) if found["name"] == name), {})


def final_status(pod: JsonObject, name: str) -> JsonObject:
    """Return a container's stored status if it has ended for good; the API refuses to revive it."""
    for kind in ("containerStatuses", "initContainerStatuses", "ephemeralContainerStatuses"):
        for stored in list_at(pod, "status", kind):
            code = member(stored, "state", "terminated", "exitCode")
            if code is not None and stored.get("name") == name:
                is_debugger = kind == "ephemeralContainerStatuses"
                restarts = should_restart(pod["spec"], _container(pod, name), code)
                return dict(stored) if is_debugger or not restarts else {}
    return {}


def _is_outdated(pod: JsonObject, run: Run) -> bool:
    """Whether a container's image has changed, or a resize needs a restart."""
    container = _container(pod, run.id.name)
    has_new_image = bool(run.image) and string_at(container, "image") != run.image
    return has_new_image or needs_restart(container, run)


def _has_failed_init(seen: Observation, inits: Sequence[JsonObject]) -> bool:
    found = (seen.runs.get(string_at(init, "name")) for init in inits if not is_sidecar(init))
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


def _stop_some(
    seen: Observation, step: Step, inits: Sequence[JsonObject], mains: Sequence[JsonObject]
) -> None:
    """Stop the sidecars and main containers that are unhealthy or run an outdated image."""
    for name in names([*filter(is_sidecar, inits), *mains]):
        run = seen.runs.get(name)
        if run is None or run.phase is not Phase.RUNNING:
            continue
        if seen.health.get(name, Health()).is_failed or _is_outdated(seen.pod, run):
            step.stop.append(name)


def _stop_all(seen: Observation) -> Step:
    """Stop the main containers, and after they exit, the sidecars in reverse order."""
    step = Step(is_over=True)
    alive = {name for name, run in seen.runs.items() if run.phase is not Phase.EXITED}
    inits = list_at(seen.pod, "spec", "initContainers")
    sidecars = [
        name for name in names([init for init in inits if is_sidecar(init)]) if name in alive
    ]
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
    return max(next(float(period) for period in periods if isinstance(period, int)), GRACE_MIN_S)
