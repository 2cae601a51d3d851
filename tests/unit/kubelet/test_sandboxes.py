"""In the same sandbox, containers keep their status; in a new one, a pod starts over."""

import json

import pytest

from kvstore_kube.informer.api import Ref
from kvstore_kube.informer.resources import PODS
from kvstore_kube.kubelet.sandbox.preparation import NodePreparation
from tests.unit.kubelet.kubelet_machine import Way, placed

INIT = {"name": "init", "image": "busybox"}
SIDECAR = {"name": "side", "image": "busybox", "restartPolicy": "Always"}
PROBE = {"exec": {"command": ["probe"]}}


def web(*inits, policy="Always", **container):
    pod = placed("web")
    pod["spec"] |= {"restartPolicy": policy, "initContainers": list(inits)}
    pod["spec"]["containers"][0] |= container
    return pod


def shown(machine, name, pod="web"):
    status = machine.status(pod)
    statuses = [*status.get("containerStatuses", []), *status.get("initContainerStatuses", [])]
    return next((found for found in statuses if found["name"] == name), {"state": {}})


def waiting(machine, name):
    return shown(machine, name)["state"].get("waiting", {})


def starts(machine):
    return " ".join(f"{run.name}{run.attempt}" for run in machine.runtime.started)


def condition(pod, kind):
    conditions = pod.get("status", {}).get("conditions", [])
    return any(found["type"] == kind and found["status"] == "True" for found in conditions)


def is_running(machine, name):
    return any(run.id.name == name and not run.finished_at for run in machine.runtime.runs())


async def initialize(machine, pod="web"):
    """Let the init container succeed if it runs, and wait for the main container."""
    await machine.wait(lambda: is_running(machine, "init") or is_running(machine, "c"))
    machine.runtime.exit("init", 0)
    await machine.wait(lambda: is_running(machine, "c") and shown(machine, "c", pod).get("ready"))


async def crash(machine):
    """Let the main container crash, and return the backoff that follows."""
    await machine.wait(lambda: "running" in shown(machine, "c")["state"])
    count = shown(machine, "c")["restartCount"]
    machine.runtime.exit("c", 1)
    await machine.wait(
        lambda: shown(machine, "c")["restartCount"] > count or "message" in waiting(machine, "c")
    )
    return waiting(machine, "c").get("message", "back-off 0s").split()[1]


@pytest.mark.parametrize("policy", ["Always", "OnFailure"])
async def test_init_containers_and_sidecars_run_once_in_each_sandbox(machine, policy):
    machine.api.put(PODS, web(INIT, SIDECAR, policy=policy))
    async with machine.running():
        await initialize(machine)
        for _ in range(3):
            await machine.disturb()
            if machine.way is Way.STOP_AND_UP:
                assert waiting(machine, "c") == {"reason": "PodInitializing"}
                assert shown(machine, "c")["lastState"]["terminated"]["exitCode"] == 143
                assert not condition(machine.history("web")[-1], "Initialized")
            await initialize(machine)
    rounds = 4 if machine.way is Way.STOP_AND_UP else 1
    assert starts(machine) == " ".join(f"init{n} side{n} c{n}" for n in range(rounds))
    assert shown(machine, "init")["restartCount"] == rounds - 1
    assert "CrashLoopBackOff" not in str(machine.history("web"))


async def test_a_static_pod_starts_over_too(machine):
    (machine.config.manifests / "web.yaml").write_text(json.dumps(web(INIT)))
    async with machine.running():
        await initialize(machine, "web-n1")
        await machine.disturb()
        await initialize(machine, "web-n1")
    assert starts(machine) == "init0 c0" + " init1 c1" * (machine.way is Way.STOP_AND_UP)


@pytest.mark.parametrize(
    ("policy", "code", "phase"),
    [("OnFailure", 0, "Succeeded"), ("Never", 0, "Succeeded"), ("Never", 1, "Failed")],
)
@pytest.mark.parametrize("is_reported", [True, False])
async def test_a_finished_pod_does_not_run_again(machine, policy, code, phase, is_reported):
    machine.api.put(PODS, web(INIT, SIDECAR, policy=policy))
    async with machine.running():
        await initialize(machine)
        machine.runtime.exit("c", code)
        if not is_reported:
            await machine.disturb()
        await machine.wait(lambda: machine.status("web")["phase"] == phase)
        final = machine.status("web")
        await machine.disturb()
    assert machine.status("web") == final
    assert condition({"status": final}, "Initialized")
    assert starts(machine) == "init0 side0 c0"


@pytest.mark.parametrize("interrupted", ["init", "c"])
async def test_a_pod_that_never_restarts_fails_with_its_sandbox(machine, interrupted):
    machine.api.put(PODS, web(INIT, policy="Never"))
    async with machine.running():
        await machine.wait(lambda: is_running(machine, "init"))
        if interrupted == "c":
            await initialize(machine)
        before = starts(machine)
        await machine.disturb()
    assert (machine.status("web")["phase"] == "Failed") == (machine.way is Way.STOP_AND_UP)
    assert starts(machine) == before


async def test_a_container_that_has_succeeded_stays_so_while_the_others_start_over(machine):
    pod = web(INIT, policy="OnFailure")
    pod["spec"]["containers"].append({"name": "done", "image": "busybox"})
    machine.api.put(PODS, pod)
    async with machine.running():
        await initialize(machine)
        machine.runtime.exit("done", 0)
        await machine.disturb()
        await initialize(machine)
        await machine.wait(lambda: "terminated" in shown(machine, "done")["state"])
    assert starts(machine) == "init0 c0 done0" + " init1 c1" * (machine.way is Way.STOP_AND_UP)


@pytest.mark.parametrize("way", [Way.STOP_AND_UP])
async def test_an_init_container_that_fails_only_in_the_new_sandbox_shows_it(machine):
    machine.api.put(PODS, web(INIT, policy="OnFailure"))
    async with machine.running():
        await initialize(machine)
        await machine.disturb()
        for attempt in (1, 2):
            await machine.wait(lambda: starts(machine).endswith(f"init{attempt}"))  # noqa: B023
            machine.runtime.exit("init", 1)
        await machine.wait(lambda: waiting(machine, "init").get("reason") == "CrashLoopBackOff")


async def test_a_backoff_lasts_as_long_as_the_sandbox(machine):
    machine.api.put(PODS, web())
    async with machine.running():
        assert [await crash(machine), await crash(machine)] == ["0s", "10s"]
        await machine.disturb()
        if machine.way is Way.STOP_AND_UP:
            assert [await crash(machine), await crash(machine)] == ["0s", "10s"]
        assert "back-off 10s" in waiting(machine, "c")["message"]
        machine.elapse(10)
        assert await crash(machine) == "20s"


async def test_ten_steady_minutes_reset_the_backoff_for_good(machine):
    machine.api.put(PODS, web())
    async with machine.running():
        for expected in ("0s", "10s", "20s"):
            assert await crash(machine) == expected
            machine.elapse(20)
        await machine.until(lambda: "running" in shown(machine, "c")["state"])
        machine.elapse(600)
        assert [await crash(machine), await crash(machine)] == ["0s", "10s"]


@pytest.mark.parametrize("probe", ["startupProbe", "readinessProbe"])
async def test_a_running_container_keeps_its_probe_results(machine, probe):
    machine.api.put(PODS, web(**{probe: PROBE}))
    async with machine.running():
        await machine.until(lambda: "running" in shown(machine, "c")["state"])
        assert not any(condition(version, "Ready") for version in machine.history("web"))
        machine.runtime.codes.put_nowait(0)
        await machine.wait(lambda: shown(machine, "c")["ready"])
        since = len(machine.history("web"))
        await machine.disturb()
    is_adopted = machine.way is not Way.STOP_AND_UP
    later = machine.history("web")[since:]
    assert all(condition(version, "Ready") == is_adopted for version in later)
    assert shown(machine, "c")["ready"] == is_adopted


async def test_a_post_start_hook_runs_until_it_has_succeeded_once_in_each_run(machine):
    machine.api.put(PODS, web(lifecycle={"postStart": PROBE}))
    async with machine.running():
        await machine.until(lambda: is_running(machine, "c") and bool(waiting(machine, "c")))
        assert not shown(machine, "c")["ready"]
        machine.runtime.codes.put_nowait(0)
        await machine.wait(lambda: shown(machine, "c")["ready"])
        await machine.disturb()
    assert shown(machine, "c")["ready"] == (machine.way is not Way.STOP_AND_UP)


async def test_a_sidecar_restarts_alone_for_a_new_image(machine):
    machine.api.put(PODS, web(SIDECAR))
    async with machine.running():
        await machine.until(lambda: shown(machine, "c").get("ready"))
        before, stored = len(machine.runtime.started), machine.history("web")[-1]
        spec = {**stored["spec"], "initContainers": [SIDECAR | {"image": "alpine"}]}
        machine.api.put(PODS, {**stored, "spec": spec})
        await machine.wait(lambda: shown(machine, "side")["image"] == "alpine")
    assert [run.name for run in machine.runtime.started[before:]] == ["side"]


async def test_a_deleted_pod_does_not_start_over(machine):
    machine.api.put(PODS, web(INIT))
    async with machine.running():
        await initialize(machine)
        await machine.api.delete(Ref(PODS, "default", "web"))
        await machine.disturb()
        await machine.wait(lambda: not machine.runtime.runs() and not machine.api.objects(PODS))
    assert starts(machine) == "init0 c0"


async def test_a_pod_that_loses_its_network_is_stopped_in_order_and_starts_over(machine):
    lost, alive_at_reset = set(), []

    class Losing(NodePreparation):
        def is_intact(self, pod):
            return not lost

        async def reset(self, pod):
            alive_at_reset.extend(name for name in ("side", "c") if is_running(machine, name))
            lost.clear()

    machine.preparation = Losing
    machine.api.put(PODS, web(INIT, SIDECAR))
    async with machine.running():
        await initialize(machine)
        lost.add("network")
        await machine.disturb()
        machine.elapse(60)
        await machine.wait(lambda: is_running(machine, "init"))
        await initialize(machine)
    assert starts(machine) == "init0 side0 c0 init1 side1 c1"
    assert not alive_at_reset
    stops = [text for _, reason, text in machine.recorder.events if reason == "Killing"]
    expected = ["Stopping container c", "Stopping container side"]
    assert stops == ([] if machine.way is Way.STOP_AND_UP else expected)
    assert [reason for _, reason, _ in machine.recorder.events].count("SandboxChanged") == 1


async def test_a_pod_keeps_its_address_though_its_status_was_never_written(machine):
    machine.api.put(PODS, web())
    await machine.until_running("web")
    before = machine.status("web")
    machine.api.put(PODS, {**machine.history("web")[-1], "status": {}})
    machine.api.put(PODS, placed("aaa"))
    async with machine.running():
        await machine.wait(lambda: "podIP" in machine.status("web"))
    assert machine.status("web")["podIP"] == before["podIP"]
    assert shown(machine, "c")["containerID"] == before["containerStatuses"][0]["containerID"]
