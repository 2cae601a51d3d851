"""The `make-mirror` command: copies keys to another cluster, then replicates every change.

Either cluster may be etcd. Only keys and values are copied, not revisions or leases.
"""

import hashlib
import os
import threading
from collections.abc import Callable, Iterator, Sequence
from itertools import islice
from typing import TYPE_CHECKING

import click

from kvstore.base.errors import OutcomeUnknown, PermissionDenied, RpcError, Unavailable
from kvstore.base.key_range import KeyRange
from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.framework import GoCommand, get_session, integer_option
from kvstore.ctl.session import FOREVER_S, checked, prompted, text_of, write
from kvstore.ctl.settings import aborting_on_invalid_settings

if TYPE_CHECKING:
    from kvstore.client import Client, Event, KeyValue

REPORT_S = 30.0
_PROBE_TTL_S = 60
_SURPLUS_KEYS_MAX = 100_000
"""How many keys are looked up in one pass over the source's history."""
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
@click.option(
    "--prune", is_flag=True, help="First delete the destination's keys that the source lacks"
)
@click.option("--skip-leased", is_flag=True, help="Do not copy leased keys, such as those of locks")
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
    prune: bool = False,
    skip_leased: bool = False,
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
    if prune and rev > 1:
        raise Stop(Exit.BAD_ARGS, "--prune is part of the initial copy, which --rev skips")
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
            checked(words[0].split(",")),
            tls=tls,
            user=user or None,
            password=password,
            use_grpcio=False,
        ) as to,
    ):
        mirror = Mirror(
            source,
            to,
            prefix=os.fsencode(prefix),
            replacement=os.fsencode(dest_prefix or ("" if no_dest_prefix else prefix)),
            operations_max=max_txn_ops,
            prunes=prune,
            skips_leased=skip_leased,
        )
        reporting = threading.Event()
        threading.Thread(target=_report, args=(mirror, reporting), daemon=True).start()
        try:
            mirror.run(after=max(rev - 1, 0))
        except RpcError as error:
            raise Stop(Exit.ERROR, text_of(error), why=error.message) from error
        finally:
            reporting.set()


def _warn(text: str) -> None:
    click.echo(f"Warning: {text}", err=True)


class Mirror:
    """Replicates a key range to another cluster. `copied` counts the puts and deletions."""

    def __init__(  # noqa: PLR0913 - keyword-only options
        self,
        source: "Client",
        destination: "Client",
        *,
        prefix: bytes,
        replacement: bytes,
        operations_max: int,
        prunes: bool = False,
        skips_leased: bool = False,
        warn: Callable[[str], None] = _warn,
    ) -> None:
        self._prunes = prunes
        self._skips_leased = skips_leased
        self._warn = warn
        self._has_seen_lease = False
        self._source = source
        self._destination = destination
        self._prefix = prefix
        self._replacement = replacement
        self._operations_max = operations_max
        self._has_written = False
        self.copied = 0

    def run(self, *, after: int) -> None:
        """Replicate the changes after revision `after`. With 0, copy the current keys first."""
        if self._replacement.startswith(self._prefix) and self._is_one_cluster():
            raise Stop(
                Exit.BAD_ARGS,
                "the destination is the source, so the mirror would copy its own writes forever:"
                " check the endpoints, or choose a --dest-prefix outside of --prefix",
            )
        revision = after or self._copy_all()
        with self._source.watch(self._keys(), start_revision=revision + 1) as watch:
            for batch in watch.batches():
                for events in _by_revision(batch.events, self._operations_max):
                    self._write([self._change(event) for event in events])

    def _copy_all(self) -> int:
        """Copy all keys at the current revision, and return that revision."""
        keys = self._keys()
        revision = self._source.range(keys, count_only=True).header.revision
        try:
            self._delete_surplus(revision)
        except (PermissionDenied, Unavailable) as error:
            is_needed = isinstance(error, Unavailable) and self._source.range(keys, count_only=True)
            if self._prunes or is_needed:
                raise
            self._warn(f"could not check the destination for existing keys: {error.message}")
        for kv in self._source.scan(keys, revision=revision):
            self._note_lease(kv)
            if not self._skips(kv):
                self._write([(self._renamed(kv.key), kv.value)])
        return revision

    def _delete_surplus(self, revision: int) -> None:
        """Delete the keys that the source has deleted; with `prunes`, all that it does not have."""
        held = self._destination.range(_under(self._replacement), count_only=True)
        if not held:
            return
        if self._prunes and self._overlaps_source():
            raise Stop(Exit.BAD_ARGS, "--prune would delete the source's own keys")
        if self._prunes and not self._source.range(self._keys(), count_only=True).count:
            raise Stop(
                Exit.BAD_ARGS,
                f"the source has no keys, so --prune would delete all {held.count} at the"
                " destination: check --endpoints and --prefix, or use `del`",
            )
        self._warn(
            f"the destination already has {held.count} keys; the source's values replace theirs"
        )
        kept, surplus = 0, self._surplus(revision)
        while digests := dict(islice(surplus, _SURPLUS_KEYS_MAX)):
            stale = [*digests] if self._prunes else self._former_copies(digests, revision)
            for start in range(0, len(stale), self._operations_max):
                self._write([(key, None) for key in stale[start : start + self._operations_max]])
            kept += len(digests) - len(stale)
        if kept:
            self._warn(
                f"{kept} keys exist only at the destination, and stay. The source may have deleted"
                " them before its last compaction; --prune deletes them."
            )

    def _overlaps_source(self) -> bool:
        shorter, longer = sorted((self._prefix, self._replacement), key=len)
        return longer.startswith(shorter) and self._is_one_cluster()

    def _is_one_cluster(self) -> bool:
        """Whether the destination is the source itself: a lease granted there appears here.

        Cluster IDs cannot tell: clusters that were started with the same flags have the same one.
        """
        with self._destination.lease(_PROBE_TTL_S) as probe:
            if not self._source.time_to_live(probe.lease_id).granted_ttl_s:
                return False
        # Two namespaces of one cluster, as behind etcd's gRPC proxy, share leases but no keys.
        first = self._source.range(self._keys(), limit=1)
        same = self._destination.range(self._keys(), limit=1, revision=first.header.revision)
        return first.kvs == same.kvs

    def _surplus(self, revision: int) -> Iterator[tuple[bytes, bytes]]:
        """Yield the destination's keys that the source lacks, each with its value's digest."""
        # etcd may omit the leases with the values.
        keys_only = not self._skips_leased
        originals = self._source.scan(self._keys(), revision=revision, keys_only=keys_only)
        wanted = (self._renamed(kv.key) for kv in originals if not self._skips(kv))
        key = next(wanted, None)
        for kv in self._destination.scan(_under(self._replacement)):
            while key is not None and key < kv.key:
                key = next(wanted, None)
            if key != kv.key:
                yield kv.key, hashlib.sha256(kv.value).digest()

    def _former_copies(self, digests: dict[bytes, bytes], revision: int) -> list[bytes]:
        """Return the keys that once had the same value at the source, which has deleted them."""
        keys = set()
        for event in self._source.history(self._keys(), until=revision):
            key = self._renamed(event.kv.key)
            is_candidate = key in digests and not event.is_delete
            if is_candidate and digests[key] == hashlib.sha256(event.kv.value).digest():
                keys.add(key)
        return sorted(keys)

    def _skips(self, kv: "KeyValue") -> bool:
        return self._skips_leased and kv.lease != 0

    def _note_lease(self, kv: "KeyValue") -> None:
        if kv.lease and not self._has_seen_lease:
            self._has_seen_lease = True
            name = repr(kv.key.decode(errors="replace"))
            self._warn(
                f"leased keys, such as {name}, are left out"
                if self._skips_leased
                else f"leases are not mirrored: keys such as {name} will never expire at the"
                " destination once the mirror stops; --skip-leased leaves them out"
            )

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
                kv = destination.get(key)
                if (None if kv is None else kv.value) != value:
                    return False
        except PermissionDenied:  # the user may write but not read, so repeat the write
            return False
        return True

    def _keys(self) -> KeyRange:
        return _under(self._prefix)

    def _change(self, event: "Event") -> Change:
        self._note_lease(event.kv)
        # A key that gets a lease may have been copied before.
        is_gone = event.is_delete or self._skips(event.kv)
        return self._renamed(event.kv.key), None if is_gone else event.kv.value

    def _renamed(self, key: bytes) -> bytes:
        return self._replacement + key.removeprefix(self._prefix)


def _under(start: bytes) -> KeyRange:
    from kvstore.client import EVERYTHING, prefix

    keys = prefix(start) if start else EVERYTHING
    assert isinstance(keys, KeyRange)
    return keys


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
