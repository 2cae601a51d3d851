"""The witness of one run of a container: starts it, writes its log, and records how it ended.

It is a script, `shim.py DIRECTORY`, that outlives the kubelet. Each container has one, so it
imports little, and runs without site packages. It reads `config.json` in the directory, and writes
`running.json`, and at the end `exited.json`; each is written under another name first, so that
readers never see a part. Clients that connect to the socket `attach` get the container's output
from then on, and can send it input if it has one.
"""

import ctypes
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
import warnings  # noqa: F401 - exec needs it, when the library may be out of reach
from datetime import UTC, datetime
from typing import Any

if not __package__:  # as a script, it finds only the standard library
    sys.path.append(__file__.rpartition("/kvstore_kube/")[0])
from kvstore_kube.kubelet.runtime.namespaces import View, enter_network, take_name, take_settings
from kvstore_kube.kubelet.runtime.privileges import take_rights

_PR_SET_CHILD_SUBREAPER = 36
_LINE_BYTES_MAX = 16384
_LOG_BYTES_MAX = 10 << 20
_UNSENT_BYTES_MAX = 1 << 20
_LAST_WORDS_S = 5.0
"""How long attached clients have to read the rest at the end."""
_FRAME = struct.Struct(">BI")
"""The head of a message between the witness and attached clients: channel and size."""
_STDIN, _RESIZE, _CLOSE = 0, 4, 255
_FILES_MAX = 256
"""The witness has no file open from this number on."""
_CHANNELS = {b"stdout": 1, b"stderr": 2}


def main(directory: str) -> None:
    """Be the witness of the run that `directory` describes."""
    with open(os.path.join(directory, "config.json")) as file:
        config = json.load(file)
    streams = _Streams(config)
    listener = _listen(directory)
    # Processes that the container leaves behind become children of this one.
    ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    begun, end_of_setup = os.pipe()
    pid = os.fork()
    if pid == 0:
        fcntl.fcntl(end_of_setup, fcntl.F_DUPFD_CLOEXEC, _FILES_MAX)
        _become_container(config, streams, directory)
    streams.close_theirs()
    # It closes when the container's program runs. A command that joins the container before that
    # would find this machine's files, network and rights.
    os.close(end_of_setup)
    os.read(begun, 1)
    os.close(begun)
    # A kubelet that ran before an upgrade gives no image, but starts the new witness.
    image = config.get("image", "")
    running = {"pid": pid, "born": born(pid), "started_at": time.time(), "image": image}
    _write(directory, "running.json", running)
    log = _Log(config["log"])
    ended = _Pump(streams, log, pid, listener, hears_once=config["stdin_once"]).run()
    listener.close()  # who knows that the container has ended cannot attach to it any more
    code, number = os.waitstatus_to_exitcode(ended), 0
    if code < 0:
        code, number = 128 - code, -code
    group = config.get("control_group", "")
    is_out_of_memory = number == signal.SIGKILL and bool(group) and _lacked_memory(group)
    if group:
        _remove_group(group)
    exited = {"exit_code": code, "signal": number, "finished_at": time.time()}
    _write(directory, "exited.json", {**exited, "is_out_of_memory": is_out_of_memory})


class _Streams:
    """The container's input and output, as pipes or a terminal: our ends and its ends."""

    def __init__(self, config: dict[str, Any]) -> None:
        if config["tty"]:
            ours, theirs = os.openpty()
            self.theirs = (theirs, theirs, theirs)
            self.input: int | None = ours
            self.outputs = {ours: b"stdout"}
        else:
            out, err = os.pipe(), os.pipe()
            heard = os.pipe() if config["stdin"] else (os.open(os.devnull, os.O_RDONLY), None)
            self.theirs = (heard[0], out[1], err[1])
            self.input = heard[1]
            self.outputs = {out[0]: b"stdout", err[0]: b"stderr"}
        self.is_terminal = bool(config["tty"])
        if self.input is not None:
            os.set_blocking(self.input, False)

    def close_theirs(self) -> None:
        for descriptor in set(self.theirs):
            os.close(descriptor)


def _listen(directory: str) -> socket.socket:
    """Listen for clients that attach. The path uses a descriptor, since it may be too long."""
    listener = socket.socket(socket.AF_UNIX)
    descriptor = os.open(directory, os.O_RDONLY)
    listener.bind(f"/proc/self/fd/{descriptor}/attach")
    os.close(descriptor)
    listener.listen(4)
    listener.settimeout(0)
    return listener


def born(pid: int) -> int:
    """Return when a process was started, in ticks since the boot: a pid may be used again."""
    with open(f"/proc/{pid}/stat", "rb") as file:
        return int(file.read().rpartition(b")")[2].split()[19])


def _become_container(config: dict[str, Any], streams: _Streams, directory: str) -> None:
    """Turn this process into the container's first one; errors go to its output."""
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
        _take_view(config, directory)
        if config["memory_bytes_max"] and not group:
            limit = config["memory_bytes_max"]
            resource.setrlimit(resource.RLIMIT_DATA, (limit, limit))
        take_rights(config)
        os.chdir(config["working_directory"])
        os.execvpe(config["argv"][0], config["argv"], config["env"])  # noqa: S606 - that is its job
    except OSError as error:
        os.write(2, f"{config['argv'][0]}: {error}\n".encode())
        os._exit(127 if isinstance(error, FileNotFoundError) else 126)


def _take_view(config: dict[str, Any], directory: str) -> None:
    """Enter the pod's network, host name and files, as far as it has its own."""
    if config["network"]:
        enter_network(config["network"])
    settings = {
        name: value
        for name, value in config["kernel_settings"].items()
        if config["network"] or not name.startswith("net.")  # the machine's network is not its own
    }
    if settings:
        take_settings(settings)
    if config["hostname"]:
        take_name(config["hostname"])
    if config["mounts"]:
        view = View(f"{directory}/view", in_user_namespace=config.get("has_user_namespace", False))
        view.mount(config["mounts"], config["read_only"])
        view.make_room(config["working_directory"], is_directory=True)
        if config["has_fixed_root"]:
            view.fix()


def _lacked_memory(group: str) -> bool:
    """Whether the kernel killed a process of the control group because memory ran out."""
    try:
        with open(os.path.join(group, "memory.events")) as file:
            return int(dict(line.split() for line in file).get("oom_kill", 0)) > 0
    except FileNotFoundError:
        return False


def _remove_group(group: str) -> None:
    """Kill the remaining processes of the container, and remove its control group."""
    deadline = time.monotonic() + _LAST_WORDS_S
    while time.monotonic() < deadline:
        try:
            with open(os.path.join(group, "cgroup.kill"), "w") as file:
                file.write("1")
            os.rmdir(group)
        except FileNotFoundError:
            return
        except OSError:  # they have not ended yet
            time.sleep(0.01)


class _Client:
    """An attached client, which gets the container's output from then on."""

    def __init__(self, connection: socket.socket) -> None:
        connection.settimeout(0)
        self.connection = connection
        self.unread = bytearray()
        self.unsent = bytearray()

    def receive(self) -> list[tuple[int, bytes]] | None:
        """Return whole frames (channel, content) that have come; None at the end."""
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
        """Send what can be sent; return whether the connection lives."""
        try:
            del self.unsent[: self.connection.send(self.unsent)]
        except BlockingIOError:
            return True
        except OSError:
            return False
        return True


class _Pump:
    """Copies between the container, its log and attached clients, until the container ends.

    Remaining processes may keep the pipes open. So output from before the end is read, and no more
    is awaited. An attached client that does not read slows the container down, so that it loses
    nothing.
    """

    def __init__(
        self, streams: _Streams, log: "_Log", pid: int, listener: socket.socket, *, hears_once: bool
    ) -> None:
        self._names = streams.outputs
        self._pipes = dict(streams.outputs)
        self._input = streams.input
        self._is_terminal = streams.is_terminal
        self._log = log
        self._pid = pid
        self._listener = listener
        self._hears_once = hears_once
        self._clients: list[_Client] = []
        self._unheard = bytearray()
        self._is_all_said = False
        self._rest = dict.fromkeys(self._pipes, b"")

    def run(self) -> int:
        """Return the container's wait status."""
        status: int | None = None
        while status is None or _is_readable(self._pipes):
            self._turn(0.05 if self._pipes else 0.0)
            if status is None:
                is_quiet = not self._pipes and not self._clients and not self._unheard
                status = _ended(self._pid, 0 if is_quiet else os.WNOHANG)
                if status is not None:
                    _end_children()
        for descriptor, name in self._names.items():
            if self._rest[descriptor]:  # its last line has no newline
                self._log.write(name, b"P", self._rest[descriptor])
        deadline = time.monotonic() + _LAST_WORDS_S
        while (waiting := [one for one in self._clients if one.unsent]) and (
            time.monotonic() < deadline
        ):
            select.select([], [one.connection for one in waiting], [], 0.1)
            self._clients = [one for one in self._clients if one.flush()]
        return status

    def _turn(self, patience_s: float) -> None:
        by_socket = {one.connection: one for one in self._clients}
        is_heard = len(self._unheard) < _UNSENT_BYTES_MAX
        is_read = all(len(one.unsent) < _UNSENT_BYTES_MAX for one in self._clients)
        readable, writable, _ = select.select(
            [self._listener, *(by_socket if is_heard else ()), *(self._pipes if is_read else ())],
            [one.connection for one in self._clients if one.unsent]
            + ([self._input] if self._unheard and self._input is not None else []),
            [],
            patience_s,
        )
        for descriptor in [one for one in self._pipes if one in readable]:
            self._hand_on(descriptor)
        for connection, client in by_socket.items():
            if connection in readable:
                self._hear(client)
            if connection in writable and not client.flush():
                self._drop(client)
        if self._input is not None and self._input in writable:
            self._tell()
        if self._listener in readable:
            self._clients.append(_Client(self._listener.accept()[0]))

    def _hand_on(self, descriptor: int) -> None:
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

    def _hear(self, client: _Client) -> None:
        frames = client.receive()
        if frames is None:
            self._drop(client)
            return
        for channel, content in frames:
            if channel == _STDIN and self._input is not None and not self._is_all_said:
                self._unheard += content
            elif channel == _RESIZE and self._is_terminal and self._input is not None:
                fcntl.ioctl(self._input, termios.TIOCSWINSZ, content[:8].ljust(8, b"\0"))
            elif channel == _CLOSE:
                self._end_input()

    def _tell(self) -> None:
        assert self._input is not None, "there is something to tell"
        try:
            del self._unheard[: os.write(self._input, self._unheard)]
        except BlockingIOError:
            return
        except OSError:  # it has closed its input
            self._unheard.clear()
        self._close_if_heard()

    def _drop(self, client: _Client) -> None:
        client.connection.close()
        self._clients.remove(client)
        if self._hears_once:
            self._end_input()

    def _end_input(self) -> None:
        """Close the container's input after what was sent, if it is a pipe."""
        self._is_all_said = not self._is_terminal
        self._close_if_heard()

    def _close_if_heard(self) -> None:
        if self._is_all_said and not self._unheard and self._input is not None:
            os.close(self._input)
            self._input = None


def _ended(pid: int, how: int) -> int | None:
    """Return the wait status of a child if it has ended; also reap all other children."""
    while True:
        found, status = os.waitpid(-1, how)
        if found == pid:
            return status
        if not found:
            return None


def _end_children() -> None:
    """Kill the processes that the container's first one left behind."""
    while True:
        try:
            if os.waitpid(-1, os.WNOHANG)[0]:
                continue
        except ChildProcessError:
            return
        for one in os.listdir("/proc"):
            if one.isdecimal() and _parent(one) == os.getpid():
                os.kill(int(one), signal.SIGKILL)
        os.waitpid(-1, 0)


def _parent(pid: str) -> int:
    """Return the parent of a process; 0 if it has ended."""
    try:
        with open(f"/proc/{pid}/stat", "rb") as file:
            return int(file.read().rpartition(b")")[2].split()[1])
    except (FileNotFoundError, ProcessLookupError):
        return 0


def _is_readable(pipes: dict[int, bytes]) -> bool:
    return bool(pipes and select.select(list(pipes), [], [], 0)[0])


class _Log:
    """A container's log in the CRI's format: the present file and the one before."""

    def __init__(self, path: str) -> None:
        self._path = path
        self._open()

    def _open(self) -> None:
        self._file = os.open(self._path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o640)
        self._size = os.fstat(self._file).st_size

    def add(self, name: bytes, text: bytes) -> bytes:
        """Write whole lines, and long ones in parts; return the unfinished rest."""
        *lines, rest = text.split(b"\n")
        for line in lines:
            self.write(name, b"F", line)
        while len(rest) > _LINE_BYTES_MAX:
            self.write(name, b"P", rest[:_LINE_BYTES_MAX])
            rest = rest[_LINE_BYTES_MAX:]
        return rest

    def write(self, name: bytes, tag: bytes, line: bytes) -> None:
        """Write a line; begin another file if this one is long enough."""
        if self._size >= _LOG_BYTES_MAX:
            os.close(self._file)
            os.replace(self._path, f"{self._path}.1")
            self._open()
        stamp = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ").encode()
        self._size += os.write(self._file, b"%b %b %b %b\n" % (stamp, name, tag, line))


def _write(directory: str, name: str, value: dict[str, Any]) -> None:
    draft = os.path.join(directory, f".{name}")
    with open(draft, "w") as file:
        json.dump(value, file)
    os.replace(draft, os.path.join(directory, name))


if __name__ == "__main__":
    main(sys.argv[1])
