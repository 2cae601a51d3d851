"""The `backup` commands: list, verify and restore a continuous backup. They need no cluster."""

import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import datetime
from functools import partial
from pathlib import Path
from threading import Event
from typing import TYPE_CHECKING

import click

from kvstore.base.platforms import require_unix
from kvstore.ctl import moments
from kvstore.ctl.commands import snapshots
from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.framework import GoGroup, get_session, integer_option
from kvstore.ctl.go_text import size
from kvstore.ctl.output.json_format import dumped
from kvstore.ctl.output.table_format import table_lines
from kvstore.ctl.session import write

if TYPE_CHECKING:
    from kvstore.backend.backend import Backend
    from kvstore.backup.archive import Archive
    from kvstore.backup.catalog import Span
    from kvstore.backup.names import Origin
    from kvstore.backup.planning import Goal

_PROGRESS_INTERVAL_S = 5.0
_SHARED_FLAGS = (
    *("data_dir", "wal_dir", "name", "initial_cluster", "initial_cluster_token"),
    *("initial_advertise_peer_urls", "bump_revision", "mark_compacted"),
)
"""The flags of `snapshot restore` that describe the new member."""

_target = click.argument("words", nargs=-1, metavar="TARGET")
key_file_option = click.option("--key-file", default="", help="The members' --backup-key-file")
chain_option = click.option("--chain", default="", help="Use only this chain of `backup list`")


@click.group(cls=GoGroup, help="List, verify and restore continuous backups")
def backup() -> None: ...


@backup.command(
    name="list",
    help="Print the revisions and times that can be restored",
    epilog="backup list /mnt/backups\nbackup list s3://backups/prod -w json",
)
@_target
@click.pass_context
def list_(context: click.Context, words: tuple[str, ...]) -> None:
    from kvstore.backup.catalog import spans
    from kvstore.backup.planning import listings

    restorable: list[Span] = []
    parents: dict[str, dict[str, str | int]] = {}
    with open_archive(words, "") as archive:
        for listing in listings(archive.target):
            restorable += spans(listing.complete, listing.all_changes())
            parents[listing.chain.id] = _parent(listing.origin)
            if not listing.complete:
                click.echo(f"chain {listing.chain.id} has no complete full backup", err=True)
    rows = [_row(span) for span in restorable]
    match get_session(context).settings.write_out:
        case "json":
            write(dumped([{**row, **parents[str(row["chain"])]} for row in rows]))
        case "simple" | "table":
            cells = [[*map(str, list(row.values())[:-1]), size(int(row["size"]))] for row in rows]
            for line in table_lines(list(rows[0]), cells) if rows else ():
                write(line)
            for chain, link in parents.items():
                if link:
                    text = f"chain {chain} follows chain {link['parent']}"
                    click.echo(f"{text} from revision {link['parent_revision']}", err=True)
        case other:
            raise Stop(Exit.BAD_FEATURE, f"{other} not supported as output format")


def _parent(origin: "Origin | None") -> dict[str, str | int]:
    if origin is None or not origin.parent:
        return {}
    fork = None if origin.number else origin.fork  # later chains only repeat it
    return {"parent": origin.parent, "parent_revision": (fork or origin.chain).revision}


def _row(span: "Span") -> dict[str, str | int]:
    from kvstore.backup.names import time_text

    return {
        "chain": span.chain.id,
        "cluster_id": f"{span.chain.cluster_id:x}",
        "from_revision": span.start.revision,
        "to_revision": span.end.revision,
        "from_time": time_text(span.start.unix_ms),
        "to_time": time_text(span.end.unix_ms),
        "full_backups": span.fulls,
        "size": span.size_bytes,
    }


@backup.command(
    help="Read every piece, and report those that are missing, damaged or foreign",
    epilog="backup verify /mnt/backups --key-file backup.key",
)
@_target
@key_file_option
@chain_option
def verify(words: tuple[str, ...], key_file: str, chain: str) -> None:
    from kvstore.backup.errors import WrongKey
    from kvstore.backup.planning import listings
    from kvstore.backup.verification import problems_of

    count = 0
    with open_archive(words, key_file) as archive:
        chains = listings(archive.target, chain)
        for listing in chains:
            changes, name = listing.all_changes(), f"chain {listing.chain.id}"
            total = sum(changes.values()) + sum(sum(full.sizes.values()) for full in listing.fulls)
            try:
                with _progress(f"verifying {name}", total) as progress:
                    problems = problems_of(archive, listing, changes, progress)
            except WrongKey as problem:  # other chains may have this key
                problems = [str(problem)]
            count += len(problems)
            intact = (
                f"intact from {listing.complete[0].full.at} to {listing.end}"
                if listing.complete
                else "no complete full backup"
            )
            unfinished = [
                f"{stored.full} is unused: it is unfinished, or its manifest is missing"
                for stored in listing.fulls
                if stored.parts is None
            ]
            for line in [*unfinished, *(problems or [intact])]:
                write(f"{name}: {line}")
        if count:
            raise Stop(Exit.ERROR, f"{archive.target} has {count} problem{'s' * (count > 1)}")
        if not any(listing.complete for listing in chains):
            raise Stop(Exit.ERROR, f"{archive.target} holds no complete full backup")


@backup.command(
    help="Create a member's data directory with the state at a revision or a time",
    epilog='backup restore /mnt/backups --to-time "10 min ago" --data-dir restored\n'
    "backup restore s3://backups/prod --to-revision 4711 --key-file backup.key",
)
@_target
@integer_option("--to-revision", "Restore this revision (default: the newest state)", least=0)
@click.option(
    "--to-time",
    help=f"Restore the state at a time, such as {moments.TIME_EXAMPLES} (default zone: local)",
)
@key_file_option
@chain_option
@click.option(
    "--exact-bump",
    is_flag=True,
    help="Do not raise --bump-revision: for the further members of one restore",
)
def restore(  # noqa: PLR0913
    words: tuple[str, ...],
    *,
    to_revision: int,
    to_time: str | None,
    key_file: str,
    chain: str,
    exact_bump: bool,
    data_dir: str,
    wal_dir: str,
    name: str,
    initial_cluster: str,
    initial_cluster_token: str,
    initial_advertise_peer_urls: str,
    bump_revision: int,
    mark_compacted: bool,
) -> None:
    from kvstore.backup.ancestry import Ancestry
    from kvstore.backup.bumping import sufficient_bump
    from kvstore.backup.names import time_text
    from kvstore.backup.planning import listings, plan_restore
    from kvstore.backup.replay import Replayed, replay
    from kvstore.backup.source import Source
    from kvstore.server.restore.backup import Loaded, Plan, RestoreRefused, restore_with

    require_unix("restoring a data directory", lambda line: Stop(Exit.ERROR, line))
    goal = _goal(to_revision, to_time)
    if exact_bump and not bump_revision:
        raise Stop(Exit.BAD_ARGS, "--exact-bump needs --bump-revision")
    reached: list[Replayed] = []

    def load(backend: "Backend") -> Loaded:
        with _progress("restoring", recipe.size_bytes) as progress:
            reached.append(state := replay(archive, recipe, backend, progress))
        source = Source(recipe.base.full.chain, state.head.index, state.revision)
        bump = bump_revision
        if bump and not exact_bump:
            ancestry = Ancestry(listings(archive.target))
            bump = sufficient_bump(ancestry, source.chain, state.revision, bump)
        return Loaded(state.head, state.fingerprint, bump, source)

    with open_archive(words, key_file) as archive:
        try:
            plan = Plan.of(
                data_dir=Path(data_dir or f"{name}.etcd"),
                wal_dir=Path(wal_dir) if wal_dir else None,
                name=name,
                initial_cluster=initial_cluster,
                token=initial_cluster_token,
                advertised_peer_urls=initial_advertise_peer_urls,
                skips_hash_check=False,
                revision_bump=bump_revision,
                marks_compacted=mark_compacted,
            )
            recipe = plan_restore(archive.target, goal, chain, now_ms=int(1000 * time.time()))
            restored = restore_with(load, plan, recipe.size_bytes)
        except (ValueError, RestoreRefused) as problem:
            raise Stop(Exit.ERROR, str(problem)) from problem
    chain, moment = recipe.base.full.chain.id, time_text(reached[0].unix_ms)
    bump, has_peers = restored.revision - reached[0].revision, len(plan.initial_members.voters) > 1
    if bump != bump_revision:
        _explain_raised_bump(bump, has_peers=has_peers)
    bumped = f", bumped to {restored.revision}" if bump else ""
    click.echo(
        f"restored revision {reached[0].revision}{bumped} (last change at {moment}) "
        f"of chain {chain} to {plan.data_dir}: member {restored.member_id:x} of cluster "
        f"{restored.cluster_id:x}",
        err=True,
    )
    if reached[0].has_alarms:
        click.echo(
            "warning: this state has an alarm, which blocks writes. Start the cluster, then see "
            "`kvstorectl alarm list` and `kvstorectl alarm disarm`",
            err=True,
        )
    if has_peers:
        # At the backup's last revision, entries that create none, such as logins, may yet follow.
        is_final = to_revision and any(goal.is_before(piece.end) for piece in recipe.changes)
        point = f"--to-revision {to_revision}" if is_final else f"--to-time {moment}"
        point += f" --bump-revision {bump} --mark-compacted --exact-bump" if bump else ""
        click.echo(f"restore the other members with: --chain {chain} {point}", err=True)


restore.params[3:3] = [flag for flag in snapshots.restore.params if flag.name in _SHARED_FLAGS]


def _explain_raised_bump(bump: int, *, has_peers: bool) -> None:
    text = f"raised --bump-revision to {bump}, to stay above the revisions in the target"
    if has_peers:
        text += (
            ". If this member is to join others that already run, restore it again, with their "
            "bump and --exact-bump"
        )
    click.echo(text, err=True)


def _goal(to_revision: int, to_time: str | None) -> "Goal":
    from kvstore.backup.planning import Goal

    if to_time is None:
        return Goal(revision=to_revision or None)
    if to_revision:
        raise Stop(Exit.BAD_ARGS, "--to-revision and --to-time are mutually exclusive")
    text = to_time.strip()
    if text == "now":
        return Goal()
    if text.isdecimal():
        raise Stop(Exit.BAD_ARGS, f'--to-time: "{text}" is no time; did you mean --to-revision?')
    try:
        moment = moments.moment(text, datetime.now().astimezone())
    except ValueError as problem:
        raise Stop(Exit.BAD_ARGS, f"--to-time: {problem}") from problem
    if moment is None:
        why = f'--to-time: "{text}" is no time; examples: {moments.TIME_EXAMPLES}'
        raise Stop(Exit.BAD_ARGS, why)
    return Goal(unix_ms=moment.unix_ms)


@contextmanager
def open_archive(words: tuple[str, ...], key_file: str) -> Iterator["Archive"]:
    """Open the target that the command line names, and translate the errors of its use."""
    from kvstore.backup.archive import Archive
    from kvstore.backup.location import open_target, parse_location, read_key
    from kvstore.backup.retrying_target import RetryingTarget
    from kvstore.base.clock import SystemClock
    from kvstore.base.entropy import SystemEntropy
    from kvstore.base.errors import KvstoreError

    if len(words) != 1:
        raise Stop(Exit.BAD_ARGS, "expected one target: a directory, or s3://BUCKET/PREFIX")
    try:
        location, key = parse_location(words[0]), read_key(key_file)
    except ValueError as problem:
        raise Stop(Exit.BAD_ARGS, str(problem)) from problem
    if isinstance(location, Path):
        _require_target(location)
    stopped, report = Event(), partial(click.echo, err=True)
    try:
        target = RetryingTarget(open_target(location), SystemClock(), report, stopped)
        yield Archive(target, key, SystemEntropy())
    except KvstoreError as problem:
        raise Stop(Exit.ERROR, str(problem)) from problem
    finally:
        stopped.set()


def _require_target(directory: Path) -> None:
    from kvstore.backup.names import Chain

    if not directory.exists():
        raise Stop(Exit.ERROR, f"{directory} does not exist")
    if (chain := Chain.parse(directory.name)) and (directory / "full").is_dir():
        why = f"{directory} is one chain, {chain.id}: name the whole target, {directory.parent}"
        raise Stop(Exit.ERROR, why)


@contextmanager
def _progress(label: str, total: int) -> Iterator[Callable[[int], None]]:
    """Show progress on standard error: a bar on a terminal, otherwise a line now and then."""
    if sys.stderr.isatty():
        with click.progressbar(length=total, label=label, file=sys.stderr) as bar:
            yield bar.update
        return
    done, shown_at = 0, time.monotonic()

    def advance(count: int) -> None:
        nonlocal done, shown_at
        done += count
        if time.monotonic() - shown_at >= _PROGRESS_INTERVAL_S:
            shown_at = time.monotonic()
            click.echo(f"{label}: {size(done)} of {size(total)}", err=True)

    yield advance
