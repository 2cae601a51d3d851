"""The pod worker: a loop that syncs one pod's containers and reports its status."""

import asyncio
import json
import logging
from collections.abc import Mapping
from dataclasses import dataclass, replace

from kvstore_kube.informer.api import (
    ApiError,
    DeleteOptions,
    PatchKind,
    Unreachable,
    is_not_found,
    ref_to,
)
from kvstore_kube.informer.resources import PODS
from kvstore_kube.kube_api.accessors import is_deleting, uid_of
from kvstore_kube.kube_api.objects import JsonObject, integer_at, object_at, string_at
from kvstore_kube.kube_api.pod_resources import containers_of
from kvstore_kube.kube_api.times import timestamp, unix_of
from kvstore_kube.kubelet.oci.pulls import Pulling
from kvstore_kube.kubelet.pods.dependencies import Node
from kvstore_kube.kubelet.pods.pod_lifecycle import (
    Observation,
    Start,
    Step,
    WaitingState,
    backoff_s,
    grace_s,
    has_ended,
    next_step,
    restart_policy,
)
from kvstore_kube.kubelet.pods.pod_status import (
    Report,
    latest_runs,
    reported_health,
    status,
    status_patch,
)
from kvstore_kube.kubelet.pods.probes import ContainerHealth
from kvstore_kube.kubelet.pods.resizing import Obstacle, as_running, is_resizing, resized
from kvstore_kube.kubelet.pods.run_supervisor import RunSupervisor
from kvstore_kube.kubelet.runtime.interface import CannotStart, ContainerId, Phase, Run

logger = logging.getLogger(__name__)

_PROBES_AND_HOOKS = ("startupProbe", "readinessProbe", "livenessProbe", "lifecycle")
_RESYNC_S = 60.0
_VOLUMES_RETRY_S = 2.0
_CONFIG_RETRY_S = 10.0
"""The retry delay after a container's configuration could not be built."""
_VOLUMES_FRESH_S = 60.0
"""How often the files of ConfigMaps, Secrets and tokens are updated."""


@dataclass(slots=True)
class _StartFailure:
    image: str
    due: float
    times: int
    reason: str
    message: str


class PodWorker:
    """Manages one pod on this node. `run` returns when the pod is fully cleaned up."""

    def __init__(
        self, node: Node, pod: JsonObject, pod_ip: str, *, is_static: bool = False
    ) -> None:
        self._node = node
        self._pod = pod
        self._uid = uid_of(pod)
        self.is_static = is_static
        """Whether this is a static pod, which the API represents by a mirror pod."""
        self._shown_uid = "" if is_static else self._uid
        """The UID of the API object that receives the status; empty until a mirror pod exists."""
        self._pod_ip = pod_ip
        self._wake = asyncio.Event()
        self._runs: Mapping[str, Run] = {}
        self._previous: dict[str, Run] = {}
        self._supervisors: dict[ContainerId, RunSupervisor] = {}
        """One for each run that has not exited."""
        sandbox = node.runtime.sandbox(self._uid)
        self._sandbox = sandbox.id if sandbox and sandbox.pod_ip in ("", pod_ip) else None
        """The ID of the pod's sandbox; None until it gets a new one."""
        self._start_failures: dict[str, _StartFailure] = {}
        self._warned: set[str] = set()
        self._is_evicted = ("", "")
        self._pending_resize: Obstacle | None = None
        self._resize_error = ""
        self._is_gone = False
        self.has_ended = False
        """Whether all containers have terminated permanently, so the pod IP can be released."""
        self._started_at = unix_of(string_at(pod, "status", "startTime")) or node.clock.unix()
        self._prepared_until: float | None = None
        """When to refresh the volumes; None until they are created."""
        self._resync_at = 0.0
        self._written: JsonObject | None = None
        self._newest = 0
        """The highest resourceVersion seen for the pod."""

    @property
    def pod(self) -> JsonObject:
        """The latest known state of the pod."""
        return self._pod

    @property
    def allocated(self) -> JsonObject:
        """The pod without a resize for which the node has no room."""
        return as_running(self._pod, self._runs) if self._pending_resize else self._pod

    @property
    def pod_ip(self) -> str:
        """The pod's IP address."""
        return self._pod_ip

    def update(self, pod: JsonObject) -> None:
        """Handle an update of the pod. New annotations refresh its volumes, as in Kubernetes."""
        new, old = (object_at(version, "metadata", "annotations") for version in (pod, self._pod))
        if new != old and self._prepared_until is not None:
            self._prepared_until = 0.0
        if self.is_static:  # its manifest has changed
            self._pod = pod
        else:
            self._take(pod)
        self._wake.set()

    def mirrored(self, mirror: JsonObject | None) -> None:
        """Handle an update of this static pod's mirror pod; None means that it was deleted."""
        uid = uid_of(mirror)
        if uid != self._shown_uid:
            self._shown_uid = uid
            self._written = None
            self._newest = 0
        self._take(mirror or {})
        self._wake.set()

    def _take(self, shown: JsonObject) -> None:
        """Accept a pod from the API, unless a newer resourceVersion is already known.

        The watch may deliver versions from before our last write. A status computed from one would
        differ from the status written, and cause another write, in an endless loop.
        """
        version = int(string_at(shown, "metadata", "resourceVersion") or self._newest)
        if version >= self._newest:
            self._newest = version
            status = {"status": object_at(shown, "status")}
            self._pod = {**self._pod, **status} if self.is_static else shown

    def end(self, now: float) -> None:
        """Terminate a static pod whose manifest was removed, as if it were deleted at `now`."""
        if not self._is_deleting:
            metadata = {**object_at(self._pod, "metadata"), "deletionTimestamp": timestamp(now)}
            self.update({**self._pod, "metadata": metadata})

    def vanish(self) -> None:
        """Kill a pod that no longer exists in the API, without a grace period."""
        self._is_gone = True
        self._wake.set()

    def evict(self, reason: str, message: str) -> None:
        """Terminate the pod, and report this reason and message in its status."""
        self._is_evicted = (reason, message)
        self._wake.set()

    def runs_changed(self, runs: Mapping[str, Run]) -> None:
        """Handle the runtime's latest view of the pod's containers."""
        if runs == self._runs:
            return
        for name, run in runs.items():
            before = self._runs.get(name)
            if before is not None and before.id != run.id:
                self._previous[name] = before
            if run.phase is not Phase.EXITED:
                self._supervise(run)
            elif run.reason == "StartError" and run != before:
                self._warn("Failed", f"Error: {run.message}")
        alive = {run.id for run in runs.values() if run.phase is not Phase.EXITED}
        for run_id in [run_id for run_id in self._supervisors if run_id not in alive]:
            self._supervisors.pop(run_id).cancel()
        self._runs = runs
        self._wake.set()

    def _supervise(self, run: Run) -> None:
        if run.id not in self._supervisors:
            self._supervisors[run.id] = RunSupervisor(
                self._node.runtime,
                run.id,
                self._container(run.id.name),
                pod_ip=self._pod_ip,
                adopted=reported_health(self._pod, run.id),
                changed=self._wake.set,
                warn=self._warn,
            )
        if run.phase is Phase.RUNNING:
            self._supervisors[run.id].watch(self._node.clock.unix() - run.started_at)

    def _warn(self, reason: str, message: str) -> None:
        self._node.recorder.warning(self._pod, reason, message)

    async def run(self) -> None:
        """Sync the pod until it has terminated and is deleted."""
        try:
            while not await self._sync():
                await self._wait()
        finally:
            for supervisor in self._supervisors.values():
                supervisor.cancel()
        self._node.runtime.forget(self._uid)

    async def _wait(self) -> None:
        due = self._resync_at
        now = self._node.clock.unix()
        try:
            async with asyncio.timeout(min(max(due - now, 0.0), _RESYNC_S)):
                await self._wake.wait()
        except TimeoutError:
            return

    async def _sync(self) -> bool:
        """Run one sync, and return whether the worker is done."""
        self._wake.clear()
        now = self._node.clock.unix()
        self._resync_at = now + _RESYNC_S
        self._check_deadline(now)
        self._check_sandbox()
        self._admit_resize(now)
        step = next_step(self._observation(), now)
        if not step.is_over:
            await self._act(step, now)
            await self._resize(step, now)
        self._stop(step)
        if step.resync_at is not None:
            self._resync_at = min(self._resync_at, step.resync_at)
        is_alive = bool(self._supervisors)
        has_run = bool(self._runs) or bool(self._is_evicted[0])
        self.has_ended = step.is_over and not is_alive and has_run
        if self._is_gone:
            return not is_alive and not step.start
        await self._report(step, now)
        return self._is_deleting and not is_alive and await self._finish()

    @property
    def _is_deleting(self) -> bool:
        return is_deleting(self._pod)

    def _observation(self) -> Observation:
        runs, health = dict(self._runs), {}
        for run_id, supervisor in self._supervisors.items():
            health[run_id.name] = supervisor.probes.health
            if supervisor.awaits_hook:
                runs[run_id.name] = replace(runs[run_id.name], phase=Phase.STARTING)
        is_ending = self._is_deleting or self._is_gone or bool(self._is_evicted[0])
        is_ending = is_ending or has_ended(self._pod)
        return Observation(self.allocated, runs, health, is_ending, self._sandbox)

    def _check_sandbox(self) -> None:
        is_in_use = any(run.sandbox == self._sandbox for run in self._runs.values())
        if is_in_use and not self.has_ended and not self._node.preparation.is_intact(self._pod):
            self._sandbox = self._prepared_until = None

    def _check_deadline(self, now: float) -> None:
        seconds = integer_at(self._pod, "spec", "activeDeadlineSeconds")
        if not seconds or self._is_evicted[0]:
            return
        due = self._started_at + seconds
        if due <= now:
            text = "Pod was active on the node longer than the specified deadline"
            self._is_evicted = ("DeadlineExceeded", text)
        else:
            self._resync_at = min(self._resync_at, due)

    def _container(self, name: str) -> JsonObject:
        ignored = () if self._node.runs_probes else _PROBES_AND_HOOKS
        for container, _ in containers_of(self.allocated["spec"]):
            if container["name"] == name:
                return {key: value for key, value in container.items() if key not in ignored}
        return {}

    # --- start

    async def _act(self, step: Step, now: float) -> None:
        if not step.start and (not self._runs or self._sandbox is None):
            return
        due = [start for start in step.start if not self._backs_off(step, start.name, now)]
        if any(supervisor.awaits_hook for supervisor in self._supervisors.values()):
            due = []  # a postStart hook holds back later containers; service meshes rely on it
        if due and self._prepared_until is not None:
            self._prepared_until = 0.0  # a container keeps its environment, so it must be current
        await self._prepare(now)
        if self._prepared_until is None:
            return
        for start in due:
            self._start(step, start, now)
            has_hook = object_at(self._container(start.name), "lifecycle", "postStart")
            if has_hook and start.name not in self._start_failures:
                return  # the others wait for its hook, also while its image is being pulled

    def _backs_off(self, step: Step, name: str, now: float) -> bool:
        """Whether a container must wait after a failed start; if so, `step` gets the reason."""
        failure = self._start_failures.get(name)
        if failure is not None and failure.image != string_at(self._container(name), "image"):
            del self._start_failures[name]
            return False
        if failure is None or failure.due <= now:
            return False
        step.waiting[name] = WaitingState(failure.reason, failure.message)
        self._resync_at = min(self._resync_at, failure.due)
        return True

    def _admit_resize(self, now: float) -> None:
        if is_resizing(self._pod, self._runs):
            self._pending_resize = self._node.admit_resize(self._pod, self._runs)
        elif all(run.phase is not Phase.STARTING for run in self._runs.values()):
            self._pending_resize = None  # a starting run does not show its resources yet
        if self._pending_resize:
            self._resync_at = min(self._resync_at, now + _CONFIG_RETRY_S)

    async def _resize(self, step: Step, now: float) -> None:
        node, self._resize_error = self._node, ""
        for name, run in self._runs.items():
            container = self._container(name)
            if run.phase is Phase.RUNNING and name not in step.stop and resized(container, run):
                why = await node.runtime.resize(run.id, object_at(container, "resources"))
                if why is not None:
                    self._resize_error = f"Container {name}: {why}"
                    self._warn("ResizeError", self._resize_error)
                    self._resync_at = min(self._resync_at, now + _CONFIG_RETRY_S)

    async def _prepare(self, now: float) -> None:
        """Create the pod's volumes, and refresh them periodically."""
        if self._prepared_until is None or self._prepared_until <= now:
            try:
                if self._sandbox is None:
                    await self._create_sandbox()
                await self._node.preparation.prepare(self._pod)
            except (CannotStart, ApiError, Unreachable, OSError) as error:
                reason = "FailedCreatePodSandBox" if self._sandbox is None else "FailedMount"
                self._warn(reason, str(error))
                if self._prepared_until is None:
                    self._resync_at = min(self._resync_at, now + _VOLUMES_RETRY_S)
                    return
            self._prepared_until = now + _VOLUMES_FRESH_S
        self._resync_at = min(self._resync_at, self._prepared_until)

    async def _create_sandbox(self) -> None:
        # Its ID is recorded before its parts are made, so new parts never pass for the old ones.
        await self._node.preparation.reset(self._pod)
        self._sandbox = self._node.runtime.create_sandbox(self._uid, self._pod_ip).id
        if self._runs:
            text = "Pod sandbox changed, it will be killed and re-created."
            self._node.recorder.normal(self._pod, "SandboxChanged", text)

    def _start(self, step: Step, start: Start, now: float) -> None:
        node, name = self._node, start.name
        container = self._container(name)
        assert self._sandbox is not None, "the pod is prepared"
        try:
            config = node.preparation.config(self._pod, container, string_at(container, "image"))
            config = replace(config, sandbox=self._sandbox, failures=start.failures)
            node.runtime.start(ContainerId(self._uid, name, start.attempt), config)
        except Pulling as pulling:
            pulling.task.add_done_callback(lambda _: self._wake.set())
            step.waiting[name] = WaitingState(pulling.reason, pulling.message)
            return
        except OSError as error:  # such as a full disk
            failed = CannotStart("CreateContainerError", str(error))
            self._cannot_start(step, container, failed, now)
            return
        except CannotStart as error:
            self._cannot_start(step, container, error, now)
            return
        self._start_failures.pop(name, None)
        self.runs_changed(latest_runs(node.runtime.runs(self._uid), self._uid))
        for warning in config.warnings:
            if warning not in self._warned:
                self._warned.add(warning)
                self._warn("UnsupportedField", warning)
        if config.isolation is None:  # otherwise its pull has reported
            text = f'Container image "{config.image}" already present on machine{config.image_note}'
            node.recorder.normal(self._pod, "Pulled", text)
        node.recorder.normal(self._pod, "Created", f"Created container: {name}")
        node.recorder.normal(self._pod, "Started", f"Started container {name}")

    def _cannot_start(
        self, step: Step, container: JsonObject, error: CannotStart, now: float
    ) -> None:
        name, image = string_at(container, "name"), string_at(container, "image")
        failure = self._start_failures.get(name)
        times = (failure.times if failure is not None else 0) + 1
        is_pull = error.reason in ("ErrImagePull", "InvalidImageName")
        due = now + (max(backoff_s(times + 1), 1.0) if is_pull else _CONFIG_RETRY_S)
        reason, message = error.reason, error.message
        if reason == "ErrImagePull":  # until the next attempt
            reason = "ImagePullBackOff"
            message = f'Back-off pulling image "{image}": {error.message}'
            self._node.recorder.normal(self._pod, "BackOff", f'Back-off pulling image "{image}"')
        self._start_failures[name] = _StartFailure(image, due, times, reason, message)
        self._resync_at = min(self._resync_at, due)
        step.waiting[name] = WaitingState(error.reason, error.message)
        self._warn("Failed", f"Error: {error.message}")

    # --- stop

    def _stop(self, step: Step) -> None:
        for run_id, supervisor in self._supervisors.items():
            if run_id.name in step.stop and supervisor.grace_s is None:
                why = self._why_stopped(step, self._runs[run_id.name], supervisor.probes)
                self._node.recorder.normal(self._pod, "Killing", why)
            if run_id.name in step.stop or supervisor.has_hook_failed:
                probe = supervisor.probes.failed_probe
                supervisor.stop(0.0 if self._is_gone else grace_s(self._pod, probe))

    def _why_stopped(self, step: Step, run: Run, probes: ContainerHealth) -> str:
        if step.is_over or run.sandbox != self._sandbox:
            return f"Stopping container {run.id.name}"
        why = "definition changed"
        if probes.failed_probe is not None:
            why = f"failed {'liveness' if probes.health.is_started else 'startup'} probe"
            if restart_policy(self._pod) == "Never":
                return f"Container {run.id.name} {why}"
        return f"Container {run.id.name} {why}, will be restarted"

    # --- report

    async def _report(self, step: Step, now: float) -> None:
        reason, message = self._is_evicted
        report = Report(
            self._pod_ip,
            self._node.host_ip,
            self._previous,
            reason,
            message,
            self._started_at,
            self._pending_resize,
            self._resize_error,
        )
        wanted = status(self._observation(), step, report, now)
        if wanted == self._written or not self._shown_uid:
            return
        patch = {"metadata": {"uid": self._shown_uid}, "status": status_patch(wanted, self._pod)}
        try:
            shown = await self._node.api.patch(
                ref_to(PODS, self._pod),
                json.loads(json.dumps(patch)),
                kind=PatchKind.STRATEGIC,
                subresource="status",
            )
        except ApiError as error:
            if is_not_found(error) and self.is_static:
                self.mirrored(None)
                return
            if is_not_found(error):
                self.vanish()
                return
            self._retry(error, now)
        except Unreachable as error:
            self._retry(error, now)
        else:
            self._written = wanted
            self._take(shown)
            for name, waiting in step.waiting.items():
                if waiting.reason == "CrashLoopBackOff":
                    text = f"Back-off restarting failed container {name}"
                    self._warn("BackOff", text)

    def _retry(self, error: Exception, now: float) -> None:
        logger.warning("status not written", extra={"pod": self._uid, "error": str(error)})
        self._resync_at = min(self._resync_at, now + 1.0)

    async def _finish(self) -> bool:
        """Delete the terminated pod from the API, with its UID as a precondition."""
        if not self._shown_uid:
            return True
        options = DeleteOptions(uid=self._shown_uid, grace_s=0)
        try:
            await self._node.api.delete(ref_to(PODS, self._pod), options)
        except ApiError as error:
            if not is_not_found(error) and error.reason != "Conflict":
                self._retry(error, self._node.clock.unix())
                return False
        except Unreachable as error:
            self._retry(error, self._node.clock.unix())
            return False
        return True
