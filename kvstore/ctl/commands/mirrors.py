"""The `make-mirror` command: copies keys to another cluster, then replicates every change.

Either cluster may be etcd. Only keys and values are copied, not revisions or leases.
"""

import os
import threading
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

import click

from kvstore.base.errors import OutcomeUnknown, PermissionDenied, RpcError, Unavailable
from kvstore.base.key_range import KeyRange
from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.framework import GoCommand, get_session, integer_option
from kvstore.ctl.session import FOREVER_S, checked, prompted, text_of, write
from kvstore.ctl.settings import aborting_on_invalid_settings

if TYPE_CHECKING:
    from kvstore.client import Client, Event

REPORT_S = 30.0
Change = tuple[bytes, bytes | None]
"""A key and its new value, or None for a deletion."""


@click.command(
    "make-mirror",
    cls=GoCommand,
    help="Copy keys to another cluster, and keep replicating changes",
    epilog="make-mirror copy.example:2379\nmake-mirror copy.example:2379 --prefix app/",
)
@click.argument("words", nargs=-1, metavar="DESTINATION")
@click.option("--prefix", default="", help="Mirror only the keys with this prefix")
@integer_option("--rev", "Replicate from this revision, without an initial copy")
@integer_option(
    "--max-txn-ops",
    "Maximum number of operations per transaction (default: 128)",
    default=128,
    least=1,
)
@click.option(
    "--dest-prefix", default="", help="Replace --prefix with this prefix at the destination"
)
@click.option("--no-dest-prefix", is_flag=True, help="Strip --prefix at the destination")
@click.option("--dest-cert", default="", help="Client certificate for the destination")
@click.option("--dest-key", default="", help="Private key of --dest-cert")
@click.option("--dest-cacert", default="", help="CA bundle that verifies the destination")
@click.option(
    "--dest-insecure-transport/--no-dest-insecure-transport",
    default=True,
    help="Connect to the destination without TLS, unless TLS files are given",
)
@click.option("--dest-user", default="", help="NAME[:PASSWORD] for the destination")
@click.option("--dest-password", default="", help="Password for the destination")
@click.pass_context
def make_mirror(  # noqa: PLR0913 - etcdctl's flags
    context: click.Context,
    words: tuple[str, ...],
    *,
    prefix: str,
    rev: int,
    max_txn_ops: int,
    dest_prefix: str,
    no_dest_prefix: bool,
    dest_cert: str,
    dest_key: str,
    dest_cacert: str,
    dest_insecure_transport: bool,
    dest_user: str,
    dest_password: str,
) -> None:
    from kvstore.client import Client
    from kvstore.client.settings import load_tls

    if len(words) != 1:
        raise Stop(Exit.BAD_ARGS, "make-mirror takes one destination argument")
    if no_dest_prefix and dest_prefix:
        raise Stop(
            Exit.BAD_ARGS,
            "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one",
        )
    user, _, password = dest_user.partition(":")
    if user and not (password := dest_password or password):
        password = prompted("Destination Password: ")
    is_secure = bool(dest_cert or dest_key or dest_cacert or not dest_insecure_transport)
    with aborting_on_invalid_settings():
        tls = load_tls(ca=dest_cacert, certificate=dest_cert, key=dest_key) if is_secure else None
    session = get_session(context)
    with (
        session.waiting_client() as source,
        Client(
            checked(words), tls=tls, user=user or None, password=password, use_grpcio=False
        ) as to,
    ):
        mirror = Mirror(
            source,
            to,
            prefix=os.fsencode(prefix),
            replacement=os.fsencode(dest_prefix or ("" if no_dest_prefix else prefix)),
            operations_max=max_txn_ops,
        )
        reporting = threading.Event()
        threading.Thread(target=_report, args=(mirror, reporting), daemon=True).start()
        try:
            mirror.run(after=max(rev - 1, 0))
        except RpcError as error:
            raise Stop(Exit.ERROR, text_of(error), why=error.message) from error
        finally:
            reporting.set()


class Mirror:
    """Replicates a key range to another cluster. `copied` counts the puts and deletions."""

    def __init__(
        self,
        source: "Client",
        destination: "Client",
        *,
        prefix: bytes,
        replacement: bytes,
        operations_max: int,
    ) -> None:
        self._source = source
        self._destination = destination
        self._prefix = prefix
        self._replacement = replacement
        self._operations_max = operations_max
        self._has_written = False
        self.copied = 0

    def run(self, *, after: int) -> None:
        """Replicate the changes after revision `after`. With 0, copy the current keys first."""
        revision = after or self._copy_all()
        with self._source.watch(self._keys(), start_revision=revision + 1) as watch:
            for batch in watch.batches():
                for events in _by_revision(batch.events, self._operations_max):
                    self._write([self._change(event) for event in events])

    def _copy_all(self) -> int:
        """Copy all keys at the current revision, and return that revision."""
        keys = self._keys()
        revision = self._source.range(keys, count_only=True).header.revision
        for kv in self._source.scan(keys, revision=revision):
            self._write([(self._renamed(kv.key), kv.value)])
        return revision

    def _write(self, changes: Sequence[Change]) -> None:
        """Apply changes to the destination, retrying while it is unavailable.

        The first write is not retried, so that a wrong address fails the command.
        """
        from kvstore.client import Delete, Put

        operations = [Delete(key) if value is None else Put(key, value) for key, value in changes]
        while True:
            try:
                self._destination.txn(success=operations)
            except (OutcomeUnknown, Unavailable):
                if not self._has_written:
                    raise
                if self._holds(changes):
                    break
            else:
                break
        self._has_written = True
        self.copied += len(changes)

    def _holds(self, changes: Sequence[Change]) -> bool:
        """Wait for the destination; return whether a write of unknown outcome was applied."""
        destination = self._destination.within(FOREVER_S)
        try:
            for key, value in changes:
                found = destination.get(key)
                if (None if found is None else found.value) != value:
                    return False
        except PermissionDenied:  # the user may write but not read, so repeat the write
            return False
        return True

    def _keys(self) -> KeyRange:
        from kvstore.client import EVERYTHING, prefix

        found = prefix(self._prefix) if self._prefix else EVERYTHING
        assert isinstance(found, KeyRange)
        return found

    def _change(self, event: "Event") -> Change:
        return self._renamed(event.kv.key), None if event.is_delete else event.kv.value

    def _renamed(self, key: bytes) -> bytes:
        return self._replacement + key.removeprefix(self._prefix)


def _by_revision(events: "Sequence[Event]", count_max: int) -> "Iterator[list[Event]]":
    """Group events by revision, in batches of at most `count_max`."""
    part: list[Event] = []
    for event in events:
        if part and (event.kv.mod_revision != part[0].kv.mod_revision or len(part) == count_max):
            yield part
            part = []
        part.append(event)
    if part:
        yield part


def _report(mirror: Mirror, done: threading.Event) -> None:
    while not done.wait(REPORT_S):
        write(str(mirror.copied))
