"""`make_cluster_of_one`: how a directory grows from one node, moves, or outlives its cluster."""

import logging
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from kvstore.base.errors import MemberFailed, StorageFull
from kvstore.base.full_disk import is_full
from kvstore.base.platforms import require_unix
from kvstore.embed import errors
from kvstore.embed import runtime_directory as files
from kvstore.embed.attachment import check_owner, close_dropped
from kvstore.embed.locks import exclusively, is_held
from kvstore.embed.options import Certificates, Options, StrPath
from kvstore.local.launch import STOP_TIMEOUT_S

logger = logging.getLogger("kvstore.embed")

_POLL_S = 0.05


def make_cluster_of_one(
    directory: StrPath,
    *,
    address: str | None,
    secret: str | Sequence[str] | None = None,
    tls: Certificates | None = None,
    only_if_lone: bool = False,
) -> Path | None:
    """Make a closed directory the only node of a new cluster, which empty nodes can then join.

    It keeps its keys, leases and users. If there were other voters, it may lack their last writes,
    so its revision jumps ahead and its history is compacted. After an interruption, call it again.

    Args:
        directory: that of a lone node, of a node of a cluster, or of a restore.
        address: the `address` that the node will have; None makes it a lone node.
        secret: the `secret` that it will have.
        tls: the `tls` that it will have.
        only_if_lone: do nothing unless a lone node gets an address. Every process of every replica
            may then make this call at each start.

    Returns:
        Where the former files are, which you can delete; None if nothing was done.

    Raises:
        InvalidOptions: an argument is invalid.
        WrongDirectory: the directory is open, or has no intact data.
        DiskFull: there is no space for a copy of the data.
    """
    require_unix("an embedded node", errors.StartFailed)
    peers = () if address is None else (address,)
    options = Options.of(directory, address=address, peers=peers, secret=secret, tls=tls)
    runtime = options.directory

    def is_wanted() -> bool:
        return not only_if_lone or (address is not None and (runtime.path / files.LONE).exists())

    if not is_wanted():
        return None
    if not runtime.data.is_dir():
        raise errors.WrongDirectory(f"{runtime.data} is no directory: give that of a node")
    with _translated_errors(runtime.data):
        check_owner(runtime)
        runtime.create()
        with _locked(runtime.path / files.CONVERSION_LOCK, while_waiting=lambda: None):
            return _convert(options, may_be_empty=only_if_lone) if is_wanted() else None


def _convert(options: Options, *, may_be_empty: bool) -> Path | None:
    from kvstore.server.cluster_of_one import finish_interrupted, rebuild

    runtime = options.directory
    close_dropped(runtime)
    deadline = time.monotonic() + STOP_TIMEOUT_S

    def refuse_unless_stopping() -> None:
        if time.monotonic() > deadline or any(map(is_held, runtime.release_locks())):
            raise errors.WrongDirectory(
                f"{runtime.data} is open: first close its nodes, in all processes and releases"
            )

    with (
        _locked(runtime.path / files.USERS_LOCK, while_waiting=refuse_unless_stopping),
        _locked(runtime.path / files.SUPERVISOR_LOCK, while_waiting=refuse_unless_stopping),
    ):
        finish_interrupted(runtime.data)
        if may_be_empty and not runtime.has_member():
            return None
        former = rebuild(runtime.data, options.peer_url)
        runtime.mark_kind(is_lone=options.address is None)
    logger.warning("%s is now a cluster of one; you can delete %s", runtime.data, former)
    return former


@contextmanager
def _locked(path: Path, *, while_waiting: Callable[[], None]) -> Iterator[None]:
    while True:
        with exclusively(path) as is_taken:
            if is_taken:
                yield
                return
        while_waiting()
        time.sleep(_POLL_S)


@contextmanager
def _translated_errors(data: Path) -> Iterator[None]:
    from kvstore.server.restore.backup import RestoreRefused

    try:
        yield
    except (MemberFailed, RestoreRefused, StorageFull, OSError) as problem:
        cause = problem.__cause__ if isinstance(problem, RestoreRefused) else problem
        if isinstance(cause, StorageFull) or (isinstance(cause, OSError) and is_full(cause)):
            raise errors.DiskFull(
                f"{data} needs free space for a copy of its data: {cause}"
            ) from problem
        raise errors.WrongDirectory(f"cannot make {data} a cluster of one: {problem}") from problem
