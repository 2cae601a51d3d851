"""The interfaces through which the hub reads the keyspace and writes to clients."""

from collections.abc import Callable, Sequence
from typing import NamedTuple, Protocol

from kvstore.base.key_range import KeyRange


class Change(Protocol):
    """One event of a revision (implemented by `kvstore.mvcc`'s `Event`)."""

    @property
    def is_delete(self) -> bool: ...

    @property
    def key(self) -> bytes: ...

    @property
    def key_value(self) -> bytes:
        """The encoded mvccpb.KeyValue; for a delete it has only the key and the revision."""
        ...

    @property
    def previous(self) -> bytes | None:
        """The previous encoded KeyValue; None for a create, or if it has been compacted."""
        ...


Changes = tuple[int, Sequence[Change]]
"""A revision, and its events in order."""

ChangeBatch = Sequence[Changes]
"""The changes of one apply transaction or one slice of history, in revision order."""

SliceRead = Callable[[ChangeBatch, int], None]
"""Gets a slice of history, and the first revision that was not scanned."""


class Wanted(NamedTuple):
    """What some watchers need from history. The rest need not be read."""

    keys: KeyRange
    """The smallest range that covers theirs."""
    has_key: Callable[[bytes], bool] | None
    """Whether a key in `keys` is watched; None if all are."""
    with_previous: bool


class History(Protocol):
    """The uncompacted changes of the keyspace."""

    @property
    def revision(self) -> int: ...

    @property
    def compact_revision(self) -> int:
        """The oldest revision that can be replayed; -1 if nothing was ever compacted."""
        ...

    def read(
        self, wanted: Wanted, since: int, until: int, revisions_max: int, done: SliceRead
    ) -> None:
        """Pass the wanted events in [since, until] to `done`, now or in a later loop iteration.

        Scans at most about `revisions_max` revisions. If a later read fails, so does the hub.
        """
        ...


class Sink(Protocol):
    """The destination of a stream's responses (implemented by `kvstore.rpc`'s `StreamCall`)."""

    @property
    def unsent_bytes(self) -> int:
        """Bytes passed to `send` that are still buffered."""
        ...

    def send(self, *heads: bytes, body: bytes = b"") -> None:
        """Queue one message per item of `heads`, each followed by `body`; never blocks."""
        ...


HeaderField = Callable[[int], bytes]
"""Returns the encoded `header` field of a response, tag included, for a store revision."""
