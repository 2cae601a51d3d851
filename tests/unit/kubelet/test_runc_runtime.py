"""Containers in the real runc, from a pod's spec on: as root, or rootless for any other user."""

import asyncio
import json
import os
import shutil
import signal
import subprocess
from collections.abc import AsyncIterator, Iterator
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pytest

from kvstore_kube.kubelet.bundle import Bundle
from kvstore_kube.kubelet.oci import sources
from kvstore_kube.kubelet.oci.store import ImageStore, StoredImage
from kvstore_kube.kubelet.pods.probes import ContainerHealth, NetworkProber, Probe
from kvstore_kube.kubelet.pods.resizing import resized
from kvstore_kube.kubelet.runtime.cgroups import MOUNT, control_groups
from kvstore_kube.kubelet.runtime.interface import CannotStart, ContainerId, Phase, Run, Size
from kvstore_kube.kubelet.runtime.runc_runtime import RuncRuntime, why_unavailable
from kvstore_kube.kubelet.sandbox.container_config import PodFacts
from kvstore_kube.kubelet.sandbox.isolated_config import isolated_config
from kvstore_kube.kubelet.sandbox.preparation import LoadedSources
from tests.support.containers.oci_images import archive, base
from tests.support.kube.nodes import processes
from tests.support.programs import need
from tests.unit.kubelet.test_process_runtime import Output, _until, whole

pytestmark = pytest.mark.slow
needs_root = pytest.mark.needs("root")
ROOT = {"runAsUser": 0}


@pytest.fixture(scope="module")
def image(tmp_path_factory: pytest.TempPathFactory) -> StoredImage:
    need("runc", "skopeo", "umoci")
    if why := why_unavailable():
        pytest.skip(why)
    directory = tmp_path_factory.mktemp("images")
    config = {
        "User": "app",
        "Cmd": ["sleep", "999"],
        "StopSignal": "QUIT",
        "Volumes": {"/tmp": {}, "/absent": {}},
    }
    file = archive(directory / "base.tar", base(), **config)
    return asyncio.run(sources.load_archive(ImageStore(directory), file, "base"))


class Pod:
    """A pod with the volumes `data` and `settings`, in a private runtime."""

    def __init__(self, directory: Path, image: StoredImage) -> None:
        self.runtime, self.image = RuncRuntime(directory / "a b:c", control_groups(MOUNT)), image
        volumes = [{"name": "data", "emptyDir": {}}, {"name": "settings", "configMap": {}}]
        mounts = {name: str(directory / name) for name in ("data", "settings")}
        for path in mounts.values():
            Path(path).mkdir()
        self.spec: dict[str, Any] = {"volumes": volumes}
        pod = {"metadata": {"name": "web"}, "spec": self.spec}
        self._facts = PodFacts(pod, "", "", mounts=mounts, can_mount=os.geteuid() == 0)

    async def start(self, name: str = "c", **container: Any) -> ContainerId:
        config = isolated_config(container, self.image, self._facts, LoadedSources())
        self.runtime.start(ContainerId("uid", name, 0), config)
        await _until(lambda: self.run(name).phase is not Phase.STARTING)
        return self.run(name).id

    def run(self, name: str = "c") -> Run:
        return next(run for run in self.runtime.runs() if run.id.name == name)

    async def ended(self) -> Run:
        await _until(lambda: self.run().phase is Phase.EXITED)
        return self.run()

    async def sh(self, script: str, name: str = "c") -> str:
        assert self.run(name).phase is Phase.RUNNING, self.run(name).message
        return (await self.runtime.execute(self.run(name).id, ["sh", "-c", script], 60))[1].strip()


@pytest.fixture
async def pod(tmp_path: Path, image: StoredImage) -> AsyncIterator[Pod]:
    yield (started := Pod(tmp_path, image))
    started.runtime.end_all()
    for shim in started.runtime._shims.values():
        shim.wait()
    started.runtime.forget("uid")
    started.runtime._remover.shutdown()
    assert traces(tmp_path) == []


def traces(directory: Path) -> list[object]:
    mounts = [word for word in Path("/proc/mounts").read_text().split() if f"{directory}/" in word]
    return [*mounts, *directory.glob("*/pods/*"), *directory.glob("*/trash/*")]


async def test_a_container_sees_neither_files_nor_processes_of_the_machine(pod: Pod) -> None:
    await pod.start(securityContext=ROOT)
    assert "No such file" in await pod.sh(f"cat {__file__}")
    assert await pod.sh("exec ps -o comm") == "COMMAND\nsleep\nps"
    status = (await pod.sh("cat /proc/1/status")).splitlines()
    assert {"Seccomp:\t2", "CapEff:\t00000000a80425fb"} <= set(status)


async def test_a_container_has_its_images_user_and_its_own_files(pod: Pod) -> None:
    await pod.start()
    await pod.start("other")
    assert await pod.sh("hostname; cat /etc/hostname") == "web\nweb"
    if os.geteuid() == 0:
        assert await pod.sh("echo $(id -u) $(id -G) $HOME") == "70 71 50 /home/app"
    assert "CapEff:\t0000000000000000" in await pod.sh("cat /proc/1/status")
    assert await pod.sh("touch /tmp/own /dev/shm/shared") == ""
    assert await pod.sh("find /tmp /dev/shm -type f", "other") == "/dev/shm/shared"
    assert pod.run().image_id == pod.image.id


@needs_root
async def test_the_containers_of_a_pod_share_an_ipc_namespace(pod: Pod) -> None:
    await pod.start()
    await pod.start("other", securityContext={"privileged": True})
    first, second = [await pod.sh("stat -Lc %i /proc/self/ns/ipc", name) for name in ("c", "other")]
    assert int(first) == int(second) != os.stat("/proc/self/ns/ipc").st_ino  # noqa: PTH116


@needs_root
async def test_a_shared_pid_namespace_outlives_containers_and_hides_the_machine(pod: Pod) -> None:
    need("catatonit")
    pod.spec["shareProcessNamespace"] = True
    await pod.start(command=["sh", "-c", "setsid tail -f /dev/null & exec sleep 999"])
    await pod.start(
        "other",
        command=["sh"],
        stdin=True,
        securityContext={**ROOT, "capabilities": {"add": ["SYS_PTRACE"]}},
    )
    assert await pod.sh("echo $(ls /proc/1/root/)", "other") == "dev pause proc sys"
    await pod.sh("until killall sleep; do :; done", "other")
    assert (await pod.ended()).signal == signal.SIGTERM
    script = "while pidof tail >/dev/null; do :; done; exec ps -o comm"
    assert (await pod.sh(script, "other")).split() == ["COMMAND", "pause", "sh", "ps"]
    group = Path(Bundle(f"{pod.runtime.directory('uid')}/pause").cgroup("memory"))
    assert (group / "cgroup.procs").exists()
    pod.runtime.end_all()
    assert not (group / "cgroup.procs").exists()


async def test_only_volumes_for_data_are_writable_under_a_read_only_root(
    pod: Pod, tmp_path: Path
) -> None:
    (tmp_path / "data/part").mkdir()
    mounts = [
        {"name": "data", "mountPath": "/data", "subPath": "part"},
        {"name": "settings", "mountPath": "/settings"},
    ]
    await pod.start(volumeMounts=mounts, securityContext={**ROOT, "readOnlyRootFilesystem": True})
    script = (
        "for d in /etc /data /settings /tmp /absent; do touch $d/a 2>/dev/null && echo $d; done"
    )
    assert await pod.sh(script) == "/data\n/tmp\n/absent"
    assert (tmp_path / "data/part/a").exists()


async def test_volumes_can_be_mounted_inside_a_config_map(pod: Pod, tmp_path: Path) -> None:
    (tmp_path / "data/file").write_text("x")
    mounts = [
        {"name": "settings", "mountPath": "/conf/"},
        {"name": "data", "mountPath": "/conf/certs"},
        {"name": "data", "mountPath": "/conf/more/one", "subPath": "file"},
    ]
    await pod.start(volumeMounts=mounts)
    assert await pod.sh("cat /conf/certs/file /conf/more/one") == "xx"


async def test_a_nul_byte_is_refused_without_showing_the_value(pod: Pod) -> None:
    with pytest.raises(CannotStart, match=r'^variable "A" has a NUL byte$'):
        await pod.start(env=[{"name": "A", "value": "top\0secret"}])
    assert (await pod.runtime.execute(await pod.start(), ["a\0"], 60))[0] == 126


async def test_a_start_that_a_killed_kubelet_began_is_repeated(pod: Pod) -> None:
    (pod.runtime.directory("uid") / "containers/c/0/bundle/volumes/0").mkdir(parents=True)
    assert pod.runtime.runs() == []
    await pod.start()
    assert await pod.sh("echo started") == "started"


@pytest.mark.skipif(os.uname().machine != "x86_64", reason="names an architecture")
async def test_the_seccomp_profile_covers_32_bit_programs(pod: Pod) -> None:
    file = pod.runtime.log_path(await pod.start()).with_name("bundle") / "config.json"
    assert "SCMP_ARCH_X86" in json.loads(file.read_text())["linux"]["seccomp"]["architectures"]


@pytest.mark.parametrize(("added", "output"), [([], "not permitted"), (["SYS_ADMIN"], "inside")])
async def test_under_runtime_default_new_namespaces_need_sys_admin(pod, added, output):
    profile = {"seccompProfile": {"type": "RuntimeDefault"}, "capabilities": {"add": added}}
    await pod.start(securityContext=ROOT | profile)
    assert output in await pod.sh("unshare -U echo inside | cat")


async def test_a_read_only_volume_may_be_on_a_nosuid_filesystem(pod):
    with TemporaryDirectory(dir="/dev/shm") as pod._facts.mounts["settings"]:
        await pod.start(
            volumeMounts=[{"name": "settings", "mountPath": "/s"}], securityContext=ROOT
        )
        assert "Read-only" in await pod.sh("touch /s/a")


@pytest.mark.parametrize(("requests", "score"), [({}, 1000), ({"memory": "1Gi"}, 750)])
async def test_the_oom_killer_prefers_containers_with_small_requests(pod, requests, score):
    container = {"name": "c", "resources": {"requests": requests}}
    pod.spec["containers"], pod._facts.allocatable["memory"] = [container], "4Gi"
    await pod.start(**container)
    own = int(await asyncio.to_thread(Path("/proc/self/oom_score_adj").read_text))
    assert int(await pod.sh("cat /proc/1/oom_score_adj")) == max(score, own)


@pytest.mark.parametrize("name", ["SIGRTMIN+3", "rtmax-27", "37"])
async def test_a_stop_signal_may_be_a_real_time_one(pod: Pod, name: str) -> None:
    image = pod.image._replace(config=pod.image.config | {"StopSignal": name})
    isolation = isolated_config({}, image, pod._facts, LoadedSources()).isolation
    assert isolation is not None
    assert isolation.stop_signal == 37


async def test_a_sub_path_that_has_become_a_link_is_not_mounted(pod: Pod, tmp_path: Path) -> None:
    (tmp_path / "data/part").symlink_to(tmp_path)
    await pod.start(volumeMounts=[{"name": "data", "mountPath": "/data", "subPath": "part"}])
    assert (await pod.ended()).message == 'subPath "part" leaves the volume'


async def test_what_cannot_start_says_why(pod: Pod) -> None:
    with pytest.raises(CannotStart, match="Localhost"):
        await pod.start(securityContext={"seccompProfile": {"type": "Localhost"}})
    assert pod.runtime.runs() == []
    await pod.start(command=["absent"])
    assert pod.run().reason == "StartError"
    assert '"absent": executable file not found' in pod.run().message


async def test_a_container_gets_its_images_stop_signal(pod: Pod) -> None:
    script = "trap 'echo bye >/dev/end; exit 3' QUIT; echo ready >/dev/stdout; sleep 999 & wait"
    container = await pod.start(command=["sh", "-c", script], terminationMessagePath="/dev/end")
    await _until(lambda: "stdout F ready" in pod.runtime.log_path(container).read_text())
    pod.runtime.signal(container, signal.SIGTERM)
    assert ((await pod.ended()).exit_code, pod.run().message) == (3, "bye\n")


async def test_exec_and_attach_have_terminals_that_can_be_resized(pod: Pod) -> None:
    container = await pod.start(command=["sh"], stdin=True, tty=True)
    command = await pod.runtime.command(container, ["sh"], stdin=True, tty=True)
    for session, code in ((command, 4), (await pod.runtime.attach(container), 0)):
        assert session is not None
        session.resize(Size(91, 17))
        await session.write(b"until stty size | grep 91; do sleep 0.1; done; exit 4\n")
        captured, ended = await whole(session)
        assert (b"17 91" in b"".join(captured.values()), ended) == (True, code)
    assert (await pod.ended()).exit_code == 4


async def test_a_command_ends_when_its_client_hangs_up(pod: Pod) -> None:
    marker, output = f"sleep 98{os.getpid()}", Output()
    argv = ["sh", "-c", f"echo ready; {marker}"]
    session = await pod.runtime.command(await pod.start(), argv, stdin=False, tty=False)
    assert session is not None
    assert any(pod.runtime.directory("uid").rglob("exec-*")), "its PID is known from the start"
    copying = asyncio.ensure_future(session.copy_output(output))
    await output.until(b"ready")
    session.hang_up()
    await copying
    await _until(lambda: not processes(marker))


@needs_root
async def test_memory_is_measured_limited_and_resized(pod: Pod) -> None:
    script = (
        "until test -e /tmp/go; do sleep 0.1; done; dd if=/dev/zero of=/dev/null bs=99M count=1"
    )
    limits = {"memory": "40Mi", "cpu": "500m"}
    await pod.start(command=["sh", "-c", script], resources={"limits": limits})
    assert "50000" in await pod.sh("cd /sys/fs/cgroup; cat cpu.max cpu/cpu.cfs_quota_us")
    await pod.sh("dd if=/dev/zero of=/dev/shm/a bs=1M count=10")
    assert 10 << 20 < pod.runtime.usage()[pod.run()].working_set_bytes < 40 << 20
    assert "uses more" in str(await pod.runtime.resize(pod.run().id, {"limits": {"memory": "8Mi"}}))
    larger = {"resources": {"limits": {"memory": "60Mi", "cpu": "500m"}}}
    assert resized(larger, pod.run()) == {"memory"}
    assert await pod.runtime.resize(pod.run().id, larger["resources"]) is None
    assert resized(larger, pod.run()) == set()
    assert str(60 << 20) in await pod.sh(
        "cd /sys/fs/cgroup; cat memory.max memory/*.limit_in_bytes"
    )
    await pod.sh("touch /tmp/go")
    assert (await pod.ended()).reason == "OOMKilled"


@needs_root
async def test_a_container_whose_shim_was_killed_is_still_removed(pod: Pod) -> None:
    container = await pod.start()
    group = Path(Bundle(str(pod.runtime.log_path(container).parent)).cgroup("memory"))
    pod.runtime._shims[container].kill()
    assert await pod.sh("echo alive") == "alive"
    assert (group / "cgroup.procs").exists()
    pod.runtime.end_all()
    assert not (group / "cgroup.procs").exists()


async def test_a_local_program_runs_as_an_image(pod: Pod, tmp_path: Path) -> None:
    pod.image = await sources.load_program(ImageStore(tmp_path), Path("/usr/bin/id"), "id", "7:8")
    container = await pod.start(securityContext={"runAsNonRoot": True})
    await pod.ended()
    expected = "uid=0 gid=0" if os.geteuid() else "uid=7 gid=8"
    assert expected in pod.runtime.log_path(container).read_text()


@pytest.fixture
def small_disk(tmp_path: Path, image: StoredImage) -> Iterator[Path]:
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1m", "small", tmp_path], check=True)
    yield tmp_path
    subprocess.run(["umount", "--lazy", tmp_path], check=True)


@needs_root
async def test_a_full_disk_stops_new_containers_but_not_running_ones(
    small_disk: Path, pod: Pod
) -> None:
    await pod.start(securityContext=ROOT)
    assert "No space" in await pod.sh("cat /dev/zero > /tmp/full")
    with pytest.raises(OSError, match="No space"):  # whatever that command has freed at its end
        (small_disk / "rest").write_bytes(bytes(1 << 20))
    assert await pod.sh("head -c 200000 /dev/zero > /proc/1/fd/1 && echo logged") == "logged"
    with pytest.raises(OSError, match="No space"):
        await pod.start("other")
    await pod.sh("rm /tmp/full")
    await pod.start("other")
    assert await pod.sh("echo started", "other") == "started"


@pytest.fixture
def on_an_overlay(small_disk: Path) -> Iterator[None]:
    subprocess.run(["mount", "-o", "remount,size=64m", small_disk], check=True)
    for name in "luw":
        (small_disk / name).mkdir()
    command = ["mount", "-t", "overlay", "-o", "lowerdir=l,upperdir=u,workdir=w", "none", "."]
    subprocess.run(command, cwd=small_disk, check=True)
    yield
    subprocess.run(["umount", "--lazy", small_disk], check=True)


@needs_root
async def test_the_copy_of_an_image_ends_with_its_container(on_an_overlay: None, pod: Pod) -> None:
    container, directory = await pod.start(), pod.runtime.directory("uid")
    assert any(directory.rglob("passwd"))
    pod.runtime.signal(container, signal.SIGKILL)
    assert (await pod.ended()).signal == signal.SIGKILL
    assert not any(directory.rglob("passwd"))


@pytest.mark.parametrize("timeout_s", [0, 0.01, 0.5], ids=["spawning", "starting", "running"])
async def test_a_probe_that_times_out_is_killed_with_its_children(pod, timeout_s):
    execute = partial(pod.runtime.execute, await pod.start())
    action = {"exec": {"command": ["sh", "-c", "sleep 500 & wait"]}}
    probe = Probe(action, 0, 1, timeout_s, 1, 1)
    assert "timed out" in await NetworkProber("", {}, execute).probe(probe)
    await _until(lambda: not pod.runtime._commands)
    assert "sleep 500" not in await pod.sh("ps -o args")


async def test_a_liveness_probe_whose_program_is_missing_does_not_count(pod):
    probe = {"exec": {"command": ["curl"]}, "failureThreshold": 1, "timeoutSeconds": 60}
    container, events = {"livenessProbe": probe}, []
    prober = NetworkProber("", container, partial(pod.runtime.execute, await pod.start()))
    health = ContainerHealth(container, prober, lambda: None, lambda _, why: events.append(why))
    probing = asyncio.ensure_future(health.run())
    await _until(lambda: events)
    probing.cancel()
    assert events[0].startswith("exec failed:")
    assert '"curl": executable file not found' in events[0]
    assert health.failed_probe is None


async def test_run_as_non_root_needs_a_numeric_user(pod):
    with pytest.raises(CannotStart, match=r"non-numeric user \(app\)"):
        await pod.start(securityContext={"runAsNonRoot": True})
    await pod.start(securityContext={"runAsNonRoot": True, "runAsUser": 70})
    assert pod.run().phase is Phase.RUNNING


async def test_a_container_has_no_keyrings(pod, tmp_path):
    need("perl")
    keyctl = {"x86_64": 250, "aarch64": 219}[os.uname().machine]
    pod.image = await sources.load_program(ImageStore(tmp_path), Path(shutil.which("perl")), "perl")
    await pod.start(args=["-e", f"exit(syscall({keyctl}, 0, -3, 1) < 0 ? 7 : 0)"])
    assert (await pod.ended()).exit_code == 7
