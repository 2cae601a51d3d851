"""The `snapshot` commands: save, convert, status and restore."""

import os
import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

import click

from kvstore.base.platforms import require_unix
from kvstore.base.system_calls import try_lock
from kvstore.ctl.failure import Exit, Stop, text_of_file
from kvstore.ctl.framework import GoGroup, get_session, integer_option
from kvstore.ctl.go_text import size
from kvstore.ctl.output.json_format import dumped
from kvstore.ctl.output.table_format import table_lines
from kvstore.ctl.session import write

if TYPE_CHECKING:
    from kvstore.apply.backup_file import Progress

_PRIVATE = 0o600
_ENDING_SIGNALS = ("SIGINT", "SIGTERM", "SIGHUP")


@click.group(cls=GoGroup, help="Save, convert, inspect and restore backups")
def snapshot() -> None: ...


@snapshot.command(
    help="Save a snapshot of one member to a file",
    epilog="snapshot save backup.db\nsnapshot save --format etcd for-etcdutl.db",
)
@click.argument("words", nargs=-1, metavar="FILE")
@click.option(
    "--format",
    "file_format",
    type=click.Choice(["native", "etcd"]),
    default="native",
    help="File format: native (the server's own; the default), or etcd, which etcdutl restores",
)
@click.pass_context
def save(context: click.Context, words: tuple[str, ...], file_format: str) -> None:
    if len(words) != 1:
        raise Stop(Exit.BAD_ARGS, "snapshot save expects one argument <filename>")
    session = get_session(context)
    endpoints = session.settings.endpoints
    if len(endpoints) != 1:
        listed = " ".join(endpoints)
        text = f"snapshot must be requested to one selected node, not multiple [{listed}]"
        raise Stop(Exit.INTERRUPTED, text)  # etcdctl counts this as a failed save
    version = ""

    def blobs() -> Iterator[bytes]:
        nonlocal version
        for blob, chunk_version in client.snapshot():
            version = chunk_version or version
            yield blob
            progress(len(blob))

    from kvstore.apply.snapshot import CorruptSnapshot

    path = Path(words[0])
    try:
        with session.client() as client, _bar("receiving", 0) as progress:
            if file_format == "etcd":
                with _scratch(path) as scratch:
                    _save(scratch / "received", blobs())
                    _convert(scratch / "received", path, scratch)
            else:
                _save(path, blobs())
    except CorruptSnapshot as problem:
        raise Stop(Exit.INTERRUPTED, str(problem)) from problem
    except OSError as problem:
        text = f"could not save the snapshot: {text_of_file(problem)}"
        raise Stop(Exit.INTERRUPTED, text) from problem
    # If the target is a pipe or device it may be stdout, so keep messages out of it.
    is_file = path.is_file()
    click.echo(f"Snapshot saved at {path}", err=not is_file)
    if version:
        click.echo(f"Server version {version}", err=not is_file)


@snapshot.command(
    help="Convert a snapshot file to etcd's format, which etcdutl restores",
    epilog="snapshot convert backup.db for-etcdutl.db",
)
@click.argument("words", nargs=-1, metavar="FILE NEW_FILE")
@click.option(
    "--format",
    type=click.Choice(["etcd"]),
    default="etcd",
    expose_value=False,
    help="Format of the new file (default: etcd)",
)
def convert(words: tuple[str, ...]) -> None:
    match words:
        case (first, second):
            backup, path = Path(first), Path(second)
        case _:
            raise Stop(Exit.BAD_ARGS, "snapshot convert expects two arguments <file> <new file>")
    if backup.resolve() == path.resolve():
        raise Stop(Exit.BAD_ARGS, f"the new file would replace {backup}: choose another name")
    try:
        with _scratch(path) as scratch:
            _convert(backup, path, scratch)
    except OSError as problem:
        text = f"could not convert the snapshot: {text_of_file(problem)}"
        raise Stop(Exit.ERROR, text) from problem
    click.echo(f"Snapshot saved at {path}", err=not path.is_file())


@contextmanager
def _scratch(path: Path) -> Iterator[Path]:
    """Yield a private directory, on the disk of `path` if that is a file: /tmp may be in memory."""
    import tempfile

    parent = None if _is_stream(path) else path.resolve().parent
    with (
        tempfile.TemporaryDirectory(prefix=f"{path.name}.", suffix=".part", dir=parent) as name,
        _removed_on_signal(name),
    ):
        yield Path(name)


@contextmanager
def _removed_on_signal(directory: str) -> Iterator[None]:
    """Remove a directory before a signal ends the process: no later run would reuse its name."""
    import shutil

    def end(number: int, _frame: object) -> None:
        shutil.rmtree(directory, ignore_errors=True)
        signal.signal(number, signal.SIG_DFL)
        signal.raise_signal(number)

    with ExitStack() as handlers:
        if threading.current_thread() is threading.main_thread():
            for number in signal.Signals:
                if number.name in _ENDING_SIGNALS and signal.getsignal(number) is signal.SIG_DFL:
                    handlers.callback(signal.signal, number, signal.signal(number, end))
        yield


def _convert(backup: Path, path: Path, scratch: Path) -> None:
    from kvstore.base.errors import KvstoreError
    from kvstore.server.restore.etcd_export import etcd_snapshot

    try:
        require_unix("etcd's format")
        with _bar("converting", 3 * backup.stat().st_size) as progress:
            _save(path, etcd_snapshot(backup, scratch, progress))
    except KvstoreError as problem:
        raise Stop(Exit.ERROR, f"could not convert the snapshot: {problem}") from problem


def _is_stream(path: Path) -> bool:
    return path.exists() and not path.is_file()


def _save(path: Path, blobs: Iterator[bytes]) -> None:
    """Replace a file with a complete, verified snapshot. A pipe or device is written to instead."""
    from kvstore.apply.backup_file import verified

    if _is_stream(path):
        with path.open("wb") as target:
            target.writelines(verified(blobs))
    else:
        _replace(path.resolve(), verified(blobs))  # a symlink's target, not the symlink


def _replace(path: Path, blobs: Iterator[bytes]) -> None:
    from kvstore.backend.disk_space import write_through

    part = path.with_name(path.name + ".part")
    with (
        ExitStack() as lock,
        os.fdopen(os.open(part, os.O_WRONLY | os.O_CREAT, _PRIVATE), "wb") as file,
    ):
        if not _claim(file.fileno(), part):
            raise Stop(Exit.INTERRUPTED, f"another snapshot save is writing {part}: wait for it")
        if sys.platform != "win32":  # which neither renames nor removes an open file
            lock.callback(os.close, os.dup(file.fileno()))
        try:
            with file:
                file.truncate()
                write_through(file, blobs)  # a member's WAL may share this disk
            part.replace(path)
        except BaseException:
            part.unlink(missing_ok=True)
            raise


def _claim(descriptor: int, part: Path) -> bool:
    """Lock an open file; return False if another process has it, or has just renamed it."""
    try:
        if not try_lock(descriptor):
            return False
    except OSError:  # some network filesystems have no locks
        return True
    return part.exists() and os.path.samestat(os.fstat(descriptor), part.stat())


@snapshot.command(
    help="Print the hash, revision, key count and size of a snapshot file",
    epilog="snapshot status backup.db -w table",
)
@click.argument("words", nargs=-1, metavar="FILE")
@click.pass_context
def status(context: click.Context, words: tuple[str, ...]) -> None:
    from kvstore.apply.snapshot import CorruptSnapshot
    from kvstore.server.restore.backup import summary

    if len(words) != 1:
        raise Stop(Exit.BAD_ARGS, "snapshot status requires exactly one argument")
    path = _snapshot_file(words[0], instead="verify")
    try:
        with _bar("checking", 2 * path.stat().st_size) as progress:
            totals = summary(path, progress)
    except CorruptSnapshot as problem:
        raise Stop(Exit.ERROR, str(problem)) from problem
    row = [
        f"{totals.hash:x}",
        str(totals.revision),
        str(totals.keys),
        size(totals.bytes),
        totals.version,
    ]
    match get_session(context).settings.write_out:
        case "simple":
            write(", ".join(row))
        case "json":
            write(
                dumped(
                    {
                        "hash": totals.hash,
                        "revision": totals.revision,
                        "totalKey": totals.keys,
                        "totalSize": totals.bytes,
                        "version": totals.version,
                    }
                )
            )
        case "table":
            titles = ("hash", "revision", "total keys", "total size", "version")
            for line in table_lines(titles, [row]):
                write(line)
        case "fields":
            for name, value in (
                ("Hash", totals.hash),
                ("Revision", totals.revision),
                ("Keys", totals.keys),
                ("Size", totals.bytes),
            ):
                write(f'"{name}" : {value}')
            write(f'"Version" : {totals.version}')
        case _:
            raise Stop(Exit.BAD_FEATURE, "protobuf not supported as output format")


@snapshot.command(
    help="Create a member's data directory from a snapshot file",
    epilog="snapshot restore backup.db --data-dir restored",
)
@click.argument("words", nargs=-1, metavar="FILE")
@click.option("--data-dir", default="", help="Data directory to create (default: NAME.etcd)")
@click.option("--wal-dir", default="", help="Separate directory for the WAL")
@click.option("--name", default="default", help="Name of the restored member")
@click.option(
    "--initial-cluster", default="", help="Members of the new cluster, as NAME=PEER_URL,..."
)
@click.option(
    "--initial-cluster-token",
    default="etcd-cluster",
    help="Token that distinguishes the new cluster from others",
)
@click.option(
    "--initial-advertise-peer-urls",
    default="http://localhost:2380",
    help="Peer URLs of the restored member, comma-separated",
)
@click.option("--skip-hash-check", is_flag=True, help="Do not verify the snapshot's checksum")
@integer_option("--bump-revision", "Add this amount to the restored revision")
@click.option(
    "--mark-compacted",
    is_flag=True,
    help="Compact up to the restored revision (with --bump-revision)",
)
@click.option(
    "--standby",
    is_flag=True,
    help="Accept writes only from `kvstore migrate`, until it takes over",
)
@click.option(
    "--cluster-id-from-flags",
    is_flag=True,
    help="Derive the cluster ID without the snapshot, as etcdutl and earlier releases do",
)
def restore(  # noqa: PLR0913, PLR0917 - etcdutl's flags
    words: tuple[str, ...],
    data_dir: str,
    wal_dir: str,
    name: str,
    initial_cluster: str,
    initial_cluster_token: str,
    initial_advertise_peer_urls: str,
    *,
    skip_hash_check: bool,
    bump_revision: int,
    mark_compacted: bool,
    standby: bool = False,
    cluster_id_from_flags: bool = False,
) -> None:
    from kvstore.apply.snapshot import CorruptSnapshot
    from kvstore.base.errors import KvstoreError
    from kvstore.server.restore.backup import Plan, RestoreRefused
    from kvstore.server.restore.backup import restore as restore_from

    if len(words) != 1:
        raise Stop(Exit.BAD_ARGS, "snapshot restore requires exactly one argument")
    path = _snapshot_file(words[0], instead="restore")
    try:
        require_unix("restoring a data directory")
        plan = Plan.of(
            data_dir=Path(data_dir or f"{name}.etcd"),
            wal_dir=Path(wal_dir) if wal_dir else None,
            name=name,
            initial_cluster=initial_cluster,
            token=initial_cluster_token,
            advertised_peer_urls=initial_advertise_peer_urls,
            skips_hash_check=skip_hash_check,
            revision_bump=bump_revision,
            marks_compacted=mark_compacted,
            is_standby=standby,
            has_id_from_flags=cluster_id_from_flags,
        )
        with _bar("restoring", 2 * path.stat().st_size) as progress:
            restored = restore_from(path, plan, progress)
    except (ValueError, CorruptSnapshot, RestoreRefused, KvstoreError) as problem:
        raise Stop(Exit.ERROR, str(problem)) from problem
    for member, addresses in sorted(plan.initial_members.peer_urls.items()):
        click.echo(
            f"added member {member:x} [{' '.join(addresses)}] to cluster {restored.cluster_id:x}",
            err=True,
        )
    click.echo(
        f"restored snapshot {path} to {plan.data_dir}: member {restored.member_id:x} of cluster "
        f"{restored.cluster_id:x}, revision {restored.revision}",
        err=True,
    )
    if len(plan.initial_members.voters) > 1:
        click.echo(
            "restore the other members from the same file with the same options, and check that "
            "each prints this cluster ID",
            err=True,
        )


def _snapshot_file(name: str, *, instead: str) -> Path:
    path = Path(name)
    if path.is_dir() or name.startswith("s3://"):
        advice = f"For a continuous backup, use `kvstorectl backup {instead}`"
        raise Stop(Exit.ERROR, f"{name} is not a snapshot file. {advice}")
    return path


@contextmanager
def _bar(label: str, length: int) -> "Iterator[Progress]":
    """Show progress on standard error if that is a terminal."""
    if not sys.stderr.isatty() or not length:
        yield lambda count, /: None
        return
    with click.progressbar(length=length, label=label, file=sys.stderr) as bar:
        yield bar.update
