"""The process runtime with real processes: exec, attach, the shim, logs and mounts."""

import asyncio
import json
import os
import platform
import re
import signal
import sys
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any

import pytest

from kvstore_kube.kubelet import shim
from kvstore_kube.kubelet.runtime import process_runtime
from kvstore_kube.kubelet.runtime.interface import (
    Channel,
    ContainerConfig,
    ContainerId,
    Phase,
    Session,
    Size,
)
from kvstore_kube.kubelet.runtime.logs import LogOptions, lines
from kvstore_kube.kubelet.runtime.process_runtime import (
    ProcessRuntime,
    can_mount,
    can_mount_in_user_namespace,
)
from kvstore_kube.kubelet.runtime.usage import machine_usage

pytestmark = pytest.mark.slow
CONTAINER = ContainerId("uid", "c", 0)
SETTING = "/proc/sys/kernel/shm_rmid_forced"
TIMEOUT_S = 60.0


async def _until(is_so: Callable[[], bool]) -> None:
    async with asyncio.timeout(TIMEOUT_S):
        while not is_so():  # noqa: ASYNC110 - files of another process
            await asyncio.sleep(0.01)


def _machine_setting() -> str:
    return Path(SETTING).read_text()


def _missing(*paths: str) -> bool:
    return not any(Path(path).exists() for path in paths)


class Container:
    """One container in a private runtime."""

    def __init__(self, directory: Path) -> None:
        self.runtime = ProcessRuntime(directory)

    async def start(self, *argv: str, directory: str = "/", **config: Any) -> None:
        env = {"PATH": "/usr/bin:/bin", **config.pop("env", {})}
        self.runtime.start(CONTAINER, ContainerConfig(list(argv), env, directory, **config))
        await _until(lambda: self.runtime.runs("uid")[0].phase is not Phase.STARTING)

    async def until(self, phase: Phase) -> None:
        await _until(lambda: self.runtime.runs("uid")[0].phase is phase)

    async def close(self) -> None:
        """Kill the container, and wait for its shim to exit."""
        runs = self.runtime.runs("uid")
        if runs and runs[0].phase is not Phase.EXITED:
            self.runtime.signal(CONTAINER, signal.SIGKILL)
        await _until(lambda: not (self.runtime.runs("uid") and self.runtime._shims))

    async def attach(self) -> Session:
        found = await self.runtime.attach(CONTAINER)
        assert found is not None
        return found

    async def command(self, *argv: str, stdin: bool = True, tty: bool = False) -> Session:
        found = await self.runtime.command(CONTAINER, argv, stdin=stdin, tty=tty)
        assert found is not None
        return found


@pytest.fixture
async def running(tmp_path: Path) -> AsyncIterator[Container]:
    deep = tmp_path / ("deep" * 25)  # longer than a Unix socket path may be
    container = Container(deep)
    yield container
    await container.close()


class Output:
    """A sink that collects output."""

    def __init__(self) -> None:
        self.captured: dict[Channel, bytes] = {}
        self._news = asyncio.Event()

    async def __call__(self, channel: Channel, data: bytes) -> None:
        self.captured[channel] = self.captured.get(channel, b"") + data
        self._news.set()

    async def until(self, text: bytes) -> None:
        async with asyncio.timeout(TIMEOUT_S):
            while text not in self.captured.get(Channel.STDOUT, b""):
                self._news.clear()
                await self._news.wait()


async def whole(session: Session) -> tuple[dict[Channel, bytes], int]:
    output = Output()
    async with asyncio.timeout(TIMEOUT_S):
        await session.copy_output(output)
        return output.captured, await session.ended()


async def test_exec_passes_stdin_output_and_the_exit_code(running: Container) -> None:
    await running.start("sleep", "1000")
    session = await running.command("sh", "-c", "cat; echo no >&2; exit 3")
    big = b"line\n" * 100_000
    saying = asyncio.ensure_future(_send(session, [big]))
    captured, code = await whole(session)
    await saying
    assert (captured[Channel.STDOUT], captured[Channel.STDERR], code) == (big, b"no\n", 3)


async def _send(session: Session, pieces: Sequence[bytes]) -> None:
    for piece in pieces:
        await session.write(piece)
    await session.end_input()


async def test_exec_does_not_wait_for_background_processes(running: Container) -> None:
    await running.start("sleep", "1000")
    session = await running.command("sh", "-c", "sleep 1000 & echo $!", stdin=False)
    captured, code = await whole(session)
    os.kill(
        int(captured[Channel.STDOUT]), signal.SIGKILL
    )  # fails unless the process is still running
    assert code == 0


async def test_a_command_with_a_terminal_sees_the_size_of_the_window(running: Container) -> None:
    await running.start("sleep", "1000")
    script = "trap 'stty size; exit 0' WINCH; echo set $TERM; while :; do sleep 0.05; done"
    session = await running.command("sh", "-c", script, tty=True)
    output = Output()
    copying = asyncio.ensure_future(session.copy_output(output))
    await output.until(b"set xterm")
    session.resize(Size(width=101, height=33))
    await output.until(b"33 101")
    assert await session.ended() == 0
    await copying


async def test_a_client_disconnect_kills_the_command(running: Container) -> None:
    await running.start("sleep", "1000")
    session = await running.command("sleep", "1000")
    session.hang_up()
    async with asyncio.timeout(TIMEOUT_S):
        assert await session.ended() == 128 + signal.SIGKILL


async def test_attached_clients_can_write_stdin_and_receive_all_output(running: Container) -> None:
    await running.start("sh", "-c", "cat; echo bye >&2", stdin=True, stdin_once=True)
    one, other = await running.attach(), await running.attach()
    texts = asyncio.gather(whole(one), whole(other))
    # Connections are accepted in order, so both are attached once the shim has read this input.
    big = b"0123456789\n" * 50_000
    await _send(other, [big])
    for captured, _ in await texts:
        assert captured == {Channel.STDOUT: big, Channel.STDERR: b"bye\n"}
    await running.until(Phase.EXITED)
    assert await running.runtime.attach(CONTAINER) is None


async def test_without_stdin_once_the_end_of_input_only_detaches(running: Container) -> None:
    await running.start("sh", stdin=True)
    for line in (b"code=7\n", b"exit $code\n"):
        session = await running.attach()
        await _send(session, [line])
        await whole(session)
    await running.until(Phase.EXITED)
    assert running.runtime.runs("uid")[0].exit_code == 7


async def test_stdin_once_closes_stdin_when_the_client_detaches(running: Container) -> None:
    await running.start("sh", "-c", "cat > /dev/null; exit 7", stdin=True, stdin_once=True)
    session = await running.attach()
    await session.write(b"something")
    session.hang_up()
    await running.until(Phase.EXITED)
    assert running.runtime.runs("uid")[0].exit_code == 7


async def test_a_container_with_a_terminal_receives_input(running: Container) -> None:
    code = "import os; print(os.isatty(0), os.isatty(1)); print(input())"
    await running.start(sys.executable, "-c", f"input(); {code}", stdin=True, tty=True)
    session = await running.attach()
    output = Output()
    copying = asyncio.ensure_future(session.copy_output(output))
    await session.write(b"go\nhello\n")
    await output.until(b"True True\r\nhello\r\n")
    await copying
    await session.ended()
    await running.until(Phase.EXITED)
    assert b"hello" in running.runtime.log_path(CONTAINER).read_bytes()


async def test_a_container_and_its_exec_commands_share_the_configured_identity(
    running: Container, tmp_path: Path
) -> None:
    if not can_mount():
        pytest.skip("only a privileged kubelet changes users and mounts")
    (tmp_path / "volume").mkdir()
    seen = str(tmp_path / "seen")
    await running.start(
        "sleep",
        "60",
        identity=[1234, 5, 67],
        hostname="web-0",
        mounts={seen: str(tmp_path / "volume")},
        read_only=[seen],
    )
    code = f"id -u; id -G; hostname; touch {seen}/file 2>/dev/null || echo refused"
    captured, _ = await whole(await running.command("sh", "-c", code))
    assert captured[Channel.STDOUT].decode().split("\n") == ["1234", "5 67", "web-0", "refused", ""]
    runs = running.runtime.runs("uid")
    assert runs[0].phase is Phase.RUNNING


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="LD_DEBUG is glibc's")
async def test_the_container_environment_reaches_exec_commands_but_not_the_enter_script(
    running: Container,
) -> None:
    await running.start("sleep", "60", env={"LD_DEBUG": "libs"})  # the loader logs each executable

    captured, _ = await whole(await running.command("env"))

    assert sorted(captured[Channel.STDOUT].split()) == [b"LD_DEBUG=libs", b"PATH=/usr/bin:/bin"]
    assert re.findall(rb"initialize program: (.*)", captured[Channel.STDERR]) == [b"env"]


async def test_volumes_hide_host_files_in_a_user_namespace(
    running: Container, tmp_path: Path
) -> None:
    if not can_mount_in_user_namespace():
        pytest.skip("this machine does not allow mounts in user namespaces")
    work, new, volume = tmp_path / "work", tmp_path / "new" / "settings", tmp_path / "volume"
    for folder in (work, volume):
        folder.mkdir()
    (work / "notes").touch()
    await running.start(
        *("sh", "-c", f"rm -f {work}/*; touch {work}/first; exec sleep 60"),
        mounts={str(work): str(volume), str(new): str(volume)},
        read_only=[str(new)],
        has_user_namespace=True,
    )
    await _until((volume / "first").exists)

    code = f"id -u; touch {work}/second; ls {new}; touch {new}/third 2>/dev/null || echo refused"
    captured, _ = await whole(await running.command("sh", "-c", code))

    assert captured[Channel.STDOUT].decode().split() == [
        str(os.getuid()),
        "first",
        "second",
        "refused",
    ]
    assert [file.name for file in work.iterdir()] == ["notes"]
    assert not new.parent.exists()


async def test_a_last_line_without_a_newline_is_kept(running: Container) -> None:
    await running.start("sh", "-c", "echo one; printf abc; exec >&-; sleep 0.2; printf oh >&2")
    await running.until(Phase.EXITED)
    path = running.runtime.log_path(CONTAINER)
    captured = [line async for line in lines(path, LogOptions(), lambda: False)]
    assert captured == [b"one\n", b"abc", b"oh"]


async def test_log_rotation_loses_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shim, "_LOG_BYTES_MAX", 1000)
    path = tmp_path / "log"
    log = shim._Log(str(path))
    texts = [b"%d\n" % number for number in range(30)]
    assert log.add(b"stdout", b"".join(texts) + b"rest") == b"rest"
    os.close(log._file)
    assert path.with_name("log.1").stat().st_size < 1100
    assert [line async for line in lines(path, LogOptions(), lambda: False)] == texts


async def test_sigterm_goes_only_to_the_main_process(running: Container) -> None:
    """Its children are killed when it exits, even if they left its process group."""
    child = "trap 'echo child was told' TERM; echo $$; while :; do sleep 0.05; done"
    parent = f'trap "sleep 0.3; exit 7" TERM; setsid sh -c "{child}" & while :; do sleep 0.05; done'
    await running.start("sh", "-c", parent.replace("$$", "\\$\\$"))
    log = running.runtime.log_path(CONTAINER)
    await _until(lambda: log.exists() and bool(log.read_bytes()))
    pid = int(log.read_bytes().split()[-1])
    running.runtime.signal(CONTAINER, signal.SIGTERM)
    await running.until(Phase.EXITED)
    assert running.runtime.runs("uid")[0].exit_code == 7
    assert b"told" not in log.read_bytes()
    assert _missing(f"/proc/{pid}")


@pytest.mark.needs("root")  # only a privileged kubelet shows other files
async def test_missing_mount_points_are_created_without_modifying_the_host(
    running: Container, tmp_path: Path
) -> None:
    volume, file = tmp_path / "volume", tmp_path / "file"
    volume.mkdir()
    (volume / "is").write_text("here")
    file.write_text("a file")
    name = f"/kvstore-{os.getpid()}"
    (tmp_path / "neighbour").write_text("still here")
    (tmp_path / "taken").mkdir()
    seen = {
        f"{name}/deep": volume,
        f"{name}/deep/in/the/volume": volume,
        f"{name}.file": file,
        f"{tmp_path}/new/mount": volume,
        f"{tmp_path}/taken": file,  # a directory on the host
    }
    mounts = {place: str(source) for place, source in reversed(seen.items())}
    await running.start("sleep", "60", mounts=mounts)
    script = (
        f"cat {name}/deep/is {name}/deep/in/the/volume/is {name}.file {tmp_path}/new/mount/is;"
        f"cat {tmp_path}/neighbour {tmp_path}/taken; touch {name}/deep/written; pwd"
    )
    captured, code = await whole(await running.command("/bin/sh", "-c", script))
    assert (captured, code) == ({Channel.STDOUT: b"hereherea fileherestill herea file/\n"}, 0)
    assert (volume / "written").exists()
    assert _missing(name, f"{name}.file", str(tmp_path / "new"))


@pytest.mark.needs("root")  # only a privileged kubelet shows other files
async def test_a_missing_working_directory_is_created_for_the_container(
    running: Container, tmp_path: Path
) -> None:
    directory = f"/kvstore-{os.getpid()}/of/the/app"
    mounts = {str(tmp_path / "volume"): str(tmp_path)}
    await running.start("sleep", "60", directory=directory, mounts=mounts)
    captured, _ = await whole(
        await running.command("/bin/sh", "-c", "pwd; echo here > file; cat file")
    )
    assert captured == {Channel.STDOUT: f"{directory}\nhere\n".encode()}
    assert _missing(f"/kvstore-{os.getpid()}")


@pytest.mark.needs("root")  # only a privileged kubelet shows other files
async def test_a_host_path_volume_shows_the_host_file_that_another_mount_hides(
    running: Container, tmp_path: Path
) -> None:
    machines, pods, original = tmp_path / "hosts", tmp_path / "pod", tmp_path / "hosts-original"
    machines.write_text("the machine's")
    pods.write_text("the pod's, ")
    mounts = {str(machines): str(pods), str(original): str(machines)}
    await running.start("cat", str(machines), str(original), mounts=mounts)
    await running.until(Phase.EXITED)
    captured = [
        line async for line in lines(running.runtime.log_path(CONTAINER), LogOptions(), bool)
    ]
    assert captured == [b"the pod's, the machine's"]


@pytest.mark.needs("root")  # only a privileged kubelet shows other files
async def test_image_volumes_are_private_directories(running: Container, tmp_path: Path) -> None:
    shared, mounted = tmp_path / "shared", tmp_path / "mounted"
    for folder in (shared, mounted):
        folder.mkdir()
        (folder / "of-the-machine").touch()
    shared.chmod(0o1777)
    (running.runtime._directory(CONTAINER) / "volumes" / "0").mkdir(parents=True)  # a failed start
    await running.start(
        *("sh", "-c", f"touch {shared}/own; ls {shared} {mounted}; stat -c %a {shared}"),
        mounts={str(mounted): str(mounted)},
        own_directories=[str(shared), str(mounted)],
    )
    await running.until(Phase.EXITED)
    captured = [
        line async for line in lines(running.runtime.log_path(CONTAINER), LogOptions(), bool)
    ]
    assert b"".join(captured).decode() == (f"{mounted}:\nof-the-machine\n\n{shared}:\nown\n1777\n")
    assert [path.name for path in shared.iterdir()] == ["of-the-machine"]


@pytest.mark.needs("root")  # only a privileged kubelet shows other files
async def test_the_termination_message_comes_from_its_file(running: Container) -> None:
    path = "/dev/termination-log"
    await running.start("sh", "-c", f"printf DONE > {path}", termination_log=path)
    await running.until(Phase.EXITED)
    assert running.runtime.runs("uid")[0].message == "DONE"
    assert _missing(path)


@pytest.mark.parametrize(("code", "message"), [(0, ""), (1, "why\nnot")])
async def test_the_termination_message_can_fall_back_to_the_log(
    running: Container, code: int, message: str
) -> None:
    script = f"echo why; printf not; exit {code}"
    await running.start("sh", "-c", script, log_explains=True)
    await running.until(Phase.EXITED)
    assert running.runtime.runs("uid")[0].message == message


async def test_a_kubelet_from_before_an_upgrade_can_start_containers(
    running: Container, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """The old kubelet starts the new shim with a configuration that lacks the newer keys."""
    newer = ("image", "read_only_trees", "warnings", "stop_signal", "sandbox", "failures")

    def known(config: ContainerConfig) -> dict[str, Any]:
        return {name: value for name, value in asdict(config).items() if name not in newer}

    monkeypatch.setattr(process_runtime, "asdict", known)
    (volume := tmp_path / "volume").mkdir()
    mounts = {str(tmp_path / "mounted"): str(volume)} if can_mount() else {}
    await running.start("true", image="a", mounts=mounts)
    await running.until(Phase.EXITED)
    (run,) = running.runtime.runs("uid")
    assert (run.exit_code, run.image) == (0, "")


async def test_only_the_last_two_runs_of_a_container_are_kept(
    running: Container,
) -> None:
    for attempt in range(4):
        container = CONTAINER._replace(attempt=attempt)
        running.runtime.start(container, ContainerConfig(["true"], {"PATH": "/usr/bin:/bin"}, "/"))
        await running.until(Phase.EXITED)
    logs = [CONTAINER._replace(attempt=attempt) for attempt in range(4)]
    assert [running.runtime.log_path(container).exists() for container in logs] == [
        False,
        False,
        True,
        True,
    ]


@pytest.mark.needs("root")  # only a privileged kubelet shows other files
async def test_a_read_only_root_filesystem_leaves_only_volumes_writable(
    running: Container, tmp_path: Path
) -> None:
    volume, seen = tmp_path / "volume", f"/kvstore-{os.getpid()}"
    volume.mkdir()
    places = [f"{seen}/file", f"{tmp_path}/file", f"/kvstore-file-{os.getpid()}"]
    script = "; ".join(f"(touch {place}) 2>/dev/null && echo {place}" for place in places)
    await running.start(
        *("sh", "-c", f"{script}; grep NoNewPrivs /proc/self/status; echo > /dev/null"),
        mounts={seen: str(volume)},
        has_fixed_root=True,
        gains_nothing=True,
    )
    await running.until(Phase.EXITED)
    captured = [
        line async for line in lines(running.runtime.log_path(CONTAINER), LogOptions(), bool)
    ]
    assert captured == [f"{seen}/file\n".encode(), b"NoNewPrivs:\t1\n"]
    assert (volume / "file").exists()


@pytest.mark.needs("root")  # only a privileged kubelet changes rights
async def test_a_container_and_its_exec_commands_share_capabilities_and_sysctls(
    running: Container,
) -> None:
    shown = f"grep CapEff /proc/self/status; cat {SETTING}"
    before = _machine_setting()
    wanted = "1" if before == "0\n" else "0"
    await running.start(
        *("sh", "-c", f"{shown}; sleep 60"),
        capabilities=[0, 10],
        kernel_settings={"kernel.shm_rmid_forced": wanted, "net.ipv4.none": "not written"},
    )
    await running.until(Phase.RUNNING)
    assert await running.runtime.execute(CONTAINER, ["sh", "-c", shown], 20) == (
        0,
        f"CapEff:\t0000000000000401\n{wanted}\n",
    )
    running.runtime.signal(CONTAINER, signal.SIGKILL)
    await running.until(Phase.EXITED)
    captured = [
        line async for line in lines(running.runtime.log_path(CONTAINER), LogOptions(), bool)
    ]
    assert captured == [b"CapEff:\t0000000000000401\n", f"{wanted}\n".encode()]
    assert _machine_setting() == before


async def test_usage_includes_the_orphans_of_a_container(running: Container) -> None:
    work = "import time\nx = b'x' * (50 << 20)\nwhile time.process_time() < 0.15: pass\n"
    script = '("$0" -S -c "$1" &); sleep 100'
    await running.start("sh", "-c", script, sys.executable, f"{work}time.sleep(100)")

    def is_counted() -> bool:
        (usage,) = running.runtime.usage().values()
        return usage.cpu_s >= 0.1 and usage.working_set_bytes > 50 << 20

    await _until(is_counted)
    assert machine_usage().working_set_bytes > 50 << 20
    await running.close()
    assert running.runtime.usage() == {}


async def test_a_sandbox_outlasts_the_kubelet_but_not_a_stop(tmp_path: Path) -> None:
    container = Container(tmp_path)
    sandbox = container.runtime.create_sandbox("uid", "127.0.0.2")
    await container.start("sleep", "60", sandbox=sandbox.id, failures=3)
    successor = ProcessRuntime(tmp_path)
    assert successor.sandbox("uid") == sandbox
    successor.kill_all()
    await container.close()
    assert successor.sandbox("uid") is None
    assert [(run.sandbox, run.failures) for run in successor.runs()] == [(sandbox.id, 3)]
    assert successor.create_sandbox("uid", "127.0.0.2") != sandbox


async def test_a_sandbox_without_identity_lasts_while_a_container_runs(running: Container) -> None:
    await running.start("sleep", "60")
    assert running.runtime.sandbox("uid") == ("", "")
    await running.close()
    assert running.runtime.sandbox("uid") is None


async def test_after_a_reboot_no_sandbox_is_left_and_no_process_is_ours(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    runtime = ProcessRuntime(tmp_path)
    runtime.create_sandbox("uid", "127.0.0.2")
    directory = runtime.log_path(CONTAINER).parent
    directory.mkdir(parents=True)
    stranger = {"pid": os.getpid(), "born": shim.start_time(os.getpid()), "boot": shim.boot_id()}
    (directory / "running.json").write_text(json.dumps({**stranger, "started_at": 1.0}))
    for unsynced in ("config.json", "exited.json"):
        (directory / unsynced).touch()
    monkeypatch.setattr(shim, "boot_id", lambda: "next")
    assert runtime.sandbox("uid") is None
    assert [run.reason for run in runtime.runs()] == ["ContainerStatusUnknown"]


async def test_a_container_is_stopped_with_the_signal_of_its_spec(running: Container) -> None:
    await running.start("sleep", "60", stop_signal=signal.SIGUSR1)
    running.runtime.signal(CONTAINER, signal.SIGTERM)
    await running.until(Phase.EXITED)
    assert running.runtime.runs()[0].signal == signal.SIGUSR1
