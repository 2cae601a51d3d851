"""Writes many plain puts at once: puts of a key and a value alone, the most common request.

Each is a revision of its own, and nothing refuses it. So the records of a batch are joined from
pieces of the requests, without encoding a KeyValue for each, and a key that is put several times
is read and stored once. `KeyspaceWriter.put` is the model, at four times the cost.
"""

from collections.abc import Iterator
from itertools import repeat
from struct import Struct
from typing import Final

from kvstore.backend.backend import Reader
from kvstore.backend.schema import KEYS
from kvstore.mvcc.event import Changes, Event
from kvstore.mvcc.layout import HISTORY_BYTES, LIVE, TOMBSTONE, unpack_head
from kvstore.mvcc.long_values import key_value_of, live_head
from kvstore.wire.protobuf import LENGTH_MORE, encode_varint, encode_varints

PlainPut = tuple[bytes, bytes]
"""A key as the first field of a KeyValue, and a value after its length.

Each length has one or two bytes.
"""

_LIVE: Final = bytes((LIVE,))
_PLACE: Final = Struct(">QI")
_pack_rest: Final = Struct(">QQq").pack
"""Return the rest of a head, up to its KeyValue: create revision, version, lease."""
_pack_place: Final = _PLACE.pack
"""Return (main, sub) of a version as its head and the next record name them."""
_NO_PLACE: Final = bytes(_PLACE.size)
_SUB_REST: Final = bytes(4)
"""Makes a key of REVISIONS of a place whose `sub` is 0."""
_new: Final = tuple.__new__


class _Key:
    """A key that is put, and its newest version so far."""

    __slots__ = ("create", "head", "key", "lease", "place", "record", "size", "start", "version")

    def __init__(self, field: bytes, key: bytes, head: bytes | None) -> None:
        self.key = key
        self.size = len(key)
        self.head = head
        """As it was before the puts, like `lease`."""
        self.create = self.version = self.lease = 0
        self.place = _NO_PLACE if head is None else head[1:HISTORY_BYTES]
        self.record = b""
        self.start = b""
        """Its KeyValues up to their mod revision."""
        if head is not None and head[0] != TOMBSTONE:
            _, _, _, create, self.version, self.lease = unpack_head(head)
            self.begin(field, create)

    def begin(self, field: bytes, create: int) -> None:
        """Note the revision that created it."""
        self.create = create
        self.start = b"%b\x10%b\x18" % (field, encode_varint(create))


class Spliced:
    """What plain puts change in the keyspace; the caller stores it."""

    __slots__ = ("_by_field", "_first", "_puts", "put_bytes", "records")

    def __init__(self, txn: Reader, puts: list[PlainPut], first: int) -> None:
        """Make `puts` on what `txn` has, from the revision `first` on."""
        self._puts = puts
        self._first = first
        fields = list({field: None for field, _ in puts})
        keys = [field[2:] if field[1] < LENGTH_MORE else field[3:] for field in fields]
        heads = txn.get_many(KEYS, keys)
        self._by_field = {
            field: _Key(field, keys[index], heads[index]) for index, field in enumerate(fields)
        }
        self.put_bytes = 0
        """Of all keys and values."""
        self.records: list[tuple[bytes, bytes]] = []
        """The new records of REVISIONS, with their places."""
        self._splice()

    def heads(self, bytes_max: int) -> list[tuple[bytes, bytes]]:
        """Return each key with its new head; one that is longer than `bytes_max` is abridged."""
        heads = []
        for one in self._by_field.values():
            fields = one.place + _pack_rest(one.create, one.version, 0)
            heads.append((one.key, live_head(fields, one.record[HISTORY_BYTES:], bytes_max)))
        return heads

    def changed(self) -> list[tuple[bytes, bytes]]:
        """Return each key with its newest record."""
        return [(one.key, one.record) for one in self._by_field.values()]

    def leased(self) -> list[tuple[int, bytes]]:
        """Return (lease, key) for each key that was attached to a lease."""
        return [(one.lease, one.key) for one in self._by_field.values() if one.lease]

    def changes(self, txn: Reader) -> Iterator[Changes]:
        """Yield the changes for watchers; `txn` has the long values that were replaced.

        Nothing is done until somebody iterates.
        """
        newest = {one.key: key_value_of(txn, one.head) for one in self._by_field.values()}
        for index, (field, _) in enumerate(self._puts):
            key = self._by_field[field].key
            before = newest[key]
            newest[key] = key_value = self.records[index][1][HISTORY_BYTES:]
            event = _new(Event, (False, key, key_value, before, before is None))
            yield self._first + index, [event]

    def _splice(self) -> None:
        first = self._first
        revisions = range(first, first + len(self._puts))
        mods = encode_varints(revisions)
        places = list(map(_pack_place, revisions, repeat(0)))
        for index, (field, value) in enumerate(self._puts):
            one = self._by_field[field]
            if not one.version:
                one.begin(field, first + index)
            one.version += 1
            one.record = b"%b%b%b%b\x20%b\x2a%b" % (
                _LIVE,
                one.place,
                one.start,
                mods[index],
                encode_varint(one.version),
                value,
            )
            one.place = places[index]
            self.records.append((one.place + _SUB_REST, one.record))
            size = value[0] if value[0] < LENGTH_MORE else value[0] & 0x7F | value[1] << 7
            self.put_bytes += one.size + size
