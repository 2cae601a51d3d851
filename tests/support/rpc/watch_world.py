"""Fakes for watch tests: a keyspace that is a list of revisions, and a slow client."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial

from kvstore.mvcc.event import Event
from kvstore.watch import Wanted, WatchHub
from kvstore.wire.pb import kv_pb2, rpc_pb2
from kvstore.wire.protobuf import message_field, varint_field

MEMBER_ID = 7


def header(revision: int) -> bytes:
    """Return an encoded response header, as the member passes it to the hub."""
    return message_field(1, varint_field(2, MEMBER_ID) + varint_field(3, revision))


_FIRST = 2
"""The first revision that changes something."""


@dataclass(frozen=True)
class Write:
    """A change of one key; a `value` of None deletes it."""

    key: bytes
    value: bytes | None


class ListHistory:
    """The keyspace's history as a list, which serves as both the model and the hub's `History`.

    `log` is the complete history: compacted revisions cannot be queried, but stay for the checks.
    """

    def __init__(self) -> None:
        self.log: list[tuple[int, list[Event]]] = []
        self.live: dict[bytes, kv_pb2.KeyValue] = {}
        self.compact_revision = -1
        self.is_slow = False
        """Whether reads wait for `finish_read`."""
        self.unfinished = None
        self.reads: list[tuple[int, int]] = []

    @property
    def revision(self) -> int:
        return 1 + len(self.log)

    def since(self, revision: int) -> list[tuple[int, list[Event]]]:
        """Return the history from `revision` on, which may precede the first revision."""
        return self.log[max(revision - _FIRST, 0) :]

    def events_of(self, revision: int) -> list[Event]:
        """Return the events of one revision; empty if it does not exist."""
        place = revision - _FIRST
        return self.log[place][1] if 0 <= place < len(self.log) else []

    def write(self, *writes: Write) -> tuple[int, list[Event]]:
        """Execute a request that changes something; return its revision and events."""
        revision = self.revision + 1
        events = []
        for write in writes:
            before = self.live.get(write.key)
            if write.value is None:
                assert before is not None, "deleting nothing makes no revision"
                del self.live[write.key]
                now = kv_pb2.KeyValue(key=write.key, mod_revision=revision)
            else:
                now = kv_pb2.KeyValue(
                    key=write.key,
                    create_revision=before.create_revision if before else revision,
                    mod_revision=revision,
                    version=before.version + 1 if before else 1,
                    value=write.value,
                )
                self.live[write.key] = now
            events.append(
                Event(
                    write.value is None,
                    write.key,
                    now.SerializeToString(),
                    before.SerializeToString() if before else None,
                    before is None,
                )
            )
        self.log.append((revision, events))
        return self.log[-1]

    def put(self, key: bytes, value: bytes = b"v") -> tuple[int, list[Event]]:
        return self.write(Write(key, value))

    def delete(self, key: bytes) -> tuple[int, list[Event]]:
        return self.write(Write(key, None))

    def compact(self, revision: int) -> None:
        assert self.compact_revision < revision <= self.revision
        self.compact_revision = revision

    def read(self, wanted, since, until, revisions_max, done) -> None:
        self.unfinished = partial(done, *self.changes(wanted, since, until, revisions_max))
        if not self.is_slow:
            self.finish_read()

    def finish_read(self) -> None:
        finish, self.unfinished = self.unfinished, None
        if finish is not None:
            finish()

    def changes(
        self, wanted: Wanted, since: int, until: int, revisions_max: int
    ) -> tuple[list[tuple[int, list[Event]]], int]:
        assert since >= self.compact_revision, "compacted history was requested"
        assert until <= self.revision
        reached = min(until + 1, since + revisions_max)
        self.reads.append((since, reached))
        batch = []
        for revision, events in self.log[max(since - _FIRST, 0) : max(reached - _FIRST, 0)]:
            has_previous = wanted.with_previous and revision > self.compact_revision
            found = [
                Event(
                    e.is_delete,
                    e.key,
                    e.key_value,
                    e.previous if has_previous else None,
                    e.is_create,
                )
                for e in events
                if e.key in wanted.keys and (wanted.has_key is None or wanted.has_key(e.key))
            ]
            if found:
                batch.append((revision, found))
        return batch, reached


@dataclass
class SlowSink:
    """A stream's client that reads messages only when the test says so."""

    messages: list[rpc_pb2.WatchResponse] = field(default_factory=list)
    sizes: list[int] = field(default_factory=list)
    taken: int = 0

    @property
    def unsent_bytes(self) -> int:
        return sum(self.sizes[self.taken :])

    def send(self, *heads: bytes, body: bytes = b"") -> None:
        for head in heads:
            self.messages.append(rpc_pb2.WatchResponse.FromString(head + body))
            self.sizes.append(len(head + body))

    def take(self, count: int | None = None) -> None:
        """Read the next messages, or all."""
        self.taken = len(self.messages) if count is None else self.taken + count
        assert self.taken <= len(self.messages)

    def take_new(self) -> list[rpc_pb2.WatchResponse]:
        """Read all pending messages, and return them."""
        new = self.messages[self.taken :]
        self.take()
        return new


class ManualEntropy:
    """An `Entropy` that returns fixed values."""

    def __init__(self, fraction: float = 0.0, bits: int = 42) -> None:
        self._fraction = fraction
        self._bits = bits

    def fraction(self) -> float:
        return self._fraction

    def bits(self, count: int) -> int:
        return self._bits & ((1 << count) - 1)


def catch_up_fully(hub: WatchHub) -> None:
    """Run catch-up until no watcher can make progress; fail if that does not terminate."""
    for _ in range(10_000):
        if not hub.has_backlog:
            return
        hub.catch_up()
    raise AssertionError("catching up never ends")


def revisions(responses: Sequence[rpc_pb2.WatchResponse]) -> list[int]:
    """Return the revisions of the events, in order."""
    return [event.kv.mod_revision for response in responses for event in response.events]
