"""The storage format of the trees `LEASES` and `LEASE_KEYS`.

    LEASES       lease id (8)                           -> TTL in seconds (8) [index (8) mark (8)]
    LEASE_KEYS   lease id (8) | 00 | key                -> nothing
                 lease id (8) | 01 | SHA-256(key) (32)  -> key

The second form is for keys that are too long to fit in a tree key (an address). IDs are big endian
with the sign bit flipped, so that they sort numerically.

From cluster version 5 on, a lease is written with the index of the entry that does so, and with its
mark or -1 (see `checkpoints`).
"""

from collections.abc import Callable, Iterator
from hashlib import sha256
from heapq import merge
from itertools import chain, islice
from struct import Struct
from typing import Final

from kvstore.backend.backend import KEY_BYTES_MAX, SLICE, Reader, Records, WriteTxn
from kvstore.backend.schema import Tree
from kvstore.base.errors import CorruptKeyspace
from kvstore.base.ids import LeaseId
from kvstore.lease.checkpoints import NO_MARK

_UNSIGNED: Final = Struct(">Q")
_TTL: Final = Struct(">q")
_MARKED: Final = Struct(">qQq")
_SIGN: Final = 1 << 63
_ID_BYTES: Final = 8
_INLINE: Final = b"\x00"
_HASHED: Final = b"\x01"
INLINE_KEY_BYTES_MAX: Final = KEY_BYTES_MAX - _ID_BYTES - 1
"""The longest key that is stored inline in its address."""


def encode_id(lease_id: LeaseId) -> bytes:
    """Return the tree key of a lease; these sort in the order of the IDs."""
    return _UNSIGNED.pack(lease_id + _SIGN)


def decode_id(address: bytes) -> LeaseId:
    """Return the lease ID at the start of a key of either tree."""
    return LeaseId(_UNSIGNED.unpack_from(address)[0] - _SIGN)


def store_lease(txn: WriteTxn, lease_id: LeaseId, ttl_s: int) -> None:
    """Write a lease with its granted TTL."""
    txn.put(Tree.LEASES, encode_id(lease_id), _TTL.pack(ttl_s))


def store_with_mark(txn: WriteTxn, lease_id: LeaseId, ttl_s: int, index: int, mark: int) -> None:
    """Write a lease in the form of cluster version 5."""
    txn.put(Tree.LEASES, encode_id(lease_id), _MARKED.pack(ttl_s, index, mark))


def written_at(txn: Reader, lease_id: LeaseId) -> int:
    """Return the index of the entry that last wrote a lease; 0 before cluster version 5."""
    value = txn.get(Tree.LEASES, encode_id(lease_id)) or b""
    return int(_MARKED.unpack(value)[1]) if len(value) == _MARKED.size else 0


def stored_marks(txn: Reader, first_index: int) -> Iterator[tuple[LeaseId, int]]:
    """Yield every (lease, mark) that was written at `first_index` or later."""
    for address, value in txn.scan(Tree.LEASES):
        if len(value) == _MARKED.size:
            _, index, mark = _MARKED.unpack(value)
            if mark != NO_MARK and index >= first_index:
                yield decode_id(address), mark


def remove_lease(txn: WriteTxn, lease_id: LeaseId) -> None:
    """Remove a lease, but not its attached keys."""
    txn.delete(Tree.LEASES, encode_id(lease_id))


def stored_leases(txn: Reader) -> Iterator[tuple[LeaseId, int]]:
    """Yield every (lease, granted TTL in seconds), ordered by ID.

    Raises:
        CorruptKeyspace: an entry is malformed.
    """
    for address, value in txn.scan(Tree.LEASES):
        if len(address) != _ID_BYTES or len(value) not in (_TTL.size, _MARKED.size):
            raise CorruptKeyspace(f"lease {address.hex()}: {value.hex()}")
        yield decode_id(address), _TTL.unpack_from(value)[0]


def attach(txn: WriteTxn, lease_id: LeaseId, key: bytes) -> None:
    """Attach `key` to a lease; idempotent."""
    value = b"" if len(key) <= INLINE_KEY_BYTES_MAX else key
    txn.put(Tree.LEASE_KEYS, _address(encode_id(lease_id), key), value)


def detach(txn: WriteTxn, lease_id: LeaseId, key: bytes) -> None:
    """Undo `attach`, if the key was attached."""
    txn.delete(Tree.LEASE_KEYS, _address(encode_id(lease_id), key))


def detach_all(txn: WriteTxn, keys: list[tuple[bytes, int]]) -> None:
    """Detach each key from the lease that it is paired with, unless that is 0."""
    addresses = []
    current, prefix = 0, b""
    for key, lease in keys:
        if lease:
            if lease != current:
                current, prefix = lease, encode_id(LeaseId(lease))
            addresses.append(_address(prefix, key))
    txn.delete_many(Tree.LEASE_KEYS, addresses)


def held_keys(txn: Reader, lease_id: LeaseId) -> list[bytes]:
    """Return the keys attached to a lease, sorted.

    Raises:
        CorruptKeyspace: an entry is malformed.
    """
    return [key for keys in held_key_slices(txn, lease_id) for key in keys]


def held_key_slices(txn: Reader, lease_id: LeaseId) -> Iterator[list[bytes]]:
    """Yield the result of `held_keys` in slices, which may be empty.

    The caller may detach the yielded keys before it requests the next slice.
    """
    long_keys = []
    for count, key in enumerate(_long_keys(txn, lease_id), start=1):
        long_keys.append(key)
        if count % SLICE == 0:
            yield []
    inline = _inline_slices(txn, encode_id(lease_id))
    if not long_keys:
        yield from inline
        return
    long_keys.sort()
    keys = merge(chain.from_iterable(inline), long_keys)
    while batch := list(islice(keys, SLICE)):
        yield batch


def few_keys(txn: Reader, lease_ids: list[LeaseId], count_max: int) -> list[bytes] | None:
    """Return the keys attached to these leases; None if there are more, or if one is long."""
    keys: list[bytes] = []
    for lease_id in lease_ids:
        for addresses, long_keys in txn.scan_slices(
            Tree.LEASE_KEYS, encode_id(lease_id), _end_of(lease_id), value_bytes_max=1
        ):
            keys += [address[_ID_BYTES + 1 :] for address in addresses]
            if len(keys) > count_max or any(long_keys):
                return None
    return keys


def sampled_keys(
    txn: Reader, lease_id: LeaseId, skip_to: Callable[[bytes], bytes | None]
) -> Iterator[bytes]:
    """Yield the keys attached to a lease, except for those that the caller skips.

    After each yielded key, `skip_to(key)` returns the next one of interest, which must be greater,
    or None if there is none. Long keys are not stored in order, so all of them are yielded, last.
    """
    prefix = encode_id(lease_id)
    start = prefix + _INLINE
    while (address := _first_address(txn, start, _end_of(lease_id))) is not None:
        if address[_ID_BYTES : _ID_BYTES + 1] != _INLINE:
            yield from _long_keys(txn, lease_id)
            return
        key = address[_ID_BYTES + 1 :]
        yield key
        wanted = skip_to(key)
        start = prefix + _HASHED if wanted is None else prefix + _INLINE + wanted
        if len(start) > KEY_BYTES_MAX:
            start = _successor(start[:KEY_BYTES_MAX])


def _first_address(txn: Reader, start: bytes, end: bytes | None) -> bytes | None:
    for address, _ in txn.scan(Tree.LEASE_KEYS, start, end):
        return address
    return None


def _end_of(lease_id: LeaseId) -> bytes | None:
    return encode_id(LeaseId(lease_id + 1)) if lease_id < _SIGN - 1 else None


def _long_keys(txn: Reader, lease_id: LeaseId) -> Iterator[bytes]:
    """Yield the keys that are not stored inline, in the order of their hashes."""
    prefix = encode_id(lease_id)
    for addresses, keys in _entry_slices(txn, prefix + _HASHED, _end_of(lease_id)):
        for address, key in zip(addresses, keys, strict=True):
            if address != _hashed_address(prefix, key):
                raise CorruptKeyspace(f"key of a lease {address.hex()}")
            yield key


def _inline_slices(txn: Reader, prefix: bytes) -> Iterator[list[bytes]]:
    for addresses, _ in _entry_slices(txn, prefix, prefix + _HASHED):
        if addresses[0] == prefix:
            raise CorruptKeyspace(f"key of a lease {prefix.hex()}")
        yield [address[_ID_BYTES + 1 :] for address in addresses]


def _entry_slices(txn: Reader, start: bytes, end: bytes | None) -> Iterator[Records]:
    """Scan LEASE_KEYS without keeping a cursor open, so the tree may change during the scan."""
    is_last = False
    while not is_last:
        slices: list[Records] = []
        count = 0
        is_last = True
        for records in txn.scan_slices(Tree.LEASE_KEYS, start, end):
            slices.append(records)
            count += len(records[0])
            if count >= SLICE:
                start, is_last = _successor(records[0][-1]), False
                break
        yield from slices


def _successor(address: bytes) -> bytes:
    """Return the smallest valid tree key greater than `address`."""
    if len(address) < KEY_BYTES_MAX:
        return address + b"\x00"
    stem = address.rstrip(b"\xff")
    return stem[:-1] + bytes((stem[-1] + 1,))


def _address(prefix: bytes, key: bytes) -> bytes:
    """Return the address of `key` in the lease with the encoded ID `prefix`."""
    if len(key) <= INLINE_KEY_BYTES_MAX:
        return b"".join((prefix, _INLINE, key))
    return _hashed_address(prefix, key)


def _hashed_address(prefix: bytes, key: bytes) -> bytes:
    return prefix + _HASHED + sha256(key).digest()
