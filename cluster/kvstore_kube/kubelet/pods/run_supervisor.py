"""The tasks that accompany one run of a container: its hooks, its probes, and its stop."""

import asyncio
import logging
import signal
from collections.abc import Callable

from kvstore_kube.kube_api.objects import JsonObject, object_at
from kvstore_kube.kubelet.pods.hooks import run_hook
from kvstore_kube.kubelet.pods.pod_lifecycle import GRACE_MIN_S, Health
from kvstore_kube.kubelet.pods.probes import ContainerHealth, NetworkProber
from kvstore_kube.kubelet.runtime.interface import ContainerId, Runtime

logger = logging.getLogger(__name__)


class RunSupervisor:
    """Supervises a run until `cancel`. It calls `changed` when the pod needs a sync."""

    def __init__(  # noqa: PLR0913  # injected dependencies
        self,
        runtime: Runtime,
        run: ContainerId,
        container: JsonObject,
        *,
        pod_ip: str,
        adopted: Health | None,
        changed: Callable[[], None],
        warn: Callable[[str, str], None],
    ) -> None:
        """`adopted` is what an earlier kubelet reported, if it reported the run as running."""
        self._runtime = runtime
        self._run = run
        self._hooks = object_at(container, "lifecycle")
        self._changed = changed
        self._warn = warn
        self._prober = NetworkProber(pod_ip, container, self._execute)
        self.probes = ContainerHealth(container, self._prober, changed, self._unhealthy, adopted)
        self.awaits_hook = adopted is None and bool(object_at(self._hooks, "postStart"))
        """Whether the postStart hook has yet to succeed; until then, the run counts as starting."""
        self.has_hook_failed = False
        self.grace_s: float | None = None
        """The grace period with which the run is being stopped, if it is."""
        self._watching: asyncio.Task[None] | None = None
        self._stopping: asyncio.Task[None] | None = None

    def watch(self, started_s_ago: float) -> None:
        """Run the postStart hook and then the probes of a running container. Idempotent."""
        if self._watching is None:
            self._watching = asyncio.ensure_future(self._watch(started_s_ago))

    def stop(self, grace_s: float) -> None:
        """Begin to stop the run, or begin again if the grace period was shortened."""
        if self.grace_s is None or grace_s < self.grace_s:
            if self._stopping is not None:
                self._stopping.cancel()
            self.grace_s = grace_s
            self._stopping = asyncio.ensure_future(self._stop(grace_s))

    def cancel(self) -> None:
        """Cancel all tasks, and leave the container as it is."""
        for task in (self._watching, self._stopping):
            if task is not None:
                task.cancel()

    async def _watch(self, started_s_ago: float) -> None:
        if self.awaits_hook:
            self.has_hook_failed = not await self._run_hook("postStart", "PostStart")
            self.awaits_hook = self.has_hook_failed
            self._changed()
        if not self.has_hook_failed:
            await self.probes.run(started_s_ago)

    async def _stop(self, grace_s: float) -> None:
        """Run the preStop hook, send SIGTERM, and after the grace period SIGKILL."""
        loop = asyncio.get_running_loop()
        due = loop.time() + grace_s
        if grace_s and object_at(self._hooks, "preStop"):
            try:
                async with asyncio.timeout(grace_s):
                    await self._run_hook("preStop", "PreStop")
            except TimeoutError:
                logger.info("preStop took all of the grace period", extra={"run": str(self._run)})
        if grace_s:
            self._runtime.signal(self._run, signal.SIGTERM)
            await asyncio.sleep(max(due - loop.time(), GRACE_MIN_S))
        while True:
            self._runtime.signal(self._run, signal.SIGKILL)
            await asyncio.sleep(1.0)

    async def _run_hook(self, field: str, title: str) -> bool:
        """Run a hook, and return whether it has succeeded."""
        why = await run_hook(object_at(self._hooks, field), self._prober, self._execute)
        if why is not None:
            logger.info("%s failed", field, extra={"run": str(self._run), "why": why})
            # The event omits the error: it may contain secrets, and events are widely readable.
            self._warn(f"Failed{title}Hook", f"{title}Hook failed")
        return why is None

    async def _execute(self, command: list[str], timeout_s: float) -> tuple[int, str]:
        return await self._runtime.execute(self._run, command, timeout_s)

    def _unhealthy(self, kind: str, why: str) -> None:
        self._warn("Unhealthy", f"{kind} probe failed: {why}")
