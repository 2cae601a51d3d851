"""The kubelet against a fake API server and runtime.

A test that takes `machine` runs in every `Way`. Those that count a container's starts are
marked `same_sandbox`, which leaves out the way that restarts all containers.
"""

import asyncio
import json
import signal
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import pytest

from kvstore_kube.informer.api import Ref
from kvstore_kube.informer.resources import CONFIG_MAPS, PODS
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kubelet.idle_node import EXIT_CODE, IdlePreparation
from kvstore_kube.kubelet.pods import run_supervisor
from kvstore_kube.kubelet.runtime.interface import ContainerId
from tests.support.controllers.objects import pod
from tests.unit.kubelet.kubelet_machine import HookedRuntime, Machine, Way, placed

ITERATIONS = 100
same_sandbox = pytest.mark.parametrize("way", [Way.UNDISTURBED, Way.KUBELET_RESTART])


async def test_a_pod_keeps_its_address_though_a_newer_one_comes_first_in_the_list(
    machine: Machine,
) -> None:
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


@same_sandbox
async def test_a_terminated_pod_releases_its_ip(machine: Machine) -> None:
    machine.config = replace(machine.config, pod_cidr="127.20.1.0/30")
    manifest = placed("first")
    manifest["spec"]["restartPolicy"] = "Never"
    machine.api.put(PODS, manifest)
    async with machine.running():
        await machine.until(lambda: machine.status("first").get("phase") == "Running")
        machine.runtime.signal(machine.runtime.started[0], signal.SIGKILL)
        await machine.until(lambda: machine.status("first").get("phase") == "Failed")
        machine.api.put(PODS, placed("second"))
        await machine.until(lambda: machine.status("second").get("phase") == "Running")
    assert machine.status("second")["podIP"] == machine.status("first")["podIP"] == "127.20.1.2"


def mortal(name: str, **metadata: object) -> JsonObject:
    """Return a pod that runs once."""
    manifest = placed(name)
    manifest["metadata"] |= metadata
    manifest["spec"]["restartPolicy"] = "Never"
    return manifest


@same_sandbox
async def test_a_pod_held_by_a_finalizer_keeps_its_final_status(machine: Machine) -> None:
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


@same_sandbox
async def test_a_restarted_kubelet_keeps_the_logs_of_terminated_pods(machine: Machine) -> None:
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


async def test_no_hook_failure_prevents_a_container_from_stopping(
    machine: Machine, tmp_path: Path
) -> None:
    class Spoiled(HookedRuntime):
        async def execute(
            self, container: ContainerId, command: Sequence[str], timeout_s: float
        ) -> tuple[int, str]:
            raise ValueError("embedded null byte")

    machine.runtime = Spoiled(tmp_path)
    manifest = placed("web")
    manifest["spec"]["containers"][0]["lifecycle"] = {"preStop": {"exec": {"command": ["a\0"]}}}
    machine.api.put(PODS, manifest)
    async with machine.running():
        await machine.until(lambda: machine.status("web").get("phase") == "Running")
        await machine.api.delete(Ref(PODS, "default", "web"))
        await machine.until(lambda: not machine.api.objects(PODS))


@pytest.mark.slow
async def test_a_container_gets_the_minimum_grace_period_after_a_slow_hook(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(run_supervisor, "GRACE_MIN_S", 0.25)
    machine = Machine(tmp_path)
    signals: list[tuple[int, float]] = []
    end = machine.runtime.signal

    def signalled(container: ContainerId, number: int) -> None:
        signals.append((number, asyncio.get_running_loop().time()))
        end(container, number)

    monkeypatch.setattr(machine.runtime, "signal", signalled)
    machine.runtime.is_stubborn = True
    manifest = placed("web")
    manifest["spec"]["terminationGracePeriodSeconds"] = 1
    manifest["spec"]["containers"][0]["lifecycle"] = {"preStop": {"exec": {"command": ["wait"]}}}
    machine.api.put(PODS, manifest)
    async with machine.running():
        await machine.until(lambda: machine.status("web").get("phase") == "Running")
        machine.api.put(PODS, deleted(machine.api.objects(PODS)[0], grace_s=1))
        await machine.until(lambda: not machine.api.objects(PODS))
    (first, asked_at), (last, killed_at), *_ = signals
    assert (first, last) == (signal.SIGTERM, signal.SIGKILL)
    assert killed_at - asked_at >= 0.25


def deleted(manifest: JsonObject, *, grace_s: int) -> JsonObject:
    """Return a pod that is marked for deletion."""
    ending = {"deletionTimestamp": "2026-01-01T00:00:00Z", "deletionGracePeriodSeconds": grace_s}
    return {**manifest, "metadata": {**manifest["metadata"], **ending}}


async def test_the_ready_condition_drops_its_reason_when_it_becomes_true(machine: Machine) -> None:
    """Conditions that other components set stay untouched."""
    gate = {"type": "example.com/gate", "status": "True", "reason": "Open"}
    unready = {"type": "Ready", "status": "False", "reason": "ContainersNotReady", "message": "c"}
    machine.api.put(PODS, {**placed("web"), "status": {"conditions": [unready, gate]}})

    def conditions() -> dict[str, JsonObject]:
        return {condition["type"]: condition for condition in machine.status("web")["conditions"]}

    async with machine.running():
        await machine.until(lambda: conditions()["Ready"]["status"] == "True")
    assert not {"reason", "message"} & conditions()["Ready"].keys()
    assert conditions()[gate["type"]] == gate


@same_sandbox
async def test_an_event_reports_why_a_container_restarts(machine: Machine) -> None:
    manifest = placed("web")
    probe = {"exec": {"command": ["is", "well"]}, "failureThreshold": 1}
    manifest["spec"]["containers"][0] |= {"name": "c", "livenessProbe": probe}
    machine.api.put(PODS, manifest)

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


async def test_a_waiting_container_reports_its_reason(machine: Machine) -> None:
    """The reason is also reported between start attempts."""
    manifest = placed("web")
    manifest["spec"]["containers"][0]["envFrom"] = [{"configMapRef": {"name": "settings"}}]
    machine.api.put(PODS, manifest)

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


@same_sandbox
async def test_a_pod_with_a_conflicting_host_port_is_rejected(
    machine: Machine,
) -> None:
    def wanting(name: str, address: str) -> JsonObject:
        manifest = placed(name)
        port = {"containerPort": 80, "hostPort": 8080, "hostIP": address}
        manifest["spec"]["containers"][0]["ports"] = [port]
        return manifest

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


@same_sandbox
async def test_no_container_is_started_twice(machine: Machine) -> None:
    machine.api.put(PODS, placed("web"))
    await machine.until_running("web")
    await machine.until_running("web")
    assert [run.name for run in machine.runtime.started] == ["c"]


@same_sandbox
async def test_a_container_counts_as_starting_until_its_hook_has_succeeded(
    machine: Machine,
) -> None:
    manifest = placed("web")
    hook = {"exec": {"command": ["warm", "up"]}}
    manifest["spec"]["containers"][0]["lifecycle"] = {"postStart": hook}
    machine.api.put(PODS, manifest)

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


@same_sandbox
async def test_a_post_start_hook_holds_back_the_next_container(machine: Machine):
    manifest = placed("web")
    hook = {"postStart": {"exec": {"command": ["wait"]}}}
    manifest["spec"]["containers"].insert(
        0, {"name": "proxy", "image": "busybox", "lifecycle": hook}
    )
    machine.api.put(PODS, manifest)
    async with machine.running():
        await machine.until(lambda: "containerStatuses" in machine.status("web"))
        machine.api.put(PODS, placed("other"))  # meanwhile, the first pod is synced again
        await machine.until(lambda: machine.status("other").get("phase") == "Running")
        assert [run.name for run in machine.runtime.started] == ["proxy", "c"]
        machine.runtime.codes.put_nowait(0)
        await machine.until(lambda: machine.status("web")["phase"] == "Running")
    assert len(machine.runtime.started) == 3


async def test_a_corrected_image_ends_the_backoff(machine: Machine):
    manifest = placed("web")
    manifest["spec"]["containers"][0]["image"] = "bussybox"
    machine.api.put(PODS, manifest)
    async with machine.running():
        await machine.until(lambda: "ImagePullBackOff" in str(machine.status("web")))
        stored = await machine.api.get(Ref(PODS, "default", "web"))
        machine.api.put(PODS, {**stored, "spec": placed("web")["spec"]})
        await machine.until(lambda: bool(machine.runtime.started))  # the clock stands still
    assert machine.runtime.configs["c"].image == "busybox"


@same_sandbox
async def test_a_container_starts_with_the_current_config_map(machine: Machine):
    manifest = placed("web")
    manifest["spec"]["containers"][0]["envFrom"] = [
        {"configMapRef": {"name": "m", "optional": True}}
    ]
    machine.api.put(PODS, manifest)
    async with machine.running():
        await machine.until(lambda: bool(machine.runtime.started))
        metadata = {"namespace": "default", "name": "m"}
        machine.api.put(CONFIG_MAPS, {"metadata": metadata, "data": {"A": "new"}})
        machine.runtime.signal(machine.runtime.started[0], signal.SIGKILL)
        await machine.until(lambda: len(machine.runtime.started) == 2)
    assert machine.runtime.configs["c"].env["A"] == "new"


@same_sandbox
async def test_projected_files_of_a_running_pod_are_refreshed(
    machine: Machine,
) -> None:
    colour: JsonObject = {"metadata": {"namespace": "default", "name": "colour"}}
    machine.api.put(CONFIG_MAPS, {**colour, "data": {"is": "red"}})
    manifest = placed("web")
    manifest["spec"]["volumes"] = [{"name": "colour", "configMap": {"name": "colour"}}]
    manifest = machine.api.put(PODS, manifest)
    file = machine.runtime.directory(manifest["metadata"]["uid"]) / "volumes" / "colour" / "is"

    async with machine.running():
        await machine.until(lambda: machine.status("web").get("phase") == "Running")
        assert file.read_text() == "red"
        machine.api.put(CONFIG_MAPS, {**colour, "data": {"is": "blue"}})
        machine.clock.now += 61
        machine.api.put(
            PODS, {**manifest, "metadata": {**manifest["metadata"], "labels": {"seen": "1"}}}
        )
        await machine.until(lambda: file.read_text() == "blue")
    assert len(machine.runtime.started) == 1


class Manifest:
    """The manifest file of a static pod."""

    def __init__(self, machine: Machine) -> None:
        self._path = machine.config.manifests / "web.yaml"

    def write(self, *, image: str) -> None:
        manifest = pod("web")
        manifest["spec"]["containers"][0]["image"] = image
        self._path.write_text(json.dumps(manifest))

    def spoil(self) -> None:
        self._path.write_text("apiVersion: v1\nkind: Pod\nspec: {containers: 7}")

    def remove(self) -> None:
        self._path.unlink()


@same_sandbox
async def test_a_static_pod_follows_its_manifest_regardless_of_its_mirror(machine: Machine) -> None:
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
        await machine.wait(is_running)  # only this kubelet knows the last valid content
        assert len(started) == 2, "a slip ends no pod, and starts none"
        manifest.remove()
        await machine.until(lambda: not mirrors)
    assert not machine.runtime.runs(), "its containers have ended"


async def test_a_pod_with_an_unsafe_sysctl_is_rejected(machine: Machine) -> None:
    manifest = placed("greedy")
    manifest["spec"]["securityContext"] = {"sysctls": [{"name": "kernel.msgmax", "value": "1"}]}
    machine.api.put(PODS, manifest)
    async with machine.running():
        await machine.until(lambda: machine.status("greedy").get("phase") == "Failed")
    assert machine.status("greedy")["reason"] == "SysctlForbidden"


@same_sandbox
async def test_a_node_that_cannot_mount_rejects_a_volume_at_an_existing_host_path(
    machine: Machine,
    tmp_path: Path,
) -> None:
    work = tmp_path / "work"
    work.mkdir()
    for name, volume, path in (
        ("over-a-folder", {"emptyDir": {}}, work),
        ("elsewhere", {"emptyDir": {}}, tmp_path / "missing"),
        ("same-folder", {"hostPath": {"path": str(work)}}, work),
    ):
        manifest = placed(name)
        manifest["spec"]["volumes"] = [{"name": "v", **volume}]
        manifest["spec"]["containers"][0]["volumeMounts"] = [{"name": "v", "mountPath": str(path)}]
        machine.api.put(PODS, manifest)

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
@same_sandbox
async def test_an_idle_node_pretends_to_run_any_pod(
    machine: Machine, tmp_path: Path, metadata: JsonObject, phase: str
) -> None:
    machine.preparation = IdlePreparation
    machine.config = replace(machine.config, runs_probes=False)
    manifest, container = mortal("a", **metadata), {"name": "c", "image": "example.org/nothing"}
    host_path = {"path": str(tmp_path / "volume"), "type": "DirectoryOrCreate"}
    manifest["spec"] |= {
        "initContainers": [container | {"name": "init"}],
        "containers": [container | {"readinessProbe": {"exec": {"command": ["hangs"]}}}],
        "volumes": [{"name": "v", "hostPath": host_path}],
    }
    machine.api.put(PODS, manifest)
    async with machine.running():
        await machine.until(lambda: machine.status("a").get("phase") == phase)
        await machine.until(
            lambda: machine.status("a")["containerStatuses"][0]["ready"] == (phase == "Running")
        )
    assert not (tmp_path / "volume").exists()


@same_sandbox
async def test_a_crash_loop_has_a_warning_event(machine: Machine):
    manifest = placed("web")
    probe = {"exec": {"command": ["false"]}, "failureThreshold": 1}
    manifest["spec"]["containers"][0]["livenessProbe"] = probe
    machine.api.put(PODS, manifest)
    for _ in range(2):
        machine.runtime.codes.put_nowait(1)
    async with machine.running():
        await machine.until(lambda: "BackOff" in str(machine.recorder.events))
    assert machine.recorder.events[-1][1:] == ("BackOff", "Back-off restarting failed container c")


@same_sandbox
async def test_an_event_says_that_a_name_with_a_registry_means_a_process_image(machine: Machine):
    manifest = placed("web")
    manifest["spec"]["containers"][0]["image"] = "registry.example/team/busybox:1"
    machine.api.put(PODS, manifest)
    await machine.until_running("web")
    (text,) = (text for _, reason, text in machine.recorder.events if reason == "Pulled")
    assert "not isolated" in text
