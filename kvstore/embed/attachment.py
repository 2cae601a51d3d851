"""One process's use of a member: holds the shared locks, and keeps in touch with the supervisor."""

import atexit
import hashlib
import json
import logging
import os
import socket
import sys
import threading
import time
import weakref
from contextlib import suppress
from datetime import datetime
from typing import TYPE_CHECKING, cast

from kvstore.base.full_disk import is_full
from kvstore.embed import errors
from kvstore.embed import runtime_directory as files
from kvstore.embed.installation import Installation
from kvstore.embed.locks import SharedLock, is_held
from kvstore.embed.options import Options
from kvstore.embed.runtime_directory import RuntimeDirectory
from kvstore.embed.spawning import start_supervisor

if TYPE_CHECKING:
    from kvstore.embed.status import Record
    from kvstore.embed.supervisor import Launch, Purpose, Report

logger = logging.getLogger("kvstore.embed")
member_logger = logging.getLogger("kvstore.embed.member")

_START_POLL_S = 0.02
_WAIT_POLL_S = 0.1
"""While waiting for other nodes, which can take long."""
_POLL_S = 0.5
_REPORT_TIMEOUT_S = 5.0
_CLOSE_TIMEOUT_S = 20.0
"""Longer than the supervisor waits before it kills the member."""
_HANDOVER_TIMEOUT_S = 10.0
_RESPAWN_PAUSE_S = 5.0
_LEVELS = {
    "debug": logging.DEBUG,
    "info": logging.INFO,
    "warn": logging.WARNING,
    "error": logging.ERROR,
}

_open: dict["Attachment", bool] = {}
"""Those of this process. Of two threads that close one, only one can take it out."""


class Attachment:
    """Keeps the member running from `open` until `close`, or until this process ends.

    A forked process inherits the locks. It gets a thread of its own when it calls `follow`.
    """

    def __init__(self, options: Options, *, defers_options: bool) -> None:
        self._options = options
        self._defers_options = defers_options
        self.client: weakref.ref[object] | None = None
        """The node's client, once it has one. A program may keep that and drop the node."""
        self._directory = options.directory
        self._installation = Installation.current()
        identity = json.dumps([self._installation.identity, options.shared()])
        self.release = hashlib.sha256(identity.encode()).hexdigest()[:16]
        self._users_lock = SharedLock(self._directory.path / files.USERS_LOCK)
        self._release_lock = SharedLock(self._directory.release_lock(self.release))
        self._opened_at_ms = time.time_ns() // 1_000_000
        self._member_release = self.release
        """That of the last supervisor that has reported."""
        self._was_ready = False
        self._closing = threading.Event()
        self._followed_in: dict[int, object] = {}
        self._thread: threading.Thread | None = None
        self.pid: int | None = None
        """The member's process ID, as last reported."""

    @property
    def is_open(self) -> bool:
        """Whether this process uses the member."""
        return self in _open

    def is_dropped_in(self, directory: RuntimeDirectory) -> bool:
        """Whether it is of this directory, and neither its node nor its client is left."""
        is_dropped = self.client is not None and self.client() is None
        return is_dropped and self._directory.data == directory.data

    @property
    def has_port(self) -> bool:
        """Whether other machines may depend on the member."""
        return bool(self._options.address or self._options.client_address)

    def open(self, timeout_s: float | None, *, needs_quorum: bool) -> None:
        """Start the member unless it runs, and wait until it is ready or `abort` is called.

        Raises:
            StartFailed: see its subclasses. Nothing is left running for this process.
        """
        _check_threads()
        close_dropped(self._directory, keep_one_of=self.release)
        _open[self] = True
        try:
            self._directory.create()
            report = self.wait("open", timeout_s, needs_quorum=needs_quorum)
            if differences := self._differences(report):
                self._options.check_flags()  # while a failure still leaves the old release running
                logger.warning(
                    "the member keeps its options until the nodes that have them are closed: %s",
                    differences,
                )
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

    def wait(
        self,
        purpose: "Purpose",
        timeout_s: float | None,
        *,
        needs_quorum: bool,
        canceled: threading.Event | None = None,
    ) -> "Report":
        """Wait until the member is ready, or unless `needs_quorum`, until it waits for others."""
        began = time.monotonic()
        waiting = "the previous member of this directory to stop"
        while not (self._closing.is_set() or (canceled and canceled.is_set())):
            report = self._poll(purpose)
            if report is not None and not report.get("has_successor"):
                self._check(report)
                is_held_up = self._options.peers and (
                    report["waiting"] or report.get("needs_peers")
                )
                if report["is_ready"] or (is_held_up and not needs_quorum):
                    return report
                waiting = report["waiting"] or "the member to start"
            if timeout_s is not None and time.monotonic() - began >= timeout_s:
                raise errors.StartTimeout(f"not ready after {timeout_s:g} s: waiting for {waiting}")
            time.sleep(_WAIT_POLL_S if report and report["waiting"] else _START_POLL_S)
        raise errors.NodeClosed("the node was closed while it started")

    def _differences(self, report: "Report") -> str:
        return "; ".join(
            "secret differs"
            if name == "secret"
            else f"{name} is {report['options'].get(name)!r} there and {value!r} here"
            for name, value in self._options.shared().items()
            if report["options"].get(name) != value
        )

    def _is_same_member(self, report: "Report") -> bool:
        """Whether its peer URL is ours. No start could change that."""

        def place(options: dict[str, object]) -> object:
            return options["address"] and (
                options["address"],
                not (options["secret"] or options["tls"]),
            )

        return place(report["options"]) == place(self._options.shared())

    def _check(self, report: "Report") -> None:
        differences, can_defer = self._differences(report), self._is_same_member(report)
        if differences and not (can_defer and self._defers_options):
            raise errors.OptionsConflict(
                f"the member of {self._directory.data} already runs with other options: "
                f"{differences}. To change them, first close all nodes of this directory"
                + (", or pass defer_options=True" if can_defer else "")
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
                if report is None or report.get("has_successor"):
                    pause_s = _WAIT_POLL_S
                else:
                    pause_s = 0 if report["records"] else _POLL_S
            except (OSError, errors.StartFailed) as problem:
                logger.error("cannot restart the member: %s", problem)  # noqa: TRY400  # no bug
                pause_s = _RESPAWN_PAUSE_S

    def _poll(self, purpose: "Purpose") -> "Report | None":
        """Return the supervisor's report; if there is no supervisor, start one."""
        if not (self.is_open and self._users_lock.hold() and self._release_lock.hold()):
            return None
        report = self._ask(purpose)
        if report is None:
            if not is_held(self._directory.path / files.SUPERVISOR_LOCK):
                self._start_supervisor(purpose)
            return None
        if report["is_ready"] and not self._was_ready and self._is_same_member(report):
            self._was_ready = True
            self._directory.mark_kind(is_lone=not self._options.peers)
        self._member_release = report.get("release", "")
        # A supervisor of 0.3.0 knows no releases. It ends with its own once it sees no other user.
        is_outdated = not self._member_release and not report["has_left"]
        if is_outdated and purpose == "follow" and self._can_start():
            self._users_lock.suspend()
        return report

    def _can_start(self) -> bool:
        return not self._installation.obstacle() and _owner(self._directory) == os.geteuid()

    def _start_supervisor(self, purpose: "Purpose") -> None:
        if obstacle := self._installation.obstacle():
            raise errors.StartFailed(obstacle)
        if self._member_release != self.release:
            logger.info("the member of %s moves to this release", self._directory.data)
        elif purpose == "follow":
            logger.warning("the supervisor of %s has ended: starting it", self._directory.data)
        check_owner(self._directory)
        self._check_kind()
        launch: Launch = {
            "directory": str(self._directory.data),
            "working_directory": self._options.working_directory,
            "flags": self._options.member_flags(self._opened_at_ms),
            "files": self._options.derived_files(),
            "options": self._options.shared(),
            "release": self.release,
        }
        start_supervisor(launch, self._installation)

    def _check_kind(self) -> None:
        """Refuse data that is of the other kind of node; mark a new directory."""
        from kvstore.server.data_directory import RESTORE_STAGING

        directory, is_lone = self._directory, not self._options.peers
        # Restored data gets its kind only from a start that succeeds.
        if not directory.has_member():
            if not (directory.data / RESTORE_STAGING).exists():
                directory.mark_kind(is_lone=is_lone)
        elif is_lone and (directory.path / files.CLUSTERED).exists():
            raise errors.WrongDirectory(
                f"{directory.data} belongs to a node of a cluster, and alone it would diverge from "
                "the others. Give address and peers again, or give up that cluster with "
                "kvstore.embed.make_cluster_of_one"
            )
        elif not is_lone and (directory.path / files.LONE).exists():
            raise errors.WrongDirectory(
                f"{directory.data} holds a lone store, which cannot join a cluster. Give this node "
                "an empty directory, or begin a cluster with this data: call "
                "kvstore.embed.make_cluster_of_one, on one node only"
            )

    def _ask(self, purpose: "Purpose") -> "Report | None":
        """Fetch a report and log its records; None if no supervisor answers."""
        release = self.release if purpose != "close" and self._can_start() else None
        request = {"user": f"{os.getpid()}-{id(self)}", "purpose": purpose, "release": release}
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
        if not _open.pop(self, False):
            return
        atexit.unregister(self.close)
        if os.getpid() in self._followed_in:
            self._closing.set()
            if self._thread is not None and self._thread is not threading.current_thread():
                self._thread.join(
                    _REPORT_TIMEOUT_S
                )  # in a signal handler, it may be waiting for us
        self._users_lock.close()
        self._release_lock.close()
        with suppress(PermissionError):  # a worker that has dropped its privileges
            report = self._ask("close")
            if report is not None and report.get("has_successor") and self._options.peers:
                self._wait_for_successor()
        self.pid = None

    def _wait_for_successor(self) -> None:
        """Keep a rolling deploy from going on to the next replica while this member is down."""
        deadline = time.monotonic() + _HANDOVER_TIMEOUT_S
        users = self._directory.path / files.USERS_LOCK
        while time.monotonic() < deadline and users.exists() and is_held(users):
            report = self._ask("close")
            if report and (report["is_ready"] or report["waiting"] or report["failure"]):
                return
            time.sleep(_WAIT_POLL_S)


def close_dropped(directory: RuntimeDirectory, *, keep_one_of: str = "") -> None:
    """Close the directory's dropped nodes, but for one that has a port or is of the given release.

    No finalizer does that, because a program may open a node only to keep the member running.
    """
    dropped = [attachment for attachment in list(_open) if attachment.is_dropped_in(directory)]
    kept = next((each for each in dropped if each.has_port or each.release == keep_one_of), None)
    for attachment in dropped:
        if attachment is not kept:
            attachment.close()


def check_owner(directory: RuntimeDirectory) -> None:
    """Raise `WrongDirectory` if the data is another user's."""
    if (owner := _owner(directory)) != os.geteuid():
        raise errors.WrongDirectory(
            f"{directory.data} belongs to the user with ID {owner}, who could not use the files "
            "that a member of this user writes. Run as that user, or change the directory's owner"
        )


def _owner(directory: RuntimeDirectory) -> int:
    try:
        return directory.path.stat().st_uid
    except FileNotFoundError:  # the process that creates it
        return os.geteuid()


def _check_threads() -> None:
    """Without thread support, the workers that uWSGI forks from a process with a thread hang."""
    uwsgi = sys.modules.get("uwsgi")
    if uwsgi is None or getattr(uwsgi, "has_threads", True):
        return
    cause = "uWSGI runs without threads, which a node needs: start it with --enable-threads"
    if uwsgi.worker_id() == 0 and (uwsgi.masterpid() or uwsgi.numproc > 1):
        raise errors.StartFailed(cause)
    logger.warning("%s. Until then, leases and locks are renewed only during requests", cause)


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
