"""The kubelet against a fake API server and runtime, including restarts."""

import asyncio
import contextlib
import json
import signal
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import replace
from pathlib import Path

import pytest

from kvstore_kube.informer.api import Ref
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import CONFIG_MAPS, NODES, PODS, SERVICES
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kubelet.idle_node import EXIT_CODE, IdlePreparation
from kvstore_kube.kubelet.kubelet import Kubelet
from kvstore_kube.kubelet.node import NodeConfig
from kvstore_kube.kubelet.pods import pod_worker
from kvstore_kube.kubelet.runtime.idle_runtime import IdleRuntime
from kvstore_kube.kubelet.runtime.interface import ContainerConfig, ContainerId
from kvstore_kube.kubelet.sandbox.images import Images
from kvstore_kube.kubelet.sandbox.preparation import NodePreparation
from tests.support.kube_fake_api import FakeApi, SettableClock
from tests.support.kube_objects import node, pod
from tests.support.kube_world import CountingEntropy, LateInformers, SilentRecorder


class HookedRuntime(IdleRuntime):
    """A fake runtime whose exec results the test controls."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory, SettableClock())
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

    async def execute(
        self, container: ContainerId, command: Sequence[str], timeout_s: float
    ) -> tuple[int, str]:
        return await self.codes.get(), ""


class Machine:
    """A node whose kubelet can be restarted."""

    def __init__(self, directory: Path, pod_cidr: str = "127.20.1.0/24") -> None:
        self.clock = SettableClock()
        self.api = FakeApi(self.clock)
        self.runtime = HookedRuntime(directory)
        self.config = NodeConfig(
            name="n1",
            address="127.20.1.1",
            port=1,
            directory=directory,
            pod_cidr=pod_cidr,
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
        task = asyncio.ensure_future(self.kubelet().run())
        try:
            yield
        finally:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)

    async def until(self, is_so: Callable[[], bool], *, notifies: bool = True) -> None:
        """Wait for a condition; with `notifies`, deliver pod events to the kubelet meanwhile."""
        async with asyncio.timeout(60):
            while not is_so():
                for late in self.informers.behind() if notifies else ():
                    self.informers.deliver(late)
                await asyncio.sleep(0)

    async def until_running(self, *names: str) -> None:
        async with self.running():
            await self.until(
                lambda: all(self.status(name).get("phase") == "Running" for name in names)
            )


ITERATIONS = 100


def placed(name: str) -> JsonObject:
    one = pod(name, nodeName="n1")
    one["spec"]["containers"][0]["image"] = "busybox"
    return one


async def test_a_pod_keeps_its_address_though_a_newer_one_comes_first_in_the_list(
    tmp_path: Path,
) -> None:
    machine = Machine(tmp_path)
    machine.api.put(PODS, placed("web"))
    await machine.until_running("web")
    address = machine.status("web")["podIP"]
    machine.api.put(PODS, placed("aaa"))
    await machine.until_running("aaa", "web")
    assert machine.status("web")["podIP"] == address
    assert machine.status("aaa")["podIP"] != address


async def test_a_stale_watch_event_does_not_change_the_pod_status(tmp_path: Path) -> None:
    machine = Machine(tmp_path)
    shown = machine.api.put(PODS, placed("web"))
    async with machine.running():
        machine.api.put(PODS, {**shown, "status": {"phase": "Pending"}})
        await machine.until(lambda: machine.status("web")["phase"] == "Running", notifies=False)
        written = machine.status("web")  # the event arrives after the kubelet's own write
        machine.clock.now += 5
        for _ in range(ITERATIONS):
            for late in machine.informers.behind():
                machine.informers.deliver(late)
            await asyncio.sleep(0)
            assert machine.status("web") == written


async def test_a_terminated_pod_releases_its_ip(tmp_path: Path) -> None:
    machine = Machine(tmp_path, pod_cidr="127.20.1.0/30")
    one = placed("first")
    one["spec"]["restartPolicy"] = "Never"
    machine.api.put(PODS, one)
    async with machine.running():
        await machine.until(lambda: machine.status("first").get("phase") == "Running")
        machine.runtime.signal(machine.runtime.started[0], signal.SIGKILL)
        await machine.until(lambda: machine.status("first").get("phase") == "Failed")
        machine.api.put(PODS, placed("second"))
        await machine.until(lambda: machine.status("second").get("phase") == "Running")
    assert machine.status("second")["podIP"] == machine.status("first")["podIP"] == "127.20.1.2"


def mortal(name: str, **metadata: object) -> JsonObject:
    """Return a pod that runs once."""
    one = placed(name)
    one["metadata"] |= metadata
    one["spec"]["restartPolicy"] = "Never"
    return one


async def test_a_pod_held_by_a_finalizer_keeps_its_final_status(tmp_path: Path) -> None:
    machine = Machine(tmp_path)
    machine.api.put(PODS, mortal("job", finalizers=["batch.kubernetes.io/job-tracking"]))

    def held() -> JsonObject:
        return dict(machine.api.collection(PODS).objects["default/job"])

    async with machine.running():
        await machine.until(lambda: machine.status("job").get("phase") == "Running")
        machine.runtime.signal(machine.runtime.started[0], signal.SIGTERM)
        await machine.until(lambda: machine.status("job").get("phase") == "Failed")
        ended = machine.status("job")["containerStatuses"]
        await machine.api.delete(Ref(PODS, "default", "job"))
        await machine.until(lambda: not machine.runtime.runs())  # the kubelet is done with it
        machine.api.put(PODS, {**held(), "metadata": {**held()["metadata"], "labels": {"a": "b"}}})
        machine.api.put(PODS, placed("next"))
        await machine.until(lambda: machine.status("next").get("phase") == "Running")
    await machine.until_running("next")
    assert machine.status("job")["phase"] == "Failed"
    assert machine.status("job")["containerStatuses"] == ended


async def test_a_restarted_kubelet_keeps_the_logs_of_terminated_pods(tmp_path: Path) -> None:
    machine = Machine(tmp_path)
    machine.api.put(PODS, mortal("job"))
    async with machine.running():
        await machine.until(lambda: machine.status("job").get("phase") == "Running")
        machine.runtime.signal(machine.runtime.started[0], signal.SIGTERM)
        await machine.until(lambda: machine.status("job").get("phase") == "Failed")
    before = machine.status("job")
    machine.clock.now += 100
    machine.api.put(PODS, placed("next"))
    await machine.until_running("next")
    assert [run.id.name for run in machine.runtime.runs()] == ["c", "c"], "its log is there"
    assert machine.status("job") == before


async def test_no_hook_failure_prevents_a_container_from_stopping(tmp_path: Path) -> None:
    class Spoiled(HookedRuntime):
        async def execute(
            self, container: ContainerId, command: Sequence[str], timeout_s: float
        ) -> tuple[int, str]:
            raise ValueError("embedded null byte")

    machine = Machine(tmp_path)
    machine.runtime = Spoiled(tmp_path)
    one = placed("web")
    one["spec"]["containers"][0]["lifecycle"] = {"preStop": {"exec": {"command": ["a\0"]}}}
    machine.api.put(PODS, one)
    async with machine.running():
        await machine.until(lambda: machine.status("web").get("phase") == "Running")
        await machine.api.delete(Ref(PODS, "default", "web"))
        await machine.until(lambda: not machine.api.objects(PODS))


@pytest.mark.slow
async def test_a_container_gets_the_minimum_grace_period_after_a_slow_hook(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pod_worker, "GRACE_MIN_S", 0.25)
    machine = Machine(tmp_path)
    signals: list[tuple[int, float]] = []
    end = machine.runtime.signal

    def signalled(container: ContainerId, number: int) -> None:
        signals.append((number, asyncio.get_running_loop().time()))
        end(container, number)

    monkeypatch.setattr(machine.runtime, "signal", signalled)
    machine.runtime.is_stubborn = True
    one = placed("web")
    one["spec"]["terminationGracePeriodSeconds"] = 1
    one["spec"]["containers"][0]["lifecycle"] = {"preStop": {"exec": {"command": ["wait"]}}}
    machine.api.put(PODS, one)
    async with machine.running():
        await machine.until(lambda: machine.status("web").get("phase") == "Running")
        machine.api.put(PODS, deleted(machine.api.objects(PODS)[0], grace_s=1))
        await machine.until(lambda: not machine.api.objects(PODS))
    (first, asked_at), (last, killed_at), *_ = signals
    assert (first, last) == (signal.SIGTERM, signal.SIGKILL)
    assert killed_at - asked_at >= 0.25


def deleted(one: JsonObject, *, grace_s: int) -> JsonObject:
    """Return a pod that is marked for deletion."""
    ending = {"deletionTimestamp": "2026-01-01T00:00:00Z", "deletionGracePeriodSeconds": grace_s}
    return {**one, "metadata": {**one["metadata"], **ending}}


async def test_the_ready_condition_drops_its_reason_when_it_becomes_true(tmp_path: Path) -> None:
    """Conditions that other components set stay untouched."""
    machine = Machine(tmp_path)
    gate = {"type": "example.com/gate", "status": "True", "reason": "Open"}
    unready = {"type": "Ready", "status": "False", "reason": "ContainersNotReady", "message": "c"}
    machine.api.put(PODS, {**placed("web"), "status": {"conditions": [unready, gate]}})

    def conditions() -> dict[str, JsonObject]:
        return {one["type"]: one for one in machine.status("web")["conditions"]}

    async with machine.running():
        await machine.until(lambda: conditions()["Ready"]["status"] == "True")
    assert not {"reason", "message"} & conditions()["Ready"].keys()
    assert conditions()[gate["type"]] == gate


async def test_an_event_reports_why_a_container_restarts(tmp_path: Path) -> None:
    machine = Machine(tmp_path)
    one = placed("web")
    probe = {"exec": {"command": ["is", "well"]}, "failureThreshold": 1}
    one["spec"]["containers"][0] |= {"name": "c", "livenessProbe": probe}
    machine.api.put(PODS, one)

    def messages() -> list[str]:
        return [text for _, reason, text in machine.recorder.events if reason == "Killing"]

    def image() -> str:
        (found,) = machine.status("web").get("containerStatuses") or [{}]
        return str(found.get("image")) if "running" in found.get("state", {}) else ""

    async with machine.running():
        await machine.until(lambda: image() == "busybox")
        shown = machine.api.objects(PODS)[0]
        container = {**shown["spec"]["containers"][0], "image": "busybox:2"}
        machine.api.put(PODS, {**shown, "spec": {**shown["spec"], "containers": [container]}})
        await machine.until(lambda: image() == "busybox:2")
        assert messages() == ["Container c definition changed, will be restarted"]
        machine.runtime.codes.put_nowait(1)
        await machine.until(lambda: len(messages()) > 1)
    assert messages()[1:] == ["Container c failed liveness probe, will be restarted"]


async def test_a_waiting_container_reports_its_reason(tmp_path: Path) -> None:
    """The reason is also reported between start attempts."""
    machine = Machine(tmp_path)
    one = placed("web")
    one["spec"]["containers"][0]["envFrom"] = [{"configMapRef": {"name": "settings"}}]
    machine.api.put(PODS, one)

    def waiting() -> JsonObject:
        found: list[JsonObject] = machine.status("web").get("containerStatuses", [{"state": {}}])
        return dict(found[0]["state"].get("waiting", {}))

    async with machine.running():
        await machine.until(lambda: "reason" in waiting())
        messages = waiting()
        shown = machine.api.objects(PODS)[0]
        machine.api.put(PODS, {**shown, "spec": {**shown["spec"], "priority": 1}})
        await machine.until(lambda: machine.status("web").get("observedGeneration") == 2)
        assert waiting() == messages
    assert messages == {
        "reason": "CreateContainerConfigError",
        "message": 'configmap "settings" not found',
    }


async def test_a_pod_with_a_conflicting_host_port_is_rejected(
    tmp_path: Path,
) -> None:
    def wanting(name: str, address: str) -> JsonObject:
        one = placed(name)
        port = {"containerPort": 80, "hostPort": 8080, "hostIP": address}
        one["spec"]["containers"][0]["ports"] = [port]
        return one

    machine = Machine(tmp_path)
    machine.api.put(PODS, wanting("first", "127.0.0.1"))
    async with machine.running():
        await machine.until(lambda: machine.status("first").get("phase") == "Running")
        machine.api.put(PODS, wanting("aside", "127.0.0.2"))
        machine.api.put(PODS, wanting("second", "0.0.0.0"))
        await machine.until(lambda: machine.status("aside").get("phase") == "Running")
        await machine.until(lambda: machine.status("second").get("phase") == "Failed")
    assert machine.status("second")["reason"] == "NodePorts"
    await machine.until_running("first", "aside")
    assert len(machine.runtime.started) == 2


async def test_no_container_is_started_twice(tmp_path: Path) -> None:
    machine = Machine(tmp_path)
    machine.api.put(PODS, placed("web"))
    await machine.until_running("web")
    await machine.until_running("web")
    assert [one.name for one in machine.runtime.started] == ["c"]


async def test_a_container_counts_as_starting_until_its_hook_has_succeeded(tmp_path: Path) -> None:
    machine = Machine(tmp_path)
    one = placed("web")
    hook = {"exec": {"command": ["warm", "up"]}}
    one["spec"]["containers"][0]["lifecycle"] = {"postStart": hook}
    machine.api.put(PODS, one)

    def state() -> JsonObject:
        found: list[JsonObject] = machine.status("web").get("containerStatuses", [{"state": {}}])
        return dict(found[0]["state"])

    async with machine.running():
        await machine.until(lambda: bool(machine.runtime.started))
        await machine.until(lambda: "waiting" in state())
        assert state()["waiting"]["reason"] == "ContainerCreating"
        machine.runtime.codes.put_nowait(1)
        await machine.until(lambda: len(machine.runtime.started) == 2)  # it was stopped
        machine.runtime.codes.put_nowait(0)
        await machine.until(lambda: "running" in state())
    assert machine.status("web")["containerStatuses"][0]["restartCount"] == 1


async def test_a_post_start_hook_holds_back_the_next_container(tmp_path):
    machine, one = Machine(tmp_path), placed("web")
    hook = {"postStart": {"exec": {"command": ["wait"]}}}
    one["spec"]["containers"].insert(0, {"name": "proxy", "image": "busybox", "lifecycle": hook})
    machine.api.put(PODS, one)
    async with machine.running():
        await machine.until(lambda: "containerStatuses" in machine.status("web"))
        machine.api.put(PODS, placed("other"))  # meanwhile, the first pod is synced again
        await machine.until(lambda: machine.status("other").get("phase") == "Running")
        assert [one.name for one in machine.runtime.started] == ["proxy", "c"]
        machine.runtime.codes.put_nowait(0)
        await machine.until(lambda: machine.status("web")["phase"] == "Running")
    assert len(machine.runtime.started) == 3


async def test_a_corrected_image_ends_the_backoff(tmp_path):
    machine, one = Machine(tmp_path), placed("web")
    one["spec"]["containers"][0]["image"] = "bussybox"
    machine.api.put(PODS, one)
    async with machine.running():
        await machine.until(lambda: "ImagePullBackOff" in str(machine.status("web")))
        stored = await machine.api.get(Ref(PODS, "default", "web"))
        machine.api.put(PODS, {**stored, "spec": placed("web")["spec"]})
        await machine.until(lambda: bool(machine.runtime.started))  # the clock stands still
    assert machine.runtime.configs["c"].image == "busybox"


async def test_a_container_starts_with_the_current_config_map(tmp_path):
    machine, one = Machine(tmp_path), placed("web")
    one["spec"]["containers"][0]["envFrom"] = [{"configMapRef": {"name": "m", "optional": True}}]
    machine.api.put(PODS, one)
    async with machine.running():
        await machine.until(lambda: bool(machine.runtime.started))
        metadata = {"namespace": "default", "name": "m"}
        machine.api.put(CONFIG_MAPS, {"metadata": metadata, "data": {"A": "new"}})
        machine.runtime.signal(machine.runtime.started[0], signal.SIGKILL)
        await machine.until(lambda: len(machine.runtime.started) == 2)
    assert machine.runtime.configs["c"].env["A"] == "new"


async def test_projected_files_of_a_running_pod_are_refreshed(
    tmp_path: Path,
) -> None:
    machine = Machine(tmp_path)
    colour: JsonObject = {"metadata": {"namespace": "default", "name": "colour"}}
    machine.api.put(CONFIG_MAPS, {**colour, "data": {"is": "red"}})
    one = placed("web")
    one["spec"]["volumes"] = [{"name": "colour", "configMap": {"name": "colour"}}]
    one = machine.api.put(PODS, one)
    file = machine.runtime.directory(one["metadata"]["uid"]) / "volumes" / "colour" / "is"

    async with machine.running():
        await machine.until(lambda: machine.status("web").get("phase") == "Running")
        assert file.read_text() == "red"
        machine.api.put(CONFIG_MAPS, {**colour, "data": {"is": "blue"}})
        machine.clock.now += 61
        machine.api.put(PODS, {**one, "metadata": {**one["metadata"], "labels": {"seen": "1"}}})
        await machine.until(lambda: file.read_text() == "blue")
    assert len(machine.runtime.started) == 1


class Manifest:
    """The manifest file of a static pod."""

    def __init__(self, machine: Machine) -> None:
        self._path = machine.config.manifests / "web.yaml"

    def write(self, *, image: str) -> None:
        one = pod("web")
        one["spec"]["containers"][0]["image"] = image
        self._path.write_text(json.dumps(one))

    def spoil(self) -> None:
        self._path.write_text("apiVersion: v1\nkind: Pod\nspec: {containers: 7}")

    def remove(self) -> None:
        self._path.unlink()


@pytest.mark.slow
async def test_a_static_pod_follows_its_manifest_regardless_of_its_mirror(tmp_path: Path) -> None:
    machine = Machine(tmp_path)
    manifest = Manifest(machine)
    started = machine.runtime.started
    mirrors = machine.api.collection(PODS).objects

    def uid() -> str:
        return str(mirrors.get("default/web-n1", {"metadata": {}})["metadata"].get("uid", ""))

    def is_running() -> bool:
        return machine.status("web-n1").get("phase") == "Running"

    manifest.write(image="busybox")
    async with machine.running():
        await machine.until(is_running)
        first = uid()
        machine.api.remove(PODS, "default/web-n1")
        await machine.until(lambda: uid() not in ("", first) and is_running())
    assert len(started) == 1, "only its mirror was gone"
    async with machine.running():
        await machine.until(is_running)
        manifest.write(image="alpine")
        await machine.until(lambda: len(started) == 2)
        await machine.until(is_running)
        manifest.spoil()
        machine.api.remove(PODS, "default/web-n1")
        await machine.until(is_running)
        assert len(started) == 2, "a slip ends no pod, and starts none"
        manifest.remove()
        await machine.until(lambda: not mirrors)
    assert not machine.runtime.runs(), "its containers have ended"


async def test_a_pod_with_an_unsafe_sysctl_is_rejected(tmp_path: Path) -> None:
    one = placed("greedy")
    one["spec"]["securityContext"] = {"sysctls": [{"name": "kernel.msgmax", "value": "1"}]}
    machine = Machine(tmp_path)
    machine.api.put(PODS, one)
    async with machine.running():
        await machine.until(lambda: machine.status("greedy").get("phase") == "Failed")
    assert machine.status("greedy")["reason"] == "SysctlForbidden"


async def test_a_node_that_cannot_mount_rejects_a_volume_at_an_existing_host_path(
    tmp_path: Path,
) -> None:
    machine = Machine(tmp_path)
    work = tmp_path / "work"
    work.mkdir()
    for name, volume, path in (
        ("over-a-folder", {"emptyDir": {}}, work),
        ("elsewhere", {"emptyDir": {}}, tmp_path / "missing"),
        ("same-folder", {"hostPath": {"path": str(work)}}, work),
    ):
        one = placed(name)
        one["spec"]["volumes"] = [{"name": "v", **volume}]
        one["spec"]["containers"][0]["volumeMounts"] = [{"name": "v", "mountPath": str(path)}]
        machine.api.put(PODS, one)

    def outcome() -> str:
        return json.dumps(machine.status("over-a-folder"))

    async with machine.running():
        await machine.until(lambda: "Running" in outcome() or "ConfigError" in outcome())
    await machine.until_running("elsewhere", "same-folder")

    waiting = machine.status("over-a-folder")["containerStatuses"][0]["state"]["waiting"]
    assert f'mount path "{work}" exists on this machine' in waiting["message"]
    assert len(machine.runtime.started) == 2


@pytest.mark.parametrize(
    ("metadata", "phase"),
    [
        ({}, "Running"),
        ({"ownerReferences": [{"kind": "Job", "controller": True}]}, "Succeeded"),
        ({"annotations": {EXIT_CODE: "3"}}, "Failed"),
    ],
)
async def test_an_idle_node_pretends_to_run_any_pod(
    tmp_path: Path, metadata: JsonObject, phase: str
) -> None:
    machine = Machine(tmp_path)
    machine.preparation = IdlePreparation
    machine.config = replace(machine.config, runs_probes=False)
    one, container = mortal("a", **metadata), {"name": "c", "image": "example.org/nothing"}
    host_path = {"path": str(tmp_path / "volume"), "type": "DirectoryOrCreate"}
    one["spec"] |= {
        "initContainers": [container | {"name": "init"}],
        "containers": [container | {"readinessProbe": {"exec": {"command": ["hangs"]}}}],
        "volumes": [{"name": "v", "hostPath": host_path}],
    }
    machine.api.put(PODS, one)
    async with machine.running():
        await machine.until(lambda: machine.status("a").get("phase") == phase)
        await machine.until(
            lambda: machine.status("a")["containerStatuses"][0]["ready"] == (phase == "Running")
        )
    assert not (tmp_path / "volume").exists()


async def test_a_crash_loop_has_a_warning_event(tmp_path):
    machine, one = Machine(tmp_path), placed("web")
    probe = {"exec": {"command": ["false"]}, "failureThreshold": 1}
    one["spec"]["containers"][0]["livenessProbe"] = probe
    machine.api.put(PODS, one)
    for _ in range(2):
        machine.runtime.codes.put_nowait(1)
    async with machine.running():
        await machine.until(lambda: "BackOff" in str(machine.recorder.events))
    assert machine.recorder.events[-1][1:] == ("BackOff", "Back-off restarting failed container c")


async def test_an_event_says_that_a_name_with_a_registry_means_a_process_image(tmp_path):
    machine, one = Machine(tmp_path), placed("web")
    one["spec"]["containers"][0]["image"] = "registry.example/team/busybox:1"
    machine.api.put(PODS, one)
    await machine.until_running("web")
    (text,) = (text for _, reason, text in machine.recorder.events if reason == "Pulled")
    assert "not isolated" in text
