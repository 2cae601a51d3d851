"""A container runtime that runs nothing: a container starts at once, and exits when signaled."""

import itertools
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from kvstore.base.clock import Clock
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kubelet.runtime.interface import (
    ContainerConfig,
    ContainerId,
    Phase,
    Run,
    Sandbox,
    Session,
    Usage,
)

EXIT = "exit"
"""A container whose command is `exit CODE` ends with that code as soon as it has started."""


class IdleRuntime:
    """Implements the kubelet's runtime interface without any process."""

    limits_processes = False

    def __init__(self, directory: Path, clock: Clock) -> None:
        self._directory = directory
        self._clock = clock
        self._runs: dict[str, dict[str, Run]] = {}
        self._sandboxes: dict[str, Sandbox] = {}
        self._numbers = itertools.count(1)

    def runs(self, pod_uid: str = "") -> Sequence[Run]:
        """Return the latest run of each container of a pod, or of all pods."""
        pods = [self._runs.get(pod_uid, {})] if pod_uid else self._runs.values()
        return [run for runs in pods for run in runs.values()]

    def sandbox(self, pod_uid: str) -> Sandbox | None:
        """Return a pod's sandbox, if it has one."""
        return self._sandboxes.get(pod_uid)

    def create_sandbox(self, pod_uid: str, pod_ip: str) -> Sandbox:
        """Give a pod a new sandbox."""
        self._sandboxes[pod_uid] = Sandbox(str(next(self._numbers)), pod_ip)
        return self._sandboxes[pod_uid]

    def usage(self) -> Mapping[Run, Usage]:
        """Return no measurements."""
        return {}

    def start(self, container: ContainerId, config: ContainerConfig) -> None:
        """Mark the container as running."""
        runs = self._runs.setdefault(container.pod_uid, {})
        if container.name not in runs or runs[container.name].id != container:
            runs[container.name] = Run(
                container,
                Phase.RUNNING,
                self._clock.unix(),
                image=config.image,
                sandbox=config.sandbox,
                failures=config.failures,
            )
            if config.argv[0] == EXIT:
                self._end(container, int(config.argv[1]))

    def signal(self, container: ContainerId, number: int) -> None:
        """Mark the container as exited, as a program without a handler for the signal."""
        self._end(container, 128 + number, number)

    def _end(self, container: ContainerId, code: int, number: int = 0) -> None:
        runs = self._runs.get(container.pod_uid, {})
        run = runs.get(container.name)
        if run is not None and run.id == container and run.phase is Phase.RUNNING:
            now = self._clock.unix()
            runs[container.name] = replace(
                run, phase=Phase.EXITED, finished_at=now, exit_code=code, signal=number
            )

    async def resize(self, container: ContainerId, resources: JsonObject) -> str | None:
        """Refuse."""
        return "idle nodes have no limits"

    async def execute(
        self, container: ContainerId, command: Sequence[str], timeout_s: float
    ) -> tuple[int, str]:
        """Let every command succeed."""
        return 0, ""

    async def command(
        self, container: ContainerId, argv: Sequence[str], *, stdin: bool, tty: bool
    ) -> Session | None:
        """Return None: there are no interactive sessions."""
        return None

    async def attach(self, container: ContainerId) -> Session | None:
        """Return None: there are no interactive sessions."""
        return None

    def forget(self, pod_uid: str) -> None:
        """Forget a pod's runs and sandbox."""
        self._runs.pop(pod_uid, None)
        self._sandboxes.pop(pod_uid, None)

    def directory(self, pod_uid: str) -> Path:
        """Return the pod's directory, creating it if necessary."""
        directory = self._directory / pod_uid
        directory.mkdir(exist_ok=True)
        return directory

    def log_path(self, container: ContainerId) -> Path:
        """Return the same path, at which there is no file, for all containers."""
        return self._directory / "log"
