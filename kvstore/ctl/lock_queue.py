"""The queue behind locks and elections, compatible with etcd's `concurrency` package.

Each participant writes the key `name/<lease ID in hex>`, attached to its lease. The owner of the
oldest key holds the lock, or is the leader. Every other participant watches its predecessor's key.

The queue is stored as keys, so positions in it survive server restarts.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import groupby
from typing import TYPE_CHECKING

from kvstore.base.errors import Compacted, LeaseNotFound
from kvstore.client.calls import Effect, range_call, range_request, txn
from kvstore.client.keys import prefix
from kvstore.client.operations import CreateRevision, Get, Put
from kvstore.client.values import Event, Header, KeyValue, RangeResult

if TYPE_CHECKING:
    from kvstore.client import Client


class QueueEntry:
    """One participant's position in the queue `name`, valid for the lifetime of its lease."""

    def __init__(self, client: "Client", name: bytes, lease_id: int) -> None:
        self.key = b"%s/%x" % (name, lease_id)
        self._client = client
        self._name = name
        self._lease_id = lease_id

    def wait(self, value: bytes = b"") -> RangeResult:
        """Join the queue with `value`, wait to be first, and return the participant's key.

        Raises:
            LeaseNotFound: the lease expired or was revoked first.
        """
        created = CreateRevision(self.key) == 0
        queue_up = txn([created], [Put(self.key, value, lease=self._lease_id)], [])
        # The transaction is idempotent, so it can be retried after an unknown outcome.
        self._client.exchange(replace(queue_up, effect=Effect.NONE))
        while True:
            own = self._client.range(self.key)
            if not own.kvs:
                raise LeaseNotFound
            if not (ahead := self._next_older(own.kvs[0].create_revision)).kvs:
                return own
            after = ahead.header.revision + 1
            with (
                suppress(Compacted),  # the deletion may have been compacted: check again
                self._client.watch(ahead.kvs[0].key, start_revision=after, no_puts=True) as ends,
            ):
                next(iter(ends))

    def _next_older(self, create_revision: int) -> RangeResult:
        keys = Get(prefix(self._name + b"/"), limit=1)
        request = range_request(keys, sort_by="create", descending=True)
        request.max_create_revision = create_revision - 1
        call = range_call(request)
        return call.decode(self._client.exchange(call))


class Leaders:
    """Tracks the leader of an election, revision by revision. No I/O."""

    def __init__(self) -> None:
        self._keys: dict[bytes, KeyValue] = {}
        self._shown: KeyValue | None = None

    def start(self, keys: Sequence[KeyValue]) -> KeyValue | None:
        """Reset to the election's current keys; return the leader's key if it changed."""
        self._keys = {kv.key: kv for kv in keys}
        return self._new_leader()

    def change(self, events: Iterable[Event]) -> KeyValue | None:
        """Apply the events of one revision; return the leader's key if it changed."""
        for event in events:
            self._keys.pop(event.kv.key, None)
            if not event.is_delete:
                self._keys[event.kv.key] = event.kv
        return self._new_leader()

    def _new_leader(self) -> KeyValue | None:
        leader = min(self._keys.values(), key=lambda kv: kv.create_revision, default=None)
        if leader is None or leader == self._shown:
            return None
        self._shown = leader
        return leader


def leaders(client: "Client", name: bytes) -> Iterator[tuple[Header, KeyValue]]:
    """Yield the current leader's key, then every change of leader or value, forever."""
    keys = prefix(name + b"/")
    seen = Leaders()
    while True:
        now = client.range(keys)
        if leader := seen.start(now.kvs):
            yield now.header, leader
        with (
            suppress(Compacted),  # compacted while disconnected: list again
            client.watch(keys, start_revision=now.header.revision + 1) as changes,
        ):
            for batch in changes.batches():
                for _, events in groupby(batch.events, key=lambda event: event.kv.mod_revision):
                    if leader := seen.change(events):
                        yield batch.header, leader
