"""Caps on the live keys and bytes under a prefix, with their usage; see docs/internals/caps.md.

    META "caps/p" prefix -> most keys (u64) most bytes (u64) keys (u64) bytes (u64)
                            is counting (u8) cursor
    count step           := length of prefix (u16) prefix end

Integers are big endian, and a maximum of 0 is none. While a prefix is being counted, its usage is
that of the keys below the cursor. An empty `end` is the end of the prefix.
"""

from collections.abc import Iterator
from struct import Struct
from typing import Final

from kvstore.apply.requests import PutRequest
from kvstore.apply.slicing import Sliced, SliceMeter
from kvstore.backend.backend import Reader, WriteTxn
from kvstore.backend.schema import Tree
from kvstore.base.errors import CapExceeded, TooManyCaps
from kvstore.base.key_range import KeyRange, prefix_end
from kvstore.base.limits import MIB
from kvstore.mvcc.key_value import key_of
from kvstore.mvcc.layout import HEAD_BYTES, get_head, scan_heads
from kvstore.mvcc.long_values import size_of

# These limits decide outcomes, so only a new cluster version can change them.
PREFIXES_MAX: Final = 1024
PREFIX_BYTES_MAX: Final = 256
STEP_KEYS: Final = 1024
_STEP_BYTES: Final = 2 * MIB
_CURSOR_BYTES_MAX: Final = 1024

_RECORDS: Final = b"caps/p"
_RECORD: Final = Struct(">QQQQ?")


class PrefixCap:
    """One cap, and what is in use. The size of a key is its length plus that of its value."""

    def __init__(self, prefix: bytes) -> None:
        self.prefix = prefix
        self.end = KeyRange.of(prefix, prefix_end(prefix)).end
        self.keys_max = 0
        self.bytes_max = 0
        self.keys = 0
        self.size_bytes = 0
        self.cursor: bytes | None = prefix
        """Where the count continues; None once it is complete."""

    def excess(self, keys: int, size_bytes: int) -> str:
        """Name the maximum that this growth would exceed, if any."""
        if keys > 0 and 0 < self.keys_max < self.keys + keys:
            return f"{self.keys_max} keys"
        if size_bytes > 0 and 0 < self.bytes_max < self.size_bytes + size_bytes:
            return f"{self.bytes_max} bytes"
        return ""

    def part_of(self, keys: KeyRange) -> KeyRange:
        """Return those of `keys` that are under the prefix."""
        end = self.end
        if keys.end is not None and (end is None or keys.end < end):
            end = keys.end
        return KeyRange(max(keys.start, self.prefix), end)

    def next_step(self, txn: Reader) -> bytes:
        """Return the payload of the next count step.

        Tombstones take time too, but members remove them at their own pace. So apply cannot end a
        step after some number of them, and the proposer does.
        """
        assert self.cursor is not None
        end = b""
        for count, head in enumerate(_heads(txn, KeyRange(self.cursor, self.end))):
            if count == STEP_KEYS:
                end = _cursor_at(head)
                break
        return len(self.prefix).to_bytes(2) + self.prefix + (end if end > self.cursor else b"")


class PrefixCaps:
    """All capped prefixes. They may be nested, and a key counts toward each that it is under."""

    def __init__(self, txn: Reader) -> None:
        self.by_prefix: dict[bytes, PrefixCap] = {}
        self._unsaved: dict[bytes, PrefixCap] = {}
        for address, record in txn.scan(Tree.META, _RECORDS, prefix_end(_RECORDS)):
            cap = PrefixCap(address[len(_RECORDS) :])
            fields: tuple[int, int, int, int, bool] = _RECORD.unpack_from(record)
            cap.keys_max, cap.bytes_max, cap.keys, cap.size_bytes, is_counting = fields
            cap.cursor = record[_RECORD.size :] if is_counting else None
            self.by_prefix[cap.prefix] = cap
        self._lengths = _lengths_of(self.by_prefix)

    def over(self, key: bytes) -> list[PrefixCap]:
        """Return the caps that `key` counts toward, the innermost first."""
        caps: list[PrefixCap] = []
        for length in self._lengths:
            cap = self.by_prefix.get(key[:length])
            if cap is not None and length <= len(key):
                caps.append(cap)
        return caps

    def replace(self, txn: WriteTxn, prefix: bytes, keys_max: int, bytes_max: int) -> None:
        """Set a cap, or remove it if both maxima are 0. Only a new one has to be counted.

        Raises:
            TooManyCaps: `PREFIXES_MAX` other prefixes have one.
        """
        if not keys_max and not bytes_max:
            self.by_prefix.pop(prefix, None)
            self._unsaved.pop(prefix, None)
            txn.delete(Tree.META, _RECORDS + prefix)
        elif prefix not in self.by_prefix and len(self.by_prefix) == PREFIXES_MAX:
            raise TooManyCaps
        else:
            cap = self._unsaved[prefix] = self.by_prefix.setdefault(prefix, PrefixCap(prefix))
            cap.keys_max, cap.bytes_max = keys_max, bytes_max
        self._lengths = _lengths_of(self.by_prefix)

    def count(self, txn: Reader, step: bytes, meter: SliceMeter) -> Sliced[None]:
        """Apply a count step. A late or repeated one does no harm."""
        end_at = 2 + int.from_bytes(step[:2])
        cap, end = self.by_prefix.get(step[2:end_at]), step[end_at:] or None
        if cap is None or cap.cursor is None or KeyRange(cap.cursor, end).is_empty:
            return
        keys = size_bytes = 0
        last = b""
        for head in _heads(txn, cap.part_of(KeyRange(cap.cursor, end))):
            size = size_of(txn, head)
            if size:
                cursor = _cursor_at(head)
                if (keys >= STEP_KEYS or size_bytes >= _STEP_BYTES) and cursor > last:
                    end = cursor
                    break
                keys, size_bytes, last = keys + 1, size_bytes + size, cursor
            if meter.is_full(1, size):
                yield
        cap.cursor = end
        self._add(cap, keys, size_bytes)

    def check(
        self, txn: Reader, puts: list[PutRequest], deletes: list[KeyRange], meter: SliceMeter
    ) -> Sliced[None]:
        """Check the writes of one request, before the first of them is made.

        Raises:
            CapExceeded: together they add keys or bytes, and the sum would be above a cap.
        """
        sizes_by_cap: dict[PrefixCap, dict[bytes, int]] = {}
        for put in puts:
            size = len(put.key) + len(put.value)
            for cap in self.over(put.key):
                if put.ignore_value:
                    size = size_of(txn, get_head(txn, put.key))
                sizes_by_cap.setdefault(cap, {})[put.key] = size
            if meter.is_full(1, size):
                yield
        for cap, sizes in sizes_by_cap.items():
            yield from _check_growth(txn, cap, sizes, deletes, meter)

    def before_write(self, txn: Reader, key: bytes, size: int, meter: SliceMeter) -> None:
        """Account for a key that is about to get this size; 0 if it is deleted."""
        caps = [cap for cap in self.over(key) if cap.cursor is None or key < cap.cursor]
        if caps:
            old_size = size_of(txn, get_head(txn, key))
            meter.add(1, old_size)
            for cap in caps:
                self._add(cap, int(size > 0) - int(old_size > 0), size - old_size)

    def before_delete(self, txn: Reader, keys: KeyRange, meter: SliceMeter) -> Sliced[None]:
        """Account for keys that are about to be deleted."""
        if keys.is_single:
            self.before_write(txn, keys.start, 0, meter)
            return
        for cap in self.by_prefix.values():
            for head in _heads(txn, cap.part_of(keys)):
                if cap.cursor is not None and key_of(head, HEAD_BYTES) >= cap.cursor:
                    break
                size = size_of(txn, head)
                self._add(cap, -int(size > 0), -size)
                if meter.is_full(1, size):
                    yield
        meter.add(len(self.by_prefix), 0)

    def flush(self, txn: WriteTxn) -> None:
        """Store what has changed. Call this before committing the transaction."""
        for prefix, cap in self._unsaved.items():
            fields = (cap.keys_max, cap.bytes_max, cap.keys, cap.size_bytes, cap.cursor is not None)
            txn.put(Tree.META, _RECORDS + prefix, _RECORD.pack(*fields) + (cap.cursor or b""))
        self._unsaved.clear()

    def _add(self, cap: PrefixCap, keys: int, size_bytes: int) -> None:
        cap.keys += keys
        cap.size_bytes += size_bytes
        self._unsaved[cap.prefix] = cap


def _check_growth(
    txn: Reader, cap: PrefixCap, sizes: dict[bytes, int], deletes: list[KeyRange], meter: SliceMeter
) -> Sliced[None]:
    """Take all puts for new keys, and subtract what is replaced or deleted until they fit."""
    keys, size_bytes = len(sizes), sum(sizes.values())
    if not cap.excess(keys, size_bytes):
        return
    start = b""  # ranges may overlap, and no key may be subtracted twice
    for freed in sorted(deletes + [KeyRange.single(key) for key in sizes], key=_start_of):
        for head in _heads(txn, cap.part_of(KeyRange(max(start, freed.start), freed.end))):
            size = size_of(txn, head)
            keys, size_bytes = keys - int(size > 0), size_bytes - size
            if not cap.excess(keys, size_bytes):
                return
            if meter.is_full(1, size):
                yield
        if freed.end is None:
            break
        start = max(start, freed.end)
        if meter.is_full():
            yield
    raise CapExceeded.of("prefix", cap.prefix, cap.excess(keys, size_bytes))


def _heads(txn: Reader, keys: KeyRange) -> Iterator[bytes]:
    if not keys.is_empty:
        for heads in scan_heads(txn, keys.start, keys.end):
            yield from heads


def _cursor_at(head: bytes) -> bytes:
    return key_of(head, HEAD_BYTES)[:_CURSOR_BYTES_MAX]


def _start_of(keys: KeyRange) -> bytes:
    return keys.start


def _lengths_of(caps: dict[bytes, PrefixCap]) -> list[int]:
    return sorted({len(prefix) for prefix in caps}, reverse=True)
