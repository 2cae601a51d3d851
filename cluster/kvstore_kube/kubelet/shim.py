"""The shim of one container run: starts the container, writes its log, and records its exit.

This is a script, `shim.py DIRECTORY`, that outlives the kubelet. Every container has one, so it
imports little and runs without site-packages. It reads `config.json` from the directory, and writes
`running.json` and finally `exited.json`, each atomically by rename. Clients that connect to the
`attach` socket receive the container's subsequent output, and can write to its stdin if it has one.
"""

import ctypes
import errno
import fcntl
import json
import os
import resource
import select
import signal
import socket
import struct
import sys
import termios
import time
import warnings  # noqa: F401  # execvpe imports it, possibly after a mount hides the stdlib
from contextlib import suppress
from datetime import UTC, datetime
from functools import cache
from typing import Any

if not __package__:  # run as a script, with only the standard library on the path
    sys.path.append(__file__.rpartition("/kvstore_kube/")[0])
from kvstore_kube.kubelet.bundle import Bundle
from kvstore_kube.kubelet.namespaces import (
    MountNamespace,
    enter_network,
    set_hostname,
    set_sysctls,
)
from kvstore_kube.kubelet.privileges import drop_privileges

_PR_SET_CHILD_SUBREAPER = 36
_LINE_BYTES_MAX = 16384
_LOG_BYTES_MAX = 10 << 20
_UNSENT_BYTES_MAX = 1 << 20
_DRAIN_TIMEOUT_S = 5.0
"""The timeout for flushing attached clients, and for removing the cgroup, after the exit."""
_FRAME = struct.Struct(">BI")
"""The frame header on the attach socket: channel and payload size."""
_STDIN, _RESIZE, _CLOSE = 0, 4, 255
_FILES_MAX = 256
"""An upper bound on the shim's file descriptor numbers."""
_CHANNELS = {b"stdout": 1, b"stderr": 2}


def main(directory: str) -> None:
    """Start and supervise the run that `directory` describes."""
    with open(os.path.join(directory, "config.json")) as file:
        config = json.load(file)
    streams = _Streams(config)
    listener = _listen(directory)
    # As a subreaper, the shim adopts the container's orphaned processes.
    ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    # During an upgrade, an old kubelet, which writes fewer keys, may start the new shim.
    running = {"image": config.get("image", ""), "boot": boot_id()}
    log, bundle = _Log(config["log"]), Bundle(directory)
    try:
        if isolation := config.get("isolation"):
            running |= {key: isolation[key] for key in ("image_id", "resources", "stop_signal")}
            pid = _start_with_runc(config, streams, bundle)
        else:
            pid = _start_process(config, streams, directory)
        if config.get("stop_signal"):
            running["stop_signal"] = config["stop_signal"]
        running |= {"pid": pid, "born": start_time(pid), "started_at": time.time()}
        _write(directory, "running.json", running)
    except OSError as error:
        bundle.delete()
        _end_children()
        failed = {"exit_code": 128, "signal": 0, "finished_at": time.time()}
        _write(directory, "exited.json", {**failed, "start_error": str(error)})
        return
    ended = _Pump(streams, log, pid, listener, stdin_once=config["stdin_once"]).run()
    listener.close()  # before recording the exit, so that no client can attach after seeing it
    code, number = os.waitstatus_to_exitcode(ended), 0
    if code < 0:
        code, number = 128 - code, -code
    group = config.get("control_group", "")
    memory = group or bundle.cgroup("memory")
    is_out_of_memory = code != 0 and bool(memory) and _was_oom_killed(memory)
    if group:
        remove_group(group)
    bundle.delete()
    exited = {"exit_code": code, "signal": number, "finished_at": time.time()}
    _write(directory, "exited.json", {**exited, "is_out_of_memory": is_out_of_memory})


def _start_process(config: dict[str, Any], streams: "_Streams", directory: str) -> int:
    begun, end_of_setup = os.pipe()
    pid = os.fork()
    if pid == 0:
        fcntl.fcntl(end_of_setup, fcntl.F_DUPFD_CLOEXEC, _FILES_MAX)
        _become_container(config, streams, directory)
    streams.close_theirs()
    # Wait until exec closes the pipe. A command that joined the container earlier would get the
    # host's files, network and privileges.
    os.close(end_of_setup)
    os.read(begun, 1)
    os.close(begun)
    return pid


def _start_with_runc(config: dict[str, Any], streams: "_Streams", bundle: Bundle) -> int:
    pid, terminal = bundle.start(config["runc_name"], config, streams.theirs)
    streams.close_theirs()
    if terminal is not None and streams.input is not None:
        os.set_blocking(terminal, False)
        os.dup2(terminal, streams.input, inheritable=False)  # the container's replaces ours
        os.close(terminal)
    return pid


class _Streams:
    """Both ends of the container's stdio, as pipes or a terminal."""

    def __init__(self, config: dict[str, Any]) -> None:
        if config["tty"]:
            ours, theirs = os.openpty()
            self.theirs = (theirs, theirs, theirs)
            self.input: int | None = ours
            self.outputs = {ours: b"stdout"}
        else:
            out, err = os.pipe(), os.pipe()
            stdin_pipe = os.pipe() if config["stdin"] else (os.open(os.devnull, os.O_RDONLY), None)
            self.theirs = (stdin_pipe[0], out[1], err[1])
            self.input = stdin_pipe[1]
            self.outputs = {out[0]: b"stdout", err[0]: b"stderr"}
        self.is_terminal = bool(config["tty"])
        if self.input is not None:
            os.set_blocking(self.input, False)

    def close_theirs(self) -> None:
        for descriptor in set(self.theirs):
            os.close(descriptor)


def _listen(directory: str) -> socket.socket:
    """Listen on the attach socket, via /proc/self/fd because the real path may be too long."""
    listener = socket.socket(socket.AF_UNIX)
    descriptor = os.open(directory, os.O_RDONLY)
    listener.bind(f"/proc/self/fd/{descriptor}/attach")
    os.close(descriptor)
    listener.listen(4)
    listener.settimeout(0)
    return listener


def start_time(pid: int) -> int:
    """Return a process's start time in ticks since boot, which detects PID reuse."""
    with open(f"/proc/{pid}/stat", "rb") as file:
        return int(file.read().rpartition(b")")[2].split()[19])


@cache
def boot_id() -> str:
    """Return the ID of this boot of the machine."""
    with open("/proc/sys/kernel/random/boot_id") as file:
        return file.read().strip()


def _become_container(config: dict[str, Any], streams: _Streams, directory: str) -> None:
    """Set up this child process and exec the container. Errors go to the container's stderr."""
    os.setsid()
    for number, descriptor in enumerate(streams.theirs):
        os.dup2(descriptor, number)
    os.closerange(3, _FILES_MAX)
    if streams.is_terminal:
        fcntl.ioctl(0, termios.TIOCSCTTY, 0)
    try:
        for number in (signal.SIGPIPE, signal.SIGINT, signal.SIGTERM):
            signal.signal(number, signal.SIG_DFL)
        if group := config.get("control_group", ""):
            with open(os.path.join(group, "cgroup.procs"), "w") as file:
                file.write("0")  # this process
        _set_up_namespaces(config, directory)
        if config["memory_bytes_max"] and not group:
            limit = config["memory_bytes_max"]
            resource.setrlimit(resource.RLIMIT_DATA, (limit, limit))
        drop_privileges(config)
        os.chdir(config["working_directory"])
        os.execvpe(config["argv"][0], config["argv"], config["env"])  # noqa: S606 - that is its job
    except OSError as error:
        os.write(2, f"{config['argv'][0]}: {error}\n".encode())
        os._exit(127 if isinstance(error, FileNotFoundError) else 126)


def _set_up_namespaces(config: dict[str, Any], directory: str) -> None:
    """Set up the container's network, sysctls, hostname and mounts, as configured."""
    if config["network"]:
        enter_network(config["network"])
    settings = {
        name: value
        for name, value in config["kernel_settings"].items()
        if config["network"] or not name.startswith("net.")  # never change the host's network
    }
    if settings:
        set_sysctls(settings)
    if config["hostname"]:
        set_hostname(config["hostname"])
    if config["mounts"]:
        view = MountNamespace(
            f"{directory}/view", in_user_namespace=config.get("has_user_namespace", False)
        )
        view.mount(config["mounts"], config["read_only"], config.get("read_only_trees", ()))
        view.ensure_mount_point(config["working_directory"], is_directory=True)
        if config["has_fixed_root"]:
            view.make_read_only()


def _was_oom_killed(group: str) -> bool:
    """Whether the OOM killer has killed a process in the cgroup."""
    for name in ("memory.events", "memory.oom_control"):  # v2, v1
        if os.path.exists(path := os.path.join(group, name)):
            with open(path) as file:
                return int(dict(line.split() for line in file).get("oom_kill", 0)) > 0
    return False


def remove_group(group: str) -> None:
    """Kill the container's remaining processes, and remove its cgroup."""
    deadline = time.monotonic() + _DRAIN_TIMEOUT_S
    while time.monotonic() < deadline:
        try:
            os.rmdir(group)
        except FileNotFoundError:
            return
        except OSError:  # it still has processes
            # Linux before 5.14 lacks the file, and refuses to create it.
            kill = os.path.join(group, "cgroup.kill")
            with suppress(FileNotFoundError, PermissionError), open(kill, "w") as file:
                file.write("1")
            time.sleep(0.01)


class _Client:
    """An attached client, with its receive and send buffers."""

    def __init__(self, connection: socket.socket) -> None:
        connection.settimeout(0)
        self.connection = connection
        self.unread = bytearray()
        self.unsent = bytearray()

    def receive(self) -> list[tuple[int, bytes]] | None:
        """Return the complete frames received, as (channel, payload); None at EOF."""
        try:
            data = self.connection.recv(65536)
        except BlockingIOError:
            return []
        except OSError:
            return None
        if not data:
            return None
        self.unread += data
        found = []
        while len(self.unread) >= _FRAME.size:
            channel, size = _FRAME.unpack_from(self.unread)
            if len(self.unread) < _FRAME.size + size:
                break
            found.append((channel, bytes(self.unread[_FRAME.size : _FRAME.size + size])))
            del self.unread[: _FRAME.size + size]
        return found

    def flush(self) -> bool:
        """Send buffered output without blocking; return whether the connection is still open."""
        try:
            del self.unsent[: self.connection.send(self.unsent)]
        except BlockingIOError:
            return True
        except OSError:
            return False
        return True


class _Pump:
    """Copies data between the container, its log and attached clients until the container exits.

    Orphaned processes may keep the pipes open, so after the exit only pending output is drained. A
    slow attached client applies back-pressure to the container instead of losing output.
    """

    def __init__(
        self, streams: _Streams, log: "_Log", pid: int, listener: socket.socket, *, stdin_once: bool
    ) -> None:
        self._names = streams.outputs
        self._pipes = dict(streams.outputs)
        self._input = streams.input
        self._is_terminal = streams.is_terminal
        self._log = log
        self._pid = pid
        self._listener = listener
        self._stdin_once = stdin_once
        self._clients: list[_Client] = []
        self._pending_input = bytearray()
        self._is_input_closing = False
        self._rest = dict.fromkeys(self._pipes, b"")

    def run(self) -> int:
        """Copy until the container exits, and return its wait status."""
        status: int | None = None
        while status is None or _is_readable(self._pipes):
            self._poll(0.05 if self._pipes else 0.0)
            if status is None:
                is_quiet = not self._pipes and not self._clients and not self._pending_input
                status = _ended(self._pid, 0 if is_quiet else os.WNOHANG)
                if status is not None:
                    _end_children()
        for descriptor, name in self._names.items():
            if self._rest[descriptor]:  # its last line has no newline
                self._log.write(name, b"P", self._rest[descriptor])
        deadline = time.monotonic() + _DRAIN_TIMEOUT_S
        while (waiting := [client for client in self._clients if client.unsent]) and (
            time.monotonic() < deadline
        ):
            select.select([], [client.connection for client in waiting], [], 0.1)
            self._clients = [client for client in self._clients if client.flush()]
        return status

    def _poll(self, timeout_s: float) -> None:
        by_socket = {client.connection: client for client in self._clients}
        accepts_input = len(self._pending_input) < _UNSENT_BYTES_MAX
        is_read = all(len(client.unsent) < _UNSENT_BYTES_MAX for client in self._clients)
        readable, writable, _ = select.select(
            [
                self._listener,
                *(by_socket if accepts_input else ()),
                *(self._pipes if is_read else ()),
            ],
            [client.connection for client in self._clients if client.unsent]
            + ([self._input] if self._pending_input and self._input is not None else []),
            [],
            timeout_s,
        )
        for descriptor in [pipe for pipe in self._pipes if pipe in readable]:
            self._copy_output(descriptor)
        for connection, client in by_socket.items():
            if connection in readable:
                self._receive(client)
            if connection in writable and client in self._clients and not client.flush():
                self._drop(client)
        if self._input is not None and self._input in writable:
            self._write_input()
        if self._listener in readable:
            self._clients.append(_Client(self._listener.accept()[0]))

    def _copy_output(self, descriptor: int) -> None:
        try:
            chunk = os.read(descriptor, 65536)
        except OSError:  # no process has the terminal open any more
            chunk = b""
        name = self._pipes[descriptor]
        self._rest[descriptor] = self._log.add(name, self._rest[descriptor] + chunk)
        if not chunk:
            del self._pipes[descriptor]
            return
        frame = _FRAME.pack(_CHANNELS[name], len(chunk)) + chunk
        for client in self._clients:
            client.unsent += frame

    def _receive(self, client: _Client) -> None:
        frames = client.receive()
        if frames is None:
            self._drop(client)
            return
        for channel, content in frames:
            if channel == _STDIN and self._input is not None and not self._is_input_closing:
                self._pending_input += content
            elif channel == _RESIZE and self._is_terminal and self._input is not None:
                fcntl.ioctl(self._input, termios.TIOCSWINSZ, content[:8].ljust(8, b"\0"))
            elif channel == _CLOSE and self._stdin_once:
                self._end_input()
            elif channel == _CLOSE and self._input is not None and not self._is_terminal:
                client.flush()
                self._drop(client)  # stdin stays open for the next client
                return

    def _write_input(self) -> None:
        assert self._input is not None, "stdin is open while input is pending"
        try:
            del self._pending_input[: os.write(self._input, self._pending_input)]
        except BlockingIOError:
            return
        except OSError:  # the container closed its stdin
            self._pending_input.clear()
        self._close_input_if_drained()

    def _drop(self, client: _Client) -> None:
        client.connection.close()
        self._clients.remove(client)
        if self._stdin_once:
            self._end_input()

    def _end_input(self) -> None:
        """Close the container's stdin once pending input is written, unless it is a terminal."""
        self._is_input_closing = not self._is_terminal
        self._close_input_if_drained()

    def _close_input_if_drained(self) -> None:
        if self._is_input_closing and not self._pending_input and self._input is not None:
            os.close(self._input)
            self._input = None


def _ended(pid: int, how: int) -> int | None:
    """Reap exited children, and return the wait status of `pid` if it is among them."""
    while True:
        found, status = os.waitpid(-1, how)
        if found == pid:
            return status
        if not found:
            return None


def _end_children() -> None:
    """Kill the processes that the container's main process left behind."""
    while True:
        try:
            if os.waitpid(-1, os.WNOHANG)[0]:
                continue
        except ChildProcessError:
            return
        for pid in os.listdir("/proc"):
            if pid.isdecimal() and _parent(pid) == os.getpid():
                os.kill(int(pid), signal.SIGKILL)
        os.waitpid(-1, 0)


def _parent(pid: str) -> int:
    """Return a process's parent PID; 0 if the process is gone."""
    try:
        with open(f"/proc/{pid}/stat", "rb") as file:
            return int(file.read().rpartition(b")")[2].split()[1])
    except (FileNotFoundError, ProcessLookupError):
        return 0


def _is_readable(pipes: dict[int, bytes]) -> bool:
    return bool(pipes and select.select(list(pipes), [], [], 0)[0])


class _Log:
    """Writes a container's log in the CRI format, keeping one rotated file."""

    def __init__(self, path: str) -> None:
        self._path = path
        self._open()

    def _open(self) -> None:
        self._file = os.open(self._path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o640)
        self._size = os.fstat(self._file).st_size

    def add(self, name: bytes, text: bytes) -> bytes:
        """Write complete lines, splitting overlong partial ones, and return the remainder."""
        *lines, rest = text.split(b"\n")
        for line in lines:
            self.write(name, b"F", line)
        while len(rest) > _LINE_BYTES_MAX:
            self.write(name, b"P", rest[:_LINE_BYTES_MAX])
            rest = rest[_LINE_BYTES_MAX:]
        return rest

    def write(self, name: bytes, tag: bytes, line: bytes) -> None:
        """Write one log record, rotating the file first if it is full."""
        if self._size >= _LOG_BYTES_MAX:
            os.close(self._file)
            os.replace(self._path, f"{self._path}.1")
            self._open()
        stamp = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ").encode()
        record = b"%b %b %b %b\n" % (stamp, name, tag, line)
        try:
            written = os.write(self._file, record)
        except OSError as error:
            if error.errno not in (errno.ENOSPC, errno.EDQUOT):
                raise
            written = 0
        if written == len(record):
            self._size += written
        else:  # a full disk costs log lines, but not the container
            os.ftruncate(self._file, self._size)


def _write(directory: str, name: str, value: dict[str, Any]) -> None:
    draft = os.path.join(directory, f".{name}")
    with open(draft, "w") as file:
        json.dump(value, file)
    os.replace(draft, os.path.join(directory, name))


if __name__ == "__main__":
    main(sys.argv[1])
