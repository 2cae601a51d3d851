"""A kubelet with a fake API server and runtime, on a node that can be restarted."""

import asyncio
import contextlib
import signal
from collections.abc import AsyncIterator, Callable, Sequence
from enum import StrEnum
from itertools import pairwise
from pathlib import Path

from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import NODES, PODS, SERVICES
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kube_api.validation.pods.status import status_errors
from kvstore_kube.kubelet.kubelet import Kubelet
from kvstore_kube.kubelet.node import NodeConfig
from kvstore_kube.kubelet.runtime.idle_runtime import IdleRuntime
from kvstore_kube.kubelet.runtime.interface import ContainerConfig, ContainerId
from kvstore_kube.kubelet.sandbox.images import Images
from kvstore_kube.kubelet.sandbox.preparation import NodePreparation
from tests.support.controllers.fake_api import FakeApi, SettableClock
from tests.support.controllers.objects import node, pod
from tests.support.controllers.world import CountingEntropy, LateInformers, SilentRecorder


class Way(StrEnum):
    """What happens to a node each time that a test has waited for something."""

    UNDISTURBED = "undisturbed"
    KUBELET_RESTART = "kubelet-restart"
    STOP_AND_UP = "stop-and-up"


class HookedRuntime(IdleRuntime):
    """A fake runtime whose exec results the test controls."""

    def __init__(self, directory: Path, clock: SettableClock | None = None) -> None:
        super().__init__(directory, clock or SettableClock())
        self.codes: asyncio.Queue[int] = asyncio.Queue()
        self.started: list[ContainerId] = []
        self.configs: dict[str, ContainerConfig] = {}
        self.is_stubborn = False
        """Whether containers ignore every signal but SIGKILL."""

    def start(self, container: ContainerId, config: ContainerConfig) -> None:
        if container not in (run.id for run in self.runs()):
            self.started.append(container)
            self.configs[container.name] = config
        super().start(container, config)

    def signal(self, container: ContainerId, number: int) -> None:
        if number == signal.SIGKILL or not self.is_stubborn:
            super().signal(container, number)

    def exit(self, name: str, code: int) -> None:
        """Let the container of this name exit."""
        (run,) = (run for run in self.runs() if run.id.name == name)
        self._end(run.id, code)

    def end_all(self) -> None:
        """Do what `local stop` does."""
        self._sandboxes.clear()
        for run in self.runs():
            self._end(run.id, 128 + signal.SIGTERM, signal.SIGTERM)

    async def execute(
        self, container: ContainerId, command: Sequence[str], timeout_s: float
    ) -> tuple[int, str]:
        return await self.codes.get(), ""


class Machine:
    """A node whose kubelet can be restarted."""

    def __init__(self, directory: Path, way: Way = Way.UNDISTURBED) -> None:
        self.way = way
        self.clock = SettableClock()
        self.api = FakeApi(self.clock)
        self.runtime = HookedRuntime(directory, self.clock)
        self.config = NodeConfig(
            name="n1",
            address="127.20.1.1",
            port=1,
            directory=directory,
            pod_cidr="127.20.1.0/24",
            manifests=directory / "manifests",
        )
        self.config.manifests.mkdir()
        self.node: JsonObject = {}
        self.api.put(NODES, node("n1"))
        self.informers = LateInformers(self.api)
        self.recorder = SilentRecorder()
        self.preparation: type[NodePreparation] = NodePreparation

    def kubelet(self) -> Kubelet:
        informers = self.informers = LateInformers(self.api)
        environment = Environment(self.api, informers, self.recorder, self.clock, CountingEntropy())
        images = Images(self.config.directory)
        services = informers.store(SERVICES)
        preparation = self.preparation(
            self.api,
            self.runtime,
            images,
            self.clock,
            self.node,
            services=services,
            can_mount=False,
        )
        made = Kubelet(environment, self.runtime, preparation, self.config)
        informers.relist()
        return made

    def status(self, name: str) -> JsonObject:
        found = self.api.collection(PODS).objects.get(f"default/{name}", {})
        return dict(found.get("status") or {})

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Run a kubelet inside the block."""
        self._start()
        try:
            yield
        finally:
            await self._stop()

    def _start(self) -> None:
        self._kubelet = self.kubelet()
        self._task = asyncio.ensure_future(self._kubelet.run())

    async def _stop(self) -> None:
        self._task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await self._task

    async def disturb(self) -> None:
        """Restart in this machine's way, and wait until the kubelet has reported on all pods."""
        if self.way is Way.UNDISTURBED:
            return
        await self._stop()
        if self.way is Way.STOP_AND_UP:
            self.runtime.end_all()
        self._start()
        await asyncio.sleep(0)
        workers = self._kubelet._workers.values()
        await self.wait(lambda: all(worker._written or worker.is_static for worker in workers))

    async def until(self, is_so: Callable[[], bool], *, notifies: bool = True) -> None:
        """Wait for a condition, disturb the node, and wait for it again."""
        await self.wait(is_so, notifies=notifies)
        await self.disturb()
        await self.wait(is_so, notifies=notifies)

    async def wait(self, is_so: Callable[[], bool], *, notifies: bool = True) -> None:
        """Wait for a condition; with `notifies`, deliver pod events to the kubelet meanwhile."""
        async with asyncio.timeout(60):
            while not is_so():
                assert not self._task.done(), self._task.exception()
                for late in self.informers.behind() if notifies else ():
                    self.informers.deliver(late)
                await asyncio.sleep(0)

    def elapse(self, seconds: float) -> None:
        """Advance the clock, and wake the pod workers, whose timers do not follow it."""
        self.clock.now += seconds
        for worker in self._kubelet._workers.values():
            worker.update(worker.pod)

    def history(self, name: str) -> list[JsonObject]:
        """Return all versions of a pod."""
        versions = (event.object for _, event in self.api.collection(PODS).log)
        return [version for version in versions if version["metadata"]["name"] == name]

    def check_statuses(self) -> None:
        """Assert that a real API server would have accepted the states of all containers."""
        for name in {stored["metadata"]["name"] for stored in self.api.objects(PODS)}:
            for old, new in pairwise(self.history(name)):
                assert "non-terminated" not in str(list(status_errors(new, old)))

    async def until_running(self, *names: str) -> None:
        async with self.running():
            await self.until(
                lambda: all(self.status(name).get("phase") == "Running" for name in names)
            )


def placed(name: str) -> JsonObject:
    """Return a pod that is bound to the machine."""
    bound = pod(name, nodeName="n1")
    bound["spec"]["containers"][0]["image"] = "busybox"
    return bound
