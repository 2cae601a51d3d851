"""Talk with processes: commands beside a container, and the container itself by its witness."""

import asyncio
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

from kvstore_kube.kubelet.runtime import process_runtime, shim
from kvstore_kube.kubelet.runtime.interface import (
    Channel,
    ContainerConfig,
    ContainerId,
    Conversation,
    Phase,
    Size,
)
from kvstore_kube.kubelet.runtime.logs import LogOptions, lines
from kvstore_kube.kubelet.runtime.process_runtime import (
    ProcessRuntime,
    can_mount,
    can_mount_in_user_namespace,
)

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
    return not any(Path(one).exists() for one in paths)


class Running:
    """A container of a runtime of its own."""

    def __init__(self, directory: Path) -> None:
        self.runtime = ProcessRuntime(directory)

    async def start(self, *argv: str, directory: str = "/", **config: Any) -> None:
        env = {"PATH": "/usr/bin:/bin", **config.pop("env", {})}
        self.runtime.start(CONTAINER, ContainerConfig(list(argv), env, directory, **config))
        await _until(lambda: self.runtime.runs("uid")[0].phase is not Phase.STARTING)

    async def until(self, phase: Phase) -> None:
        await _until(lambda: self.runtime.runs("uid")[0].phase is phase)

    async def close(self) -> None:
        """End the container, and wait for its witness."""
        runs = self.runtime.runs("uid")
        if runs and runs[0].phase is not Phase.EXITED:
            self.runtime.signal(CONTAINER, signal.SIGKILL)
        await _until(lambda: not (self.runtime.runs("uid") and self.runtime._shims))

    async def attach(self) -> Conversation:
        found = await self.runtime.attach(CONTAINER)
        assert found is not None
        return found

    async def command(self, *argv: str, hears: bool = True, tty: bool = False) -> Conversation:
        found = await self.runtime.command(CONTAINER, argv, hears=hears, tty=tty)
        assert found is not None
        return found


@pytest.fixture
async def running(tmp_path: Path) -> AsyncIterator[Running]:
    deep = tmp_path / ("deep" * 25)  # longer than the address of a socket may be
    one = Running(deep)
    yield one
    await one.close()


class Heard:
    """Takes what is said."""

    def __init__(self) -> None:
        self.said: dict[Channel, bytes] = {}
        self._news = asyncio.Event()

    async def __call__(self, channel: Channel, data: bytes) -> None:
        self.said[channel] = self.said.get(channel, b"") + data
        self._news.set()

    async def until(self, text: bytes) -> None:
        async with asyncio.timeout(TIMEOUT_S):
            while text not in self.said.get(Channel.STDOUT, b""):
                self._news.clear()
                await self._news.wait()


async def whole(talk: Conversation) -> tuple[dict[Channel, bytes], int]:
    heard = Heard()
    async with asyncio.timeout(TIMEOUT_S):
        await talk.copy_output(heard)
        return heard.said, await talk.ended()


async def test_a_command_hears_says_and_ends_with_its_code(running: Running) -> None:
    await running.start("sleep", "1000")
    talk = await running.command("sh", "-c", "cat; echo no >&2; exit 3")
    big = b"line\n" * 100_000
    saying = asyncio.ensure_future(_say(talk, [big]))
    said, code = await whole(talk)
    await saying
    assert (said[Channel.STDOUT], said[Channel.STDERR], code) == (big, b"no\n", 3)


async def _say(talk: Conversation, pieces: Sequence[bytes]) -> None:
    for piece in pieces:
        await talk.write(piece)
    await talk.end_input()


async def test_what_a_command_leaves_behind_is_not_waited_for(running: Running) -> None:
    await running.start("sleep", "1000")
    talk = await running.command("sh", "-c", "sleep 1000 & echo $!", hears=False)
    said, code = await whole(talk)
    os.kill(int(said[Channel.STDOUT]), signal.SIGKILL)  # it is there: else this fails
    assert code == 0


async def test_a_command_with_a_terminal_sees_the_size_of_the_window(running: Running) -> None:
    await running.start("sleep", "1000")
    script = "trap 'stty size; exit 0' WINCH; echo set $TERM; while :; do sleep 0.05; done"
    talk = await running.command("sh", "-c", script, tty=True)
    heard = Heard()
    copying = asyncio.ensure_future(talk.copy_output(heard))
    await heard.until(b"set xterm")
    talk.resize(Size(width=101, height=33))
    await heard.until(b"33 101")
    assert await talk.ended() == 0
    await copying


async def test_who_hangs_up_ends_the_command(running: Running) -> None:
    await running.start("sleep", "1000")
    talk = await running.command("sleep", "1000")
    talk.hang_up()
    async with asyncio.timeout(TIMEOUT_S):
        assert await talk.ended() == 128 + signal.SIGKILL


async def test_who_attaches_is_heard_and_hears_to_the_end(running: Running) -> None:
    await running.start("sh", "-c", "cat; echo bye >&2", stdin=True)
    one, other = await running.attach(), await running.attach()
    texts = asyncio.gather(whole(one), whole(other))
    # Both are attached when the witness has taken what one of them says: connections are in order.
    big = b"0123456789\n" * 50_000
    await _say(other, [big])
    for said, _ in await texts:
        assert said == {Channel.STDOUT: big, Channel.STDERR: b"bye\n"}
    await running.until(Phase.EXITED)
    assert await running.runtime.attach(CONTAINER) is None


async def test_an_input_for_one_ends_when_that_one_goes(running: Running) -> None:
    await running.start("sh", "-c", "cat > /dev/null; exit 7", stdin=True, stdin_once=True)
    talk = await running.attach()
    await talk.write(b"something")
    talk.hang_up()
    await running.until(Phase.EXITED)
    assert running.runtime.runs("uid")[0].exit_code == 7


async def test_a_container_with_a_terminal_is_typed_to(running: Running) -> None:
    code = "import os; print(os.isatty(0), os.isatty(1)); print(input())"
    await running.start(sys.executable, "-c", f"input(); {code}", stdin=True, tty=True)
    talk = await running.attach()
    heard = Heard()
    copying = asyncio.ensure_future(talk.copy_output(heard))
    await talk.write(b"go\nhello\n")
    await heard.until(b"True True\r\nhello\r\n")
    await copying
    await talk.ended()
    await running.until(Phase.EXITED)
    assert b"hello" in running.runtime.log_path(CONTAINER).read_bytes()


async def test_a_container_and_its_commands_are_who_and_where_the_pod_says(
    running: Running, tmp_path: Path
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
    said, _ = await whole(await running.command("sh", "-c", code))
    assert said[Channel.STDOUT].decode().split("\n") == ["1234", "5 67", "web-0", "refused", ""]
    runs = running.runtime.runs("uid")
    assert runs[0].phase is Phase.RUNNING


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="LD_DEBUG is glibc's")
async def test_a_containers_variables_reach_its_commands_and_not_the_program_that_starts_them(
    running: Running,
) -> None:
    await running.start("sleep", "60", env={"LD_DEBUG": "libs"})  # the loader names each program

    said, _ = await whole(await running.command("env"))

    assert sorted(said[Channel.STDOUT].split()) == [b"LD_DEBUG=libs", b"PATH=/usr/bin:/bin"]
    assert re.findall(rb"initialize program: (.*)", said[Channel.STDERR]) == [b"env"]


async def test_in_a_user_namespace_volumes_hide_the_machines_files(
    running: Running, tmp_path: Path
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
    said, _ = await whole(await running.command("sh", "-c", code))

    assert said[Channel.STDOUT].decode().split() == [str(os.getuid()), "first", "second", "refused"]
    assert [file.name for file in work.iterdir()] == ["notes"]
    assert not new.parent.exists()


async def test_a_last_line_without_an_end_is_kept(running: Running) -> None:
    await running.start("sh", "-c", "echo one; printf abc; exec >&-; sleep 0.2; printf oh >&2")
    await running.until(Phase.EXITED)
    path = running.runtime.log_path(CONTAINER)
    said = [line async for line in lines(path, LogOptions(), lambda: False)]
    assert said == [b"one\n", b"abc", b"oh"]


async def test_a_log_that_has_grown_long_begins_anew_and_loses_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(shim, "_LOG_BYTES_MAX", 1000)
    path = tmp_path / "log"
    log = shim._Log(str(path))
    texts = [b"%d\n" % number for number in range(30)]
    assert log.add(b"stdout", b"".join(texts) + b"rest") == b"rest"
    os.close(log._file)
    assert path.with_name("log.1").stat().st_size < 1100
    assert [line async for line in lines(path, LogOptions(), lambda: False)] == texts


async def test_who_asks_a_container_to_end_asks_its_first_process(running: Running) -> None:
    """Its children are told by it, and end with it at the latest, wherever they hide."""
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


@pytest.mark.skipif(os.getuid() != 0, reason="only a privileged kubelet shows other files")
async def test_volumes_stand_where_the_machine_has_nothing_and_nothing_is_left_there(
    running: Running, tmp_path: Path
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
        f"{tmp_path}/taken": file,  # a directory, for all others
    }
    mounts = {place: str(source) for place, source in reversed(seen.items())}
    await running.start("sleep", "60", mounts=mounts)
    script = (
        f"cat {name}/deep/is {name}/deep/in/the/volume/is {name}.file {tmp_path}/new/mount/is;"
        f"cat {tmp_path}/neighbour {tmp_path}/taken; touch {name}/deep/written; pwd"
    )
    said, code = await whole(await running.command("/bin/sh", "-c", script))
    assert (said, code) == ({Channel.STDOUT: b"hereherea fileherestill herea file/\n"}, 0)
    assert (volume / "written").exists()
    assert _missing(name, f"{name}.file", str(tmp_path / "new"))


@pytest.mark.skipif(os.getuid() != 0, reason="only a privileged kubelet shows other files")
async def test_a_container_works_in_its_directory_though_the_machine_has_none(
    running: Running, tmp_path: Path
) -> None:
    directory = f"/kvstore-{os.getpid()}/of/the/app"
    mounts = {str(tmp_path / "volume"): str(tmp_path)}
    await running.start("sleep", "60", directory=directory, mounts=mounts)
    said, _ = await whole(await running.command("/bin/sh", "-c", "pwd; echo here > file; cat file"))
    assert said == {Channel.STDOUT: f"{directory}\nhere\n".encode()}
    assert _missing(f"/kvstore-{os.getpid()}")


@pytest.mark.skipif(os.getuid() != 0, reason="only a privileged kubelet shows other files")
async def test_a_volume_shows_the_machine_s_file_though_the_pod_has_its_own(
    running: Running, tmp_path: Path
) -> None:
    machines, pods, original = tmp_path / "hosts", tmp_path / "pod", tmp_path / "hosts-original"
    machines.write_text("the machine's")
    pods.write_text("the pod's, ")
    mounts = {str(machines): str(pods), str(original): str(machines)}
    await running.start("cat", str(machines), str(original), mounts=mounts)
    await running.until(Phase.EXITED)
    said = [line async for line in lines(running.runtime.log_path(CONTAINER), LogOptions(), bool)]
    assert said == [b"the pod's, the machine's"]


@pytest.mark.skipif(os.getuid() != 0, reason="only a privileged kubelet shows other files")
async def test_a_container_has_directories_of_its_own(running: Running, tmp_path: Path) -> None:
    shared, mounted = tmp_path / "shared", tmp_path / "mounted"
    for one in (shared, mounted):
        one.mkdir()
        (one / "of-the-machine").touch()
    shared.chmod(0o1777)
    (running.runtime._directory(CONTAINER) / "volumes" / "0").mkdir(parents=True)  # a failed start
    await running.start(
        *("sh", "-c", f"touch {shared}/own; ls {shared} {mounted}; stat -c %a {shared}"),
        mounts={str(mounted): str(mounted)},
        own_directories=[str(shared), str(mounted)],
    )
    await running.until(Phase.EXITED)
    said = [line async for line in lines(running.runtime.log_path(CONTAINER), LogOptions(), bool)]
    assert b"".join(said).decode() == (f"{mounted}:\nof-the-machine\n\n{shared}:\nown\n1777\n")
    assert [one.name for one in shared.iterdir()] == ["of-the-machine"]


@pytest.mark.skipif(os.getuid() != 0, reason="only a privileged kubelet shows other files")
async def test_a_container_says_why_it_ended_in_its_file(running: Running) -> None:
    path = "/dev/termination-log"
    await running.start("sh", "-c", f"printf DONE > {path}", termination_log=path)
    await running.until(Phase.EXITED)
    assert running.runtime.runs("uid")[0].message == "DONE"
    assert _missing(path)


@pytest.mark.parametrize(("code", "message"), [(0, ""), (1, "why\nnot")])
async def test_a_log_may_tell_why_a_container_failed(
    running: Running, code: int, message: str
) -> None:
    script = f"echo why; printf not; exit {code}"
    await running.start("sh", "-c", script, log_explains=True)
    await running.until(Phase.EXITED)
    assert running.runtime.runs("uid")[0].message == message


async def test_a_kubelet_from_before_an_upgrade_can_start_containers(
    running: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It runs the new witness with what it knows: no image."""

    def known(config: ContainerConfig) -> dict[str, Any]:
        return {name: value for name, value in asdict(config).items() if name != "image"}

    monkeypatch.setattr(process_runtime, "asdict", known)
    await running.start("true", image="a")
    await running.until(Phase.EXITED)
    (run,) = running.runtime.runs("uid")
    assert (run.exit_code, run.image) == (0, "")


async def test_of_a_container_that_starts_again_the_last_two_runs_are_kept(
    running: Running,
) -> None:
    for attempt in range(4):
        one = CONTAINER._replace(attempt=attempt)
        running.runtime.start(one, ContainerConfig(["true"], {"PATH": "/usr/bin:/bin"}, "/"))
        await running.until(Phase.EXITED)
    logs = [CONTAINER._replace(attempt=attempt) for attempt in range(4)]
    assert [running.runtime.log_path(one).exists() for one in logs] == [False, False, True, True]


@pytest.mark.skipif(os.getuid() != 0, reason="only a privileged kubelet shows other files")
async def test_a_container_with_a_fixed_root_writes_to_its_volumes_only(
    running: Running, tmp_path: Path
) -> None:
    volume, seen = tmp_path / "volume", f"/kvstore-{os.getpid()}"
    volume.mkdir()
    places = [f"{seen}/file", f"{tmp_path}/file", f"/kvstore-file-{os.getpid()}"]
    script = "; ".join(f"(touch {one}) 2>/dev/null && echo {one}" for one in places)
    await running.start(
        *("sh", "-c", f"{script}; grep NoNewPrivs /proc/self/status; echo > /dev/null"),
        mounts={seen: str(volume)},
        has_fixed_root=True,
        gains_nothing=True,
    )
    await running.until(Phase.EXITED)
    said = [line async for line in lines(running.runtime.log_path(CONTAINER), LogOptions(), bool)]
    assert said == [f"{seen}/file\n".encode(), b"NoNewPrivs:\t1\n"]
    assert (volume / "file").exists()


@pytest.mark.skipif(os.getuid() != 0, reason="only a privileged kubelet changes rights")
async def test_a_container_and_commands_beside_it_have_its_rights_and_settings(
    running: Running,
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
    said = [line async for line in lines(running.runtime.log_path(CONTAINER), LogOptions(), bool)]
    assert said == [b"CapEff:\t0000000000000401\n", f"{wanted}\n".encode()]
    assert _machine_setting() == before
