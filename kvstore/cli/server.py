"""`kvstored`: runs one member, configured by etcd's flags.

The server is imported only after the flags are validated, so that `--version`, `--help` and usage
errors are fast.
"""

import asyncio
import gc
import logging
import os
import platform
import sys
import time
from collections.abc import Mapping, Sequence
from typing import NoReturn

from kvstore.base.errors import (
    DiskSpaceLost,
    DuplicateMember,
    ForeignDataDirectory,
    MemberFailed,
    MemberRemoved,
    MemberReplaced,
    MemberTooOld,
    PeersDisagree,
    StorageFull,
)
from kvstore.base.full_disk import is_full
from kvstore.base.platforms import require_unix
from kvstore.base.system_calls import raise_open_files_limit
from kvstore.base.version import ETCD_VERSION
from kvstore.server.config import parser
from kvstore.server.config.log import LogConfig
from kvstore.server.config.settings import ConfigurationRefused, ServerConfig, load
from kvstore.server.data_directory import unusable_because
from kvstore.server.logs import logging_to
from kvstore.server.net.sockets import reserved

EXIT_FAILED = 1
EXIT_USAGE = 2
EXIT_DISK_FULL = 75
"""EX_TEMPFAIL from sysexits.h. `main` retries instead of exiting with it."""
EXIT_REPAIRED = 76
"""The member has a new identity. `main` starts it again instead of exiting with this."""
_INTERRUPTED = 130
_FULL_DISK_RETRY_S = 5.0
_AFTER_REMOVAL = (
    "To bring it back, move the data directory away, run `kvstorectl member add`, and start it "
    "with the settings that the command prints"
)
_AFTER_LEAVING = "Start it again to let it join anew"
_WITHOUT_TRACEBACK = (
    OSError,
    MemberTooOld,
    MemberReplaced,
    DuplicateMember,
    ForeignDataDirectory,
    PeersDisagree,
)
_GC_THRESHOLD = 100_000
"""The GC's first-generation threshold.

Imports allocate many objects but no garbage, so the default slows down startup.
"""

logger = logging.getLogger(__name__)


def main() -> None:
    """Run the console script. While the disk is full, it retries instead of exiting."""
    require_unix("kvstored", SystemExit)
    gc.set_threshold(_GC_THRESHOLD)
    code = kvstored(sys.argv[1:], os.environ)
    if code == EXIT_DISK_FULL:
        _reexec(_FULL_DISK_RETRY_S)
    if code == EXIT_REPAIRED:
        _reexec(0.0)
    sys.exit(code)


def _reexec(delay_s: float) -> NoReturn:
    """Wait, then re-execute this process with the same arguments.

    Exiting instead would exhaust the restart limit that many supervisors have.
    """
    try:
        time.sleep(delay_s)
    except KeyboardInterrupt:
        sys.exit(_INTERRUPTED)
    os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])  # noqa: S606 - our own command


def kvstored(arguments: Sequence[str], environment: Mapping[str, str]) -> int:
    """Run the command line and return the exit code."""
    if arguments and arguments[0].lstrip("-") == "version":
        print(version_text())
        return 0
    try:
        config = load(arguments, environment)
    except parser.HelpWanted:
        print(parser.usage(), end="")
        return 0
    except parser.FlagError as error:
        meant = error.meant if isinstance(error, parser.UnknownFlag) else None
        guess = f"did you mean --{meant}? " if meant else ""
        if isinstance(error, parser.InvalidDuration):
            guess = "a duration needs one of the units ms, s, m and h, as in 168h. "
        print(f"{error}\n{guess}`kvstored --help` lists the flags", file=sys.stderr)
        return EXIT_USAGE
    except ConfigurationRefused as refusal:
        with logging_to(LogConfig()):
            return _refused(refusal)
    with logging_to(config.log):
        return _serve(config)


def version_text() -> str:
    """Return what `--version` prints; scripts parse the first line."""
    machine = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), platform.machine())
    return "\n".join(
        (
            f"etcd Version: {ETCD_VERSION}",
            f"Git SHA: kvstore-{_own_version()}",
            f"Go Version: none ({platform.python_implementation()} {platform.python_version()})",
            f"Go OS/Arch: {platform.system().lower()}/{machine}",
        )
    )


def _serve(config: ServerConfig) -> int:
    logger.info("starting a member", extra={"config": config.shown()})
    for note in config.notes:
        logger.warning("setting without effect", extra={"note": note})
    raise_open_files_limit()
    try:
        if why := unusable_because(config.data_dir, config.wal_directory):
            return _failed(ForeignDataDirectory(why))
        sockets = reserved(config.listen.client_urls)
        import uvloop

        from kvstore.server.server import run

        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            is_repaired = runner.run(run(config, sockets))
    except ConfigurationRefused as refusal:
        return _refused(refusal)
    except MemberRemoved:
        fix = _AFTER_REMOVAL if config.cluster.peers is None else _AFTER_LEAVING
        logger.warning(
            "the member has been permanently removed from the cluster; its data directory can "
            "no longer be used",
            extra={"data-dir": str(config.data_dir), "fix": fix},
        )
        return 0
    except (MemberFailed, StorageFull, OSError) as problem:
        return _failed(problem)
    return EXIT_REPAIRED if is_repaired else 0


def _failed(problem: MemberFailed | StorageFull | OSError) -> int:
    if isinstance(problem, DiskSpaceLost | StorageFull) or (
        isinstance(problem, OSError) and is_full(problem)
    ):
        logger.error(
            "disk full: the member starts once there is space", extra={"why": str(problem)}
        )
        return EXIT_DISK_FULL
    fields = {"cause": type(problem).__name__}  # for supervisors, such as that of kvstore.embed
    if isinstance(problem, _WITHOUT_TRACEBACK):
        logger.critical("the member cannot run", extra={"error": str(problem), **fields})
    else:
        logger.critical("the member cannot run", exc_info=problem, extra=fields)
    return EXIT_FAILED


def _refused(refusal: ConfigurationRefused) -> int:
    for problem in refusal.problems:
        logger.critical("failed to verify flags", extra={"error": problem})
    return EXIT_FAILED


def _own_version() -> str:
    from importlib.metadata import PackageNotFoundError, version

    try:
        return version("kvstore-raft")
    except PackageNotFoundError:
        return "unreleased"  # running from an uninstalled source tree


if __name__ == "__main__":
    main()
