"""The options and steps that the commands share. Imports are deferred, as in `cli`."""

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

if TYPE_CHECKING:
    from kvstore.testing.program import Program
    from kvstore_bench.machine import Machine

RESULTS = Path(".kvstore", "bench")
directory_option = click.option(
    "--directory",
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    help="Directory for the members' data (default: the temporary directory).",
)


def _usable_for_results(_context: click.Context, _option: click.Parameter, out: Path) -> Path:
    """Refuse a directory that cannot be written, before looking for etcd or building anything."""
    existing = next(path for path in (out, *out.parents) if os.path.lexists(path))
    try:
        # `out` itself is created with the results, so that a failed run leaves nothing behind.
        Path(tempfile.mkdtemp(dir=existing)).rmdir()
    except OSError as error:
        raise click.BadParameter(
            f"cannot create {out}: {existing} is not a writable directory ({error.strerror})"
        ) from error
    return out


out_option = partial(
    click.option,
    "--out",
    callback=_usable_for_results,
    type=click.Path(file_okay=False, path_type=Path),
    show_default=True,
    help="Directory for result files.",
)
etcd_option = click.option(
    "--etcd", "etcd_path", envvar="KVSTORE_REFERENCE_ETCD", help="Path of the etcd binary."
)
check_goals_option = click.option("--check-goals", is_flag=True, help="Fail if a goal is missed.")


def _found_builds(
    _context: click.Context, _option: click.Parameter, paths: tuple[Path, ...]
) -> dict[str, "Program"]:
    from kvstore_bench import programs

    try:
        return programs.builds(paths)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="--kvstored") from error


builds_option = click.option(
    "--kvstored",
    "builds",
    callback=_found_builds,
    type=click.Path(exists=True, path_type=Path),
    multiple=True,
    help="Measure this executable or checkout in place of the installed server (repeatable).",
)


def found_reference(path: str | None) -> "Program":
    from subprocess import CalledProcessError

    from kvstore_bench.machine import version
    from kvstore_bench.reference import reference

    try:
        program = reference(path)
        version(program)
    except OSError as error:
        raise click.ClickException(f"nothing to compare with: {error}") from error
    except CalledProcessError as error:
        raise click.ClickException(f"{error.cmd[0]} is not an etcd server") from error
    return program


def announced(directory: Path, peer: "Program | None") -> "Machine":
    """Describe the machine, and print the description."""
    from kvstore_bench.machine import UnfitDirectory, machine, version

    try:
        host = machine(directory)
    except UnfitDirectory as error:
        raise click.ClickException(f"{error}; choose another with --directory") from error
    click.echo(
        f"{f'{version(peer)} and ' if peer else ''}kvstore {host.commit}, "
        f"{host.cpus} x {host.cpu}, Linux {host.kernel}, Python {host.python}\n"
        f"data in {directory} on {host.file_system}: fdatasync of 4 KiB takes "
        f"{host.fdatasync_p50_us} µs (p99 {host.fdatasync_p99_us} µs)"
    )
    return host


@contextmanager
def failures_reported() -> Iterator[None]:
    from kvstore.base.errors import KvstoreError
    from kvstore_bench.drivers import LoadFailed

    try:
        yield
    except (LoadFailed, KvstoreError, TimeoutError) as error:
        raise click.ClickException(str(error)) from error


def conclude(file: Path, missed: list[str], *, check_goals: bool) -> None:
    click.echo(f"results: {file}")
    for line in missed:
        click.echo(f"goal missed: {line}")
    if missed and check_goals:
        raise click.exceptions.Exit(1)
