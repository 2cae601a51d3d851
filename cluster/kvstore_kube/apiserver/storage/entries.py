"""Stored objects and their changes, as the watch cache shares them among requests."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable

from kvstore_kube.apiserver.storage.codec import decode
from kvstore_kube.apiserver.storage.store import Store, Stored
from kvstore_kube.kube_api.objects import JsonObject

SLICE_COST = 16 * 1024
"""The work between two yields to the event loop, in bytes to decode and shape: a millisecond."""
COPIES_PER_DECODING = 32
"""How many bytes can be copied or skipped for the cost of decoding and shaping one."""


class Entry:
    """One object: its stored bytes, and the revision that wrote them. Shared, and never changed."""

    __slots__ = ("_labels", "fields", "key", "revision", "shaped", "value")

    def __init__(self, key: str, value: bytes, revision: int) -> None:
        self.key = key
        self.value = value
        self.revision = revision
        self._labels: dict[str, str] | None = None
        self.fields: dict[str, dict[str, str]] = {}
        """The selectable fields by apiVersion, computed on first use."""
        self.shaped: dict[str, tuple[int, bytes]] = {}
        """By apiVersion: a `CustomResource.serial`, and the value as that resource serves it."""

    def decoded(self) -> JsonObject:
        """Return a new copy of the object, without resourceVersion."""
        return decode(self.value)

    @property
    def labels(self) -> dict[str, str]:
        """The object's labels."""
        if self._labels is None:
            found = self.decoded()["metadata"].get("labels")
            self._labels = found if isinstance(found, dict) else {}
        return self._labels

    @property
    def size(self) -> int:
        """The size of the object in bytes."""
        return len(self.value)

    def at(self, revision: int) -> "Entry":
        """Return the same object with another revision, such as that of its deletion."""
        return Entry(self.key, self.value, revision)


class LockedEntry(Entry):
    """An object that cannot be decrypted or decoded. It exists, but whatever reads it fails.

    So no list, watch or admission plugin can take it for deleted.
    """

    __slots__ = ("_store", "_stored")

    def __init__(self, key: str, stored: bytes, revision: int, store: Store) -> None:
        self.key, self.revision, self._labels, self.fields = key, revision, None, {}
        self.shaped = {}
        self._stored = stored
        self._store = store

    @property
    def value(self) -> bytes:  # type: ignore[override]  # no entry is ever changed
        """Raises Unreadable, unless a reload of the configuration has brought the key."""
        return self._store.readable(self.key, self._stored)

    def check_key(self) -> None:
        """Raise Undecryptable if what is missing is its encryption key."""
        self._store.encryption.decrypt(self.key, self._stored)

    @property
    def size(self) -> int:
        """The size of the stored value in bytes."""
        return len(self._stored)

    def at(self, revision: int) -> Entry:
        """Return the same object with another revision."""
        return LockedEntry(self.key, self._stored, revision, self._store)


class Change:
    """One write or deletion of a key. For a deletion, `entry` is the last value."""

    __slots__ = ("chunks", "entry", "is_delete", "lines", "previous")

    def __init__(self, entry: Entry, previous: Entry | None, *, is_delete: bool) -> None:
        self.entry = entry
        self.previous = previous
        self.is_delete = is_delete
        self.lines: dict[object, bytes] = {}
        """The encoded event by form, so that all watchers share one encoding."""
        self.chunks: dict[str, bytes] = {}
        """The HTTP chunk to send, by `Presenter.view`; empty if the event is filtered out."""

    @property
    def revision(self) -> int:
        """The revision of the change."""
        return self.entry.revision

    @property
    def size(self) -> int:
        """The size of the object in bytes."""
        return self.entry.size


def entry_of(stored: Stored) -> Entry:
    """Return a stored value as an entry."""
    return Entry(stored.key, stored.value, stored.revision)


async def slices(
    entries: Iterable[Entry], cost: Callable[[Entry], int] = lambda entry: entry.size
) -> AsyncIterator[list[Entry]]:
    """Yield the entries in slices, and let other requests run between those.

    Slices are measured by `cost` and not by a clock, so that a simulation replays.
    """
    taken: list[Entry] = []
    spent = 0
    for entry in entries:
        if spent >= SLICE_COST:
            yield taken
            await asyncio.sleep(0)
            taken, spent = [], 0
        taken.append(entry)
        spent += cost(entry)
    if taken:
        yield taken
