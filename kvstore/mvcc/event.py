"""Watch events, and the previous versions that they replaced."""

from collections.abc import Callable, Sequence
from typing import NamedTuple


class Event:
    """One change of one key. `key_value` and `previous` are encoded `mvccpb.KeyValue`s.

    It is a plain class, because compiled code creates those ten times faster than named tuples.
    """

    __slots__ = ("is_create", "is_delete", "key", "key_value", "previous")

    def __init__(
        self,
        is_delete: bool,  # noqa: FBT001
        key: bytes,
        key_value: bytes,
        previous: bytes | None,
        is_create: bool,  # noqa: FBT001
    ) -> None:
        self.is_delete = is_delete
        self.key = key
        self.key_value = key_value
        """For a delete, only the key and the revision of the deletion."""
        self.previous = previous
        """The previous version; None for a create, or if that version is compacted."""
        self.is_create = is_create

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Event) and self._fields() == other._fields()

    def __hash__(self) -> int:
        return hash(self.key_value)

    def __repr__(self) -> str:
        return f"Event{self._fields()}"

    def _fields(self) -> tuple[bool, bytes, bytes, bytes | None, bool]:
        return self.is_delete, self.key, self.key_value, self.previous, self.is_create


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
