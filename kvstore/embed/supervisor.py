"""The process that runs the member of one directory, for as long as any process uses it.

No process of the application can do this: each may exit, be killed or block before the others.

It belongs to the *release* of the process that started it: an installation, and options. Once that
release has no process left, or is deleted, it ends in favor of another that uses the directory. So
releases that overlap need no order, and a rollback is a deploy like any other.

It reads a `Launch` from its input. It writes whether it could start to its output, and from then
on answers each connection with one `Report`. It imports little, because its memory counts
toward that of every application.
"""

import json
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from collections import deque
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Literal, NotRequired, TypedDict

from kvstore.base.atomic_file import write_atomically
from kvstore.base.phase import PhaseReport
from kvstore.base.system_calls import memory_file, try_lock
from kvstore.embed import runtime_directory as files
from kvstore.embed.installation import Installation
from kvstore.embed.locks import exclusively, is_held, open_lock
from kvstore.embed.runtime_directory import RuntimeDirectory
from kvstore.embed.status import Record, Status, ending
from kvstore.local.launch import STOP_TIMEOUT_S, start_member
from kvstore.local.supervision import SupervisedProcess, stop_processes

_MEMBER_COMMAND = (sys.executable, "-P", "-m", "kvstore.cli.supervised_server")
_TICK_S = 0.2
_REQUEST_TIMEOUT_S = 1.0
_REQUEST_BYTES_MAX = 1024
_LEAVE_RETRY_S = 2.0
_RECORDS_MAX = 2000
"""The lines that wait for a process to fetch them; older ones are counted and dropped."""
_RECORDS_PER_REPORT = 200
_READER_SILENCE_S = 2.0
"""The log goes to one process, until that has not asked for this long."""
_SUCCESSOR_SILENCE_S = 2.0
"""A process that has not asked for this long is not relied on to start the next supervisor."""


Purpose = Literal["open", "follow", "leave", "close"]
"""Why a user asks. With "close" it has released its lock, and may wait for the member to stop."""


class Launch(TypedDict):
    """What to run. Here and below, the fields that are not required came after 0.3.0."""

    directory: str
    working_directory: str
    """What paths in the flags are relative to."""
    flags: list[str]
    files: dict[str, str]
    """The contents of files to keep in the runtime directory while the member runs, by name."""
    options: dict[str, object]
    """The options that all users must agree on."""
    release: NotRequired[str]


class Request(TypedDict):
    """A user's query."""

    user: str
    purpose: Purpose
    release: NotRequired[str | None]
    """None if the user could not start a supervisor."""


class Report(TypedDict):
    """The state of the member, and the lines of its log that nobody has been given yet."""

    options: dict[str, object]
    pid: int | None
    is_ready: bool
    waiting: str
    has_left: bool
    leave_refusal: str
    failure: tuple[str, str] | None
    records: list[Record]
    release: NotRequired[str]
    needs_peers: NotRequired[bool]
    has_successor: NotRequired[bool]
    """Whether this supervisor has stopped its member, for another release to start one."""


class Supervisor:
    """Restarts the member, keeps its log, and stops it when the last user is gone."""

    def __init__(self, launch: Launch, directory: RuntimeDirectory, lock: int) -> None:
        self._launch = launch
        self._directory = directory
        self._opened = os.open(directory.path, os.O_RDONLY | os.O_DIRECTORY)
        self._users = open_lock(directory.path / files.USERS_LOCK)
        self._release = launch.get("release", "")
        self._installation = Installation(Path(sys.executable), ())
        self._successors: dict[str, float] = {}
        """When each user of another release last asked."""
        self._has_successor = False
        self._status = Status()
        self._records: deque[Record] = deque()
        self._dropped = 0
        self._state_lock = threading.Lock()
        """Guards the status and the records, which the thread that follows the member updates."""
        self._follower: threading.Thread | None = None
        self._lifeline: int | None = None
        self._reader, self._reader_seen = "", 0.0
        self._next_leave_at = 0.0
        self._flags, self._inherited, self._open_files = launch["flags"], [lock], ExitStack()
        for name, content in launch["files"].items():
            self._provide(directory.path / name, content.encode())
        (directory.path / files.SUPERVISOR_SOCKET).unlink(missing_ok=True)
        self._listener = socket.socket(socket.AF_UNIX)
        self._listener.bind(directory.socket_path(files.SUPERVISOR_SOCKET))
        self._listener.listen()
        self._member = SupervisedProcess(self._start)

    def run(self) -> list[socket.socket]:
        """Serve until the member has stopped; return the connections of the users that wait."""
        self._listener.settimeout(_TICK_S)
        while True:
            connection, request = self._accept()
            self._note_successor(request)
            if self._is_unused() or self._cannot_restart():
                break
            if self._is_superseded():
                self._has_successor = True
                break
            if connection is not None:
                with connection:
                    self._respond(connection, request)
            if request["purpose"] == "leave":
                self._ask_to_leave()
            # A member that has left stays out, until a process opens the directory again.
            if request["purpose"] == "open" or not self._status.has_left:
                self._restart_if_due()
        self._stop()
        self._listener.settimeout(0)
        if connection is None:
            connection, request = self._accept()
        waiting = []
        while connection is not None:
            waiting.append(connection)
            if request["purpose"] != "open":  # that user must judge the next member, not this one
                self._reader = ""
                self._respond(connection, request, records_max=_RECORDS_MAX)
            connection, request = self._accept()
        return waiting

    def _is_unused(self) -> bool:
        """Whether to stop. The lock then keeps new users waiting until this process has ended."""
        is_deleted = os.fstat(self._users).st_nlink == 0
        return is_deleted or try_lock(self._users)

    def _cannot_restart(self) -> bool:
        """Whether to stop, because the path of a user may have what this process's has lost."""
        return self._member.restarts > 0 and self._status.cannot_load

    def _note_successor(self, request: Request) -> None:
        now = time.monotonic()
        self._successors = {
            user: seen_at
            for user, seen_at in self._successors.items()
            if user != request["user"] and now - seen_at < _SUCCESSOR_SILENCE_S
        }
        stays = request["purpose"] in ("open", "follow")
        if stays and request["release"] not in (None, self._release):
            self._successors[request["user"]] = now

    def _is_superseded(self) -> bool:
        # The next member of a node that has left would join again.
        if not (self._release and self._successors) or self._status.has_left:
            return False
        is_deleted = bool(self._installation.obstacle())
        return is_deleted or not is_held(self._directory.release_lock(self._release))

    # --- the member

    def _provide(self, path: Path, content: bytes) -> None:
        """Write a file. A peer's key is as good as the secret, so it stays in memory if it can."""
        is_key = path.name == files.PEER_KEY
        alias = self._open_files.enter_context(memory_file(path.name)) if is_key else None
        if alias is None:
            write_atomically(path, content, is_secret=True)
            return
        path.unlink(missing_ok=True)
        Path(alias).write_bytes(content)
        self._inherited.append(int(Path(alias).name))
        self._flags = [flag.replace(str(path), alias) for flag in self._flags]

    def _start(self) -> subprocess.Popen[bytes]:
        self._directory.link()
        if self._lifeline is not None:
            os.close(self._lifeline)
        stdin, self._lifeline = os.pipe()
        reports, reporting = os.pipe()
        try:
            process = start_member(
                [*_MEMBER_COMMAND, *self._flags],
                output=subprocess.PIPE,
                phases=reporting,
                stdin=stdin,
                pass_fds=self._inherited,
            )
        except OSError:
            os.close(reports)
            raise
        finally:
            os.close(stdin)
            os.close(reporting)
        self._status = Status()
        self._follower = threading.Thread(target=self._follow, args=(process, reports))
        self._follower.start()
        return process

    def _follow(self, process: subprocess.Popen[bytes], reports: int) -> None:
        status = self._status
        phases = threading.Thread(target=self._follow_phases, args=(reports, status))
        phases.start()
        assert process.stdout is not None
        with process.stdout as output:
            for line in output:
                with self._state_lock:
                    self._keep(status.read(line.decode(errors="replace").rstrip()))
        phases.join()
        code = process.wait()
        with self._state_lock:
            status.exited(code)

    def _follow_phases(self, reports: int, status: Status) -> None:
        with os.fdopen(reports, "rb") as lines:
            for report in filter(None, map(PhaseReport.decode, lines)):
                with self._state_lock:
                    status.update(report)

    def _restart_if_due(self) -> None:
        code = self._member.process.returncode
        if code is None or (self._follower is not None and self._follower.is_alive()):
            return
        try:
            if not self._member.restart_if_due():
                return
            record: Record = {"level": "warn", "msg": f"the member {ending(code)}: restarted it"}
        except OSError as problem:  # such as a lack of memory, which may pass
            record = {"level": "error", "msg": f"cannot restart the member: {problem}"}
        with self._state_lock:
            self._keep(record)

    def _ask_to_leave(self) -> None:
        """Signal the member. Unlike a request, that needs no user's rights."""
        if self._status.is_ready and time.monotonic() >= self._next_leave_at:
            self._next_leave_at = time.monotonic() + _LEAVE_RETRY_S
            self._member.process.send_signal(signal.SIGUSR1)

    def _stop(self) -> None:
        stop_processes([self._member.process], timeout_s=STOP_TIMEOUT_S)
        assert self._follower is not None
        self._follower.join()
        sockets = (files.SUPERVISOR_SOCKET, files.CLIENT_SOCKET, files.PEER_SOCKET)
        for name in (*self._launch["files"], *sockets):
            # By descriptor, because the path may lead to a new directory by now.
            with suppress(FileNotFoundError):
                os.unlink(name, dir_fd=self._opened)
        self._directory.unlink()

    def _keep(self, record: Record) -> None:
        while len(self._records) >= _RECORDS_MAX:
            self._records.popleft()
            self._dropped += 1
        self._records.append(record)

    # --- the users

    def _accept(self) -> tuple[socket.socket | None, Request]:
        nobody = Request(user="", purpose="follow", release=None)
        try:
            connection, _ = self._listener.accept()
        except (TimeoutError, BlockingIOError):
            return None, nobody
        connection.settimeout(_REQUEST_TIMEOUT_S)
        try:
            message = json.loads(connection.recv(_REQUEST_BYTES_MAX))
            return connection, Request(
                user=str(message["user"]),
                purpose=message["purpose"],
                release=message.get("release", ""),
            )
        except (OSError, ValueError, LookupError, TypeError):  # a user that is alive asks again
            connection.close()
            return None, nobody

    def _respond(
        self, connection: socket.socket, request: Request, records_max: int = _RECORDS_PER_REPORT
    ) -> None:
        process, status = self._member.process, self._status
        with self._state_lock:
            records = self._take_records(records_max) if self._is_reader(request) else []
            report = Report(
                options=self._launch["options"],
                pid=process.pid if process.returncode is None else None,
                is_ready=status.is_ready,
                waiting=status.waiting,
                has_left=status.has_left,
                leave_refusal=status.leave_refusal,
                failure=status.failure,
                records=records,
                release=self._release,
                needs_peers=status.needs_peers,
                has_successor=self._has_successor,
            )
        try:
            connection.sendall(json.dumps(report).encode())
        except OSError:  # the user is gone, so the next one gets its lines
            with self._state_lock:
                self._records.extendleft(reversed(records))

    def _is_reader(self, request: Request) -> bool:
        now = time.monotonic()
        is_taken = self._reader not in ("", request["user"])
        if is_taken and now - self._reader_seen < _READER_SILENCE_S:
            return False
        self._reader = "" if request["purpose"] == "close" else request["user"]
        self._reader_seen = now
        return True

    def _take_records(self, count: int) -> list[Record]:
        taken = [self._records.popleft() for _ in range(min(count, len(self._records)))]
        if self._dropped:
            message = f"dropped {self._dropped} log lines, which no process fetched in time"
            taken.insert(0, {"level": "warn", "msg": message})
            self._dropped = 0
        return taken


def _detach() -> None:
    """Keep nothing of the application: its sockets, its terminal, its place as a parent."""
    os.closerange(3, os.sysconf("SC_OPEN_MAX"))
    if os.fork():
        os._exit(0)  # so the application has no child to reap later, whenever this one ends
    os.setsid()
    # A service manager signals all processes at once, and the application still needs the member.
    # These are handlers because the member would inherit SIG_IGN.
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, lambda *_: None)


def _prepare(launch: Launch) -> Supervisor | None:
    """Return the supervisor, with its member started; None if the directory already has one."""
    directory = RuntimeDirectory(Path(launch["directory"]))
    lock = open_lock(directory.path / files.SUPERVISOR_LOCK)
    if not try_lock(lock):
        return None
    for path in directory.release_locks():
        with exclusively(path) as is_unused:
            if is_unused:
                path.unlink()
    with suppress(FileNotFoundError):  # a deployment may have replaced it since
        os.chdir(launch["working_directory"])
    # An application that still runs 0.3.0, after an upgrade in place, names sockets by descriptor.
    sockets = f"unix://{directory.member_socket_path('')}/"
    launch["flags"] = [flag.replace("unix:///proc/self/fd/3/", sockets) for flag in launch["flags"]]
    return Supervisor(launch, directory, lock)


def main() -> None:
    """Run the supervisor. Its argument, the directory, is only there for `ps` to show."""
    _detach()
    supervisor, result = None, dict[str, object](errno=0, message="")
    try:
        supervisor = _prepare(json.loads(sys.stdin.buffer.readline()))
    except OSError as problem:
        result = {"errno": problem.errno, "message": str(problem).partition("] ")[2]}
    with suppress(BrokenPipeError):  # that user is gone, but there may be others
        os.write(1, f"{json.dumps(result)}\n".encode())
    if supervisor is None:
        return
    with Path(os.devnull).open("r+b") as nothing:
        for descriptor in range(3):
            os.dup2(nothing.fileno(), descriptor)
    try:
        _connections = supervisor.run()
    finally:
        # The last user waits for its connection to close, and so for the end of this process.
        os._exit(0)


if __name__ == "__main__":
    main()
