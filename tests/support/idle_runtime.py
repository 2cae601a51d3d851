"""A fake container runtime: containers start immediately, and exit only when signaled."""

from collections.abc import Sequence
from pathlib import Path
from signal import SIGKILL

from kvstore_kube.kubelet.runtime.interface import (
    ContainerConfig,
    ContainerId,
    Phase,
    Run,
    Session,
)


class IdleRuntime:
    """Implements the kubelet's runtime interface without running any process."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._runs: dict[ContainerId, Run] = {}
        self.started: list[ContainerId] = []
        self.is_stubborn = False
        """Whether containers ignore every signal but SIGKILL."""

    def runs(self, pod_uid: str = "") -> Sequence[Run]:
        """Return the container runs of a pod, or of all pods."""
        return [run for run in self._runs.values() if pod_uid in ("", run.id.pod_uid)]

    def start(self, container: ContainerId, config: ContainerConfig) -> None:
        """Mark the container as running."""
        if container not in self._runs:
            self.started.append(container)
            self._runs[container] = Run(container, Phase.RUNNING, 1.0, image=config.image)

    def signal(self, container: ContainerId, number: int) -> None:
        """Mark the container as exited."""
        if container in self._runs and (number == SIGKILL or not self.is_stubborn):
            image = self._runs[container].image
            self._runs[container] = Run(container, Phase.EXITED, 1.0, 2.0, 143, number, image=image)

    async def execute(
        self, container: ContainerId, command: Sequence[str], timeout_s: float
    ) -> tuple[int, str]:
        """Every command succeeds."""
        return 0, ""

    async def command(
        self, container: ContainerId, argv: Sequence[str], *, stdin: bool, tty: bool
    ) -> Session | None:
        """Interactive sessions are not supported."""
        return None

    async def attach(self, container: ContainerId) -> Session | None:
        """Interactive sessions are not supported."""
        return None

    def forget(self, pod_uid: str) -> None:
        """Forget a pod's runs."""
        self._runs = {key: run for key, run in self._runs.items() if key.pod_uid != pod_uid}

    def directory(self, pod_uid: str) -> Path:
        """Return the pod's directory, creating it if necessary."""
        directory = self._directory / pod_uid
        directory.mkdir(exist_ok=True)
        return directory

    def log_path(self, container: ContainerId) -> Path:
        """All containers share one log file."""
        return self._directory / "log"
