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
from collections.abc import Callable, Mapping, Sequence
from functools import partial

from kvstore.base.errors import (
    DuplicateMember,
    ForeignDataDirectory,
    LogEndLost,
    MemberFailed,
    MemberRemoved,
    MemberReplaced,
    MemberSuperseded,
    MemberTooOld,
    PeersDisagree,
    StorageFull,
)
from kvstore.base.phase import DESCRIPTOR_VARIABLE, Phase, PhaseReport
from kvstore.base.platforms import require_unix
from kvstore.base.version import ETCD_VERSION
from kvstore.server.config import parser
from kvstore.server.config.log import LogConfig
from kvstore.server.config.settings import ConfigurationRefused, ServerConfig, load
from kvstore.server.data_directory import unusable_because
from kvstore.server.logs import logging_to
from kvstore.server.net.open_files import raise_limit
from kvstore.server.net.sockets import reserved

EXIT_FAILED = 1
EXIT_USAGE = 2
_AFTER_REMOVAL = (
    "To bring it back, move the data directory away, run `kvstorectl member add`, and start it "
    "with the settings that the command prints"
)
_AFTER_LEAVING = "Start it again to let it join anew"
_WITHOUT_TRACEBACK = (
    OSError,
    LogEndLost,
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

_Report = Callable[[PhaseReport], None]

logger = logging.getLogger(__name__)


def main() -> None:
    """Run the console script."""
    require_unix("kvstored", SystemExit)
    gc.set_threshold(_GC_THRESHOLD)
    sys.exit(kvstored(sys.argv[1:], os.environ))


def kvstored(arguments: Sequence[str], environment: Mapping[str, str]) -> int:
    """Run the command line and return the exit code."""
    if arguments and arguments[0].lstrip("-") == "version":
        print(version_text())
        return 0
    report = partial(_report, _inherited(environment.get(DESCRIPTOR_VARIABLE, "")))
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
            return _stopped(refusal, report)
    with logging_to(config.log):
        return _serve(config, report)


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


def _serve(config: ServerConfig, report: _Report) -> int:
    logger.info("starting a member", extra={"config": config.shown()})
    for note in config.notes:
        logger.warning("setting without effect", extra={"note": note})
    try:
        raise_limit()
        if why := unusable_because(config.data_dir, config.wal_directory):
            return _stopped(ForeignDataDirectory(why), report)
        sockets = reserved(config.listen.client_urls)
        import uvloop

        from kvstore.server.server import run

        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            runner.run(run(config, sockets, report))
    except MemberRemoved as removal:
        fix = _AFTER_REMOVAL if config.cluster.peers is None else _AFTER_LEAVING
        logger.warning(
            "the member has been permanently removed from the cluster; its data directory can "
            "no longer be used",
            extra={
                "data-dir": str(config.data_dir),
                "fix": str(removal) if isinstance(removal, MemberSuperseded) else fix,
            },
        )
    except (ConfigurationRefused, MemberFailed, StorageFull, OSError) as problem:
        return _stopped(problem, report)
    return 0


def _stopped(problem: Exception, report: _Report) -> int:
    report(PhaseReport.after(problem, Phase.STOPPED))  # it may be from before the first phase
    fields = {"cause": type(problem).__name__}
    if isinstance(problem, ConfigurationRefused):
        for mistake in problem.problems:
            logger.critical("failed to verify flags", extra={"error": mistake})
    elif isinstance(problem, _WITHOUT_TRACEBACK):
        logger.critical("the member cannot run", extra={"error": str(problem), **fields})
    else:
        logger.critical("the member cannot run", exc_info=problem, extra=fields)
    return EXIT_FAILED


def _inherited(descriptor: str) -> int | None:
    """Return a descriptor if it is open. Otherwise, a data file could get its number."""
    try:
        os.fstat(int(descriptor))
    except (OSError, OverflowError, ValueError):
        return None
    return int(descriptor)


def _report(descriptor: int | None, report: PhaseReport) -> None:
    """Tell the supervisor, if there is one. The member does not depend on that."""
    if descriptor is not None:
        try:
            os.write(descriptor, report.encode())
        except OSError as problem:
            logger.warning("cannot report the phase", extra={"why": str(problem)})


def _own_version() -> str:
    from importlib.metadata import PackageNotFoundError, version

    try:
        return version("kvstore-raft")
    except PackageNotFoundError:
        return "unreleased"  # running from an uninstalled source tree


if __name__ == "__main__":
    main()
