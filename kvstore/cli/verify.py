"""`kvstore verify`: tests a running store's guarantees with generated programs."""

import secrets
import shlex
import signal
import sys
import traceback
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path

import click

from kvstore.check import Verdict
from kvstore.cli.chaos import EXIT_CODES, etcd_option, program_of
from kvstore.ctl.connecting import connection_options, session_of
from kvstore.ctl.failure import Stop
from kvstore.testing import Cluster, FaultUnavailable, MemberDidNotStart
from kvstore.testing.verify import CannotVerify, Verification, search

_MEMBERS = 3
_say = partial(click.echo, err=True)


class _Undecided(click.ClickException):
    exit_code = EXIT_CODES[Verdict.UNKNOWN]


@connection_options
@click.command(
    epilog="Exit codes: 0 all guarantees hold, 1 violation found, 2 usage error, 3 undecided. "
    "Examples: `kvstore verify`, `kvstore verify --endpoints db1:2379,db2:2379`, "
    "`kvstore verify --faults`"
)
@click.option(
    "--seconds",
    type=click.FloatRange(min=0, min_open=True),
    default=30,
    show_default=True,
    help="How long to start new programs.",
)
@click.option("--seed", type=int, help="Seed for the programs (default: random).")
@click.option("--prefix", help="An unused prefix for all keys (default: verify/RANDOM/).")
@click.option(
    "--faults", is_flag=True, help="Start a temporary cluster, and kill, pause and partition it."
)
@click.option("--members", type=click.IntRange(1, 9), help=f"Its size (default: {_MEMBERS}).")
@etcd_option
@click.option(
    "--replay",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="Repeat this saved program instead of generating new ones.",
)
@click.option(
    "--shrink-seconds",
    type=click.FloatRange(min=0),
    default=15,
    show_default=True,
    help="How long to shrink a program that fails.",
)
@click.option(
    "--out",
    type=click.Path(file_okay=False, path_type=Path),
    help="Directory for a failure's files (default: .kvstore/verify/SEED).",
)
def verify(  # noqa: PLR0913  # one per option
    *,
    seconds: float,
    seed: int | None,
    prefix: str | None,
    faults: bool,
    members: int | None,
    etcd_path: str | None,
    replay: Path | None,
    shrink_seconds: float,
    out: Path | None,
    **flags: str | None,
) -> None:
    """Test the guarantees of a running kvstore or etcd with generated concurrent programs.

    Finds the cluster as kvstorectl does. Stays under one prefix, never compacts, and cleans up.
    """
    if faults and any(flags.values()):
        raise click.UsageError("--faults starts its own cluster, and takes no connection options")
    if not faults and (members or etcd_path is not None):
        raise click.UsageError("--members and --etcd need --faults; or else pass --endpoints")
    if "" in {prefix, flags["endpoints"]}:
        raise click.UsageError("--prefix and --endpoints must not be empty")
    seed = secrets.randbits(32) if seed is None else seed
    run = partial(
        search.verify,
        seconds=seconds,
        seed=seed,
        prefix=prefix,
        replay=replay,
        shrink_seconds=shrink_seconds,
        directory=out or Path(".kvstore", "verify", str(seed)),
        say=_say,
    )
    try:
        if out is not None:
            out.mkdir(parents=True, exist_ok=True)
        # Clean up after a signal. After Ctrl-C, click would exit with 1, as for a violation.
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, lambda number, _: sys.exit(128 + number))
        result = _with_faults(run, members, etcd_path) if faults else _on_endpoints(run, flags)
    except (CannotVerify, MemberDidNotStart, FaultUnavailable, OSError) as error:
        raise _Undecided(str(error)) from error
    except click.UsageError:
        raise
    except Exception as error:  # Python would exit with 1, which means a violation
        raise _Undecided(f"the test itself has failed.\n{traceback.format_exc()}") from error
    click.echo(result.text, nl=False)
    if result.directory is not None:
        options = {**flags, "prefix": prefix, "members": members, "etcd": etcd_path}
        # The password stays out of logs; the replay asks for it.
        options |= {"password": None, "user": (flags["user"] or "").partition(":")[0] or None}
        words = [f"--{name}={value}" for name, value in options.items() if value is not None]
        words += ["--faults"] * faults + [f"--replay={result.directory / search.PROGRAM_FILE}"]
        command = sys.argv[0] if Path(sys.argv[0]).name == "kvstore" else "kvstore"
        click.echo(f"replay: {shlex.join([command, 'verify', *words])}")
    sys.exit(EXIT_CODES[result.verdict])


def _on_endpoints(
    run: Callable[..., Verification], flags: Mapping[str, str | None]
) -> Verification:
    try:
        given = session_of(flags).client_arguments()
    except (click.ClickException, Stop) as error:
        raise click.UsageError(error.message) from error
    _say(f"verifying {','.join(given['endpoints'])}")
    return run(
        given["endpoints"],
        tls=given["tls"],
        user=given["user"],
        password=given["password"],
        token=given["token"],
        timeout_s=given["timing"].timeout_s,
    )


def _with_faults(
    run: Callable[..., Verification], members: int | None, etcd_path: str | None
) -> Verification:
    cluster = Cluster(members or _MEMBERS, program=program_of(etcd_path))
    _say(f"verifying {len(cluster.members)} new members of {cluster.program.name}, with faults")
    keep = False
    try:
        cluster.start()
        result = run(cluster, faults=True)
        if keep := bool(result.problem):
            _say(f"the members' logs are kept in {cluster.directory}")
        return result
    finally:
        cluster.close(keep=keep)
