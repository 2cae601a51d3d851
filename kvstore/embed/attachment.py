"""One process's use of a member: holds the shared lock, and keeps in touch with the supervisor."""

import atexit
import json
import logging
import os
import socket
import threading
import time
from contextlib import suppress
from datetime import datetime
from typing import TYPE_CHECKING, cast

from kvstore.base.full_disk import is_full
from kvstore.base.system_calls import try_lock, unlock
from kvstore.embed import errors
from kvstore.embed import runtime_directory as files
from kvstore.embed.options import Options
from kvstore.embed.spawning import start_supervisor

if TYPE_CHECKING:
    from kvstore.embed.status import Record
    from kvstore.embed.supervisor import Purpose, Report

logger = logging.getLogger("kvstore.embed")
member_logger = logging.getLogger("kvstore.embed.member")

_START_POLL_S = 0.02
_WAIT_POLL_S = 0.1
"""While waiting for other nodes, which can take long."""
_POLL_S = 0.5
_REPORT_TIMEOUT_S = 5.0
_CLOSE_TIMEOUT_S = 20.0
"""Longer than the supervisor waits before it kills the member."""
_RESPAWN_PAUSE_S = 5.0
_LEVELS = {
    "debug": logging.DEBUG,
    "info": logging.INFO,
    "warn": logging.WARNING,
    "error": logging.ERROR,
}
_LONE, _CLUSTERED = "lone", "clustered"


class Attachment:
    """Keeps the member running from `open` until `close`, or until this process ends.

    A forked process inherits the lock. It gets a thread of its own when it calls `follow`.
    """

    def __init__(self, options: Options) -> None:
        self._options = options
        self._directory = options.directory
        self._lock: list[int] = []
        """The descriptor while it is open; in a list, so that only one thread can take it out."""
        self._closing = threading.Event()
        self._followed_in: dict[int, object] = {}
        self._thread: threading.Thread | None = None
        self.pid: int | None = None
        """The member's process ID, as last reported."""

    @property
    def is_open(self) -> bool:
        """Whether this process uses the member."""
        return bool(self._lock)

    def open(self, timeout_s: float | None) -> None:
        """Start the member unless it runs, and wait until it is ready or `abort` is called.

        Raises:
            StartFailed: see its subclasses. Nothing is left running for this process.
        """
        try:
            self._wait_until_ready(timeout_s)
        except OSError as problem:
            self.close()
            if isinstance(problem, errors.StartFailed):
                raise
            kind = errors.DiskFull if is_full(problem) else errors.StartFailed
            raise kind(f"cannot start a member in {self._directory.data}: {problem}") from problem
        except BaseException:
            self.close()
            raise
        atexit.register(self.close)  # in a container, nothing outlives the application
        self.follow()

    def abort(self) -> None:
        """Make `open` give up, from another thread."""
        self._closing.set()

    def _wait_until_ready(self, timeout_s: float | None) -> None:
        began = time.monotonic()
        self._directory.create()
        self._lock.append(self._directory.open_lock(files.USERS_LOCK))
        waiting = "the previous member of this directory to stop"
        while not self._closing.is_set():
            report = self._poll("open") if try_lock(self._lock[0], is_shared=True) else None
            if report is not None:
                self._check(report)
                if report["is_ready"]:
                    self._mark_kind()
                    return
                waiting = report["waiting"] or "the member to start"
            if timeout_s is not None and time.monotonic() - began >= timeout_s:
                raise errors.StartTimeout(f"not ready after {timeout_s:g} s: waiting for {waiting}")
            time.sleep(_WAIT_POLL_S if report and report["waiting"] else _START_POLL_S)
        raise errors.NodeClosed("the node was closed while it started")

    def _check(self, report: "Report") -> None:
        differences = [
            "secret differs"
            if name == "secret"
            else f"{name} is {report['options'].get(name)!r} there and {value!r} here"
            for name, value in self._options.shared().items()
            if report["options"].get(name) != value
        ]
        if differences:
            raise errors.OptionsConflict(
                f"the member of {self._directory.data} already runs with other options: "
                f"{'; '.join(differences)}. To change them, first close all nodes of this directory"
            )
        if report["failure"] is not None:
            name, message = report["failure"]
            raise getattr(errors, name, errors.StartFailed)(message)

    # --- while the member runs

    def follow(self) -> None:
        """Forward the log and replace a lost supervisor, in one thread per process."""
        pid, token = os.getpid(), object()
        if self._followed_in.setdefault(pid, token) is token:
            self._closing = threading.Event()  # a parent's thread may have held the old one's lock
            self._thread = threading.Thread(
                target=self._follow, args=(pid,), name="kvstore-embed", daemon=True
            )
            self._thread.start()

    def _follow(self, pid: int) -> None:
        pause_s = _POLL_S
        # A greenlet, unlike a thread, goes on in a forked process.
        while not self._closing.wait(pause_s) and os.getpid() == pid:
            if not (self._directory.path / files.USERS_LOCK).exists():
                logger.error("%s was removed while in use; close the node", self._directory.path)
                return
            try:
                report = self._poll("follow")
                pause_s = 0 if report is not None and report["records"] else _POLL_S
            except (OSError, errors.StartFailed) as problem:
                logger.error("cannot restart the member: %s", problem)  # noqa: TRY400  # no bug
                pause_s = _RESPAWN_PAUSE_S

    def _poll(self, purpose: "Purpose") -> "Report | None":
        """Return the supervisor's report; if there is no supervisor, start one."""
        report = self._ask(purpose)
        if report is None and not self._is_supervised():
            if purpose == "follow":
                logger.warning("the supervisor of %s has ended: starting it", self._directory.data)
            self._check_directory()
            start_supervisor(
                {
                    "directory": str(self._directory.data),
                    "working_directory": self._options.working_directory,
                    "flags": self._options.member_flags(),
                    "files": self._options.derived_files(),
                    "options": self._options.shared(),
                }
            )
        return report

    def _is_supervised(self) -> bool:
        lock = self._directory.open_lock(files.SUPERVISOR_LOCK)
        try:
            return not try_lock(lock)
        finally:
            unlock(lock)  # closing is not enough if another thread has forked
            os.close(lock)

    def _check_directory(self) -> None:
        """Refuse data that is of the other kind or of another user; mark a new directory."""
        data, path = self._directory.data, self._directory.path
        if (owner := path.stat().st_uid) != os.geteuid():
            raise errors.WrongDirectory(
                f"{data} belongs to the user with ID {owner}, who could not use the files that a "
                "member of this user writes. Run as that user, or change the directory's owner"
            )
        other = _LONE if self._options.peers else _CLUSTERED
        # Restored data gets its kind only from a start that succeeds.
        if not (data / "member" / "identity.json").exists():
            self._mark_kind()
        elif (path / other).exists():
            raise errors.WrongDirectory(
                f"{data} holds a lone store, which cannot join a cluster. Give this node an empty "
                "directory, or one to which you have restored a snapshot with this node's address"
                if other == _LONE
                else f"{data} belongs to a node of a cluster, and alone it would diverge from the "
                "others. Give address and peers again, or restore a snapshot to a new directory"
            )

    def _mark_kind(self) -> None:
        kind, other = (_CLUSTERED, _LONE) if self._options.peers else (_LONE, _CLUSTERED)
        (self._directory.path / other).unlink(missing_ok=True)
        (self._directory.path / kind).touch()

    def _ask(self, purpose: "Purpose") -> "Report | None":
        """Fetch a report and log its records; None if no supervisor answers."""
        request = {"user": f"{os.getpid()}-{id(self)}", "purpose": purpose}
        parts = []
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(_CLOSE_TIMEOUT_S if purpose == "close" else _REPORT_TIMEOUT_S)
            try:
                connection.connect(self._directory.socket_path(files.SUPERVISOR_SOCKET))
                connection.sendall(json.dumps(request).encode())
                while received := connection.recv(65_536):
                    parts.append(received)
                report = cast("Report", json.loads(b"".join(parts)))
            except (FileNotFoundError, ConnectionError, BlockingIOError, TimeoutError, ValueError):
                return None  # it has not started yet, is busy, or has ended
        self.pid = report["pid"]
        for record in report["records"]:
            _log(record)
        return report

    def leave(self, timeout_s: float | None) -> None:
        """Have the member hand over its vote and remove itself from the cluster.

        Raises:
            LeaveFailed: that did not happen in time.
        """
        if not self._options.peers:
            raise errors.LeaveFailed("a lone node has no cluster to leave")
        began, why = time.monotonic(), "the member is not running"
        while not self._closing.is_set():
            report = self._ask("leave")
            if report is not None and report["has_left"]:
                return
            if report is not None and report["is_ready"]:
                why = report["leave_refusal"] or "the cluster has not responded"
            if timeout_s is not None and time.monotonic() - began >= timeout_s:
                raise errors.LeaveFailed(
                    f"the node has not left after {timeout_s:g} s: {why}. It cannot leave as the "
                    "last voter, or unless a majority of the remaining voters runs"
                )
            time.sleep(_WAIT_POLL_S)
        raise errors.NodeClosed("the node was closed before it had left")

    def close(self) -> None:
        """Stop using the member. If no other process uses it, wait until it has stopped."""
        try:
            lock = self._lock.pop()
        except IndexError:
            return
        atexit.unregister(self.close)
        if os.getpid() in self._followed_in:
            self._closing.set()
            if self._thread is not None and self._thread is not threading.current_thread():
                self._thread.join(
                    _REPORT_TIMEOUT_S
                )  # in a signal handler, it may be waiting for us
        os.close(lock)  # not LOCK_UN, which would also release it for parents and children
        with suppress(PermissionError):  # a worker that has dropped its privileges
            self._ask("close")
        self.pid = None


def _log(record: "Record") -> None:
    """Pass a line of the member's log to `logging`, with its own time and fields."""
    fields = dict(record)
    level = _LEVELS.get(str(fields.pop("level", "")), logging.CRITICAL)
    if not member_logger.isEnabledFor(level):
        return
    message, written = str(fields.pop("msg", "")), fields.pop("ts", None)
    file, _, line = str(fields.pop("caller", "")).partition(":")
    if fields:
        message = f"{message} {json.dumps(fields, ensure_ascii=False)}"
    entry = member_logger.makeRecord(
        member_logger.name, level, file, int(line or 0), message, (), None, extra={"fields": fields}
    )
    if written is not None:
        moment = datetime.fromisoformat(str(written))
        entry.created, entry.msecs = moment.timestamp(), moment.microsecond // 1000
    member_logger.handle(entry)
