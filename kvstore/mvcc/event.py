"""Watch events, and the previous versions that they replaced."""

from collections.abc import Callable, Sequence
from typing import NamedTuple


class Event(NamedTuple):
    """One change of one key. `key_value` and `previous` are encoded `mvccpb.KeyValue`s."""

    is_delete: bool
    key: bytes
    key_value: bytes
    """For a delete, only the key and the revision of the deletion."""
    previous: bytes | None
    """The previous version; None for a create, or if that version is compacted."""
    is_create: bool


class LazyEvent:
    """An `Event` whose previous value is long, and is loaded only if a watcher requests it.

    This keeps a request that deletes or overwrites many long values from holding them in memory.
    """

    __slots__ = ("_load", "_replaced", "is_delete", "key", "key_value")

    def __init__(
        self,
        key: bytes,
        key_value: bytes,
        replaced: tuple[int, int],
        load: Callable[[int, int], bytes | None],
        *,
        is_delete: bool,
    ) -> None:
        """`load` returns the KeyValue at the revision `replaced`."""
        self.is_delete = is_delete
        self.key = key
        self.key_value = key_value
        self._replaced = replaced
        self._load = load

    @property
    def previous(self) -> bytes | None:
        """The previous version; None once compaction has removed it."""
        return self._load(*self._replaced)

    @property
    def is_create(self) -> bool:
        """Always False, because the event replaced a value."""
        return False


Changes = tuple[int, Sequence[Event | LazyEvent]]
"""A store revision, and its events in the order of their execution."""


class Previous(NamedTuple):
    """A live key's KeyValue and metadata, as returned by a point read."""

    key: bytes
    key_value: bytes
    create_revision: int
    mod_revision: int
    version: int
    lease: int
