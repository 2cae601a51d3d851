"""Decodes KV requests: the most common shapes manually, the rest with the protobuf library."""

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from kvstore.base.key_range import KeyRange
from kvstore.mvcc import RangeQuery
from kvstore.mvcc.layout import CHUNK_BYTES
from kvstore.wire.pb import rpc_pb2
from kvstore.wire.protobuf import LENGTH_MORE

_KEY_TAG: Final = 0x0A
_VALUE_TAG: Final = 0x12


class PutRequest(NamedTuple):
    """rpc.proto PutRequest."""

    key: bytes
    value: bytes
    lease: int = 0
    prev_kv: bool = False
    ignore_value: bool = False
    ignore_lease: bool = False


def are_simple_puts(requests: Iterable[bytes]) -> bool:
    """Whether every request is a simple put, which cannot fail validation.

    A simple put has a key shorter than `CHUNK_BYTES`, a value of 1 to 16383 bytes, and no other
    field.
    """
    try:
        for raw in requests:
            size, key = raw[1], 2
            if size >= LENGTH_MORE:
                more = raw[key]
                if not 0 < more < LENGTH_MORE:
                    return False
                size, key = size & 0x7F | more << 7, key + 1
            key_end = key + size
            length, value = raw[key_end + 1], key_end + 2
            if length >= LENGTH_MORE:
                more = raw[value]
                if not 0 < more < LENGTH_MORE:
                    return False
                length, value = length & 0x7F | more << 7, value + 1
            if (
                value + length != len(raw)
                or length == 0
                or raw[0] != _KEY_TAG
                or raw[key_end] != _VALUE_TAG
                or not 0 < size < CHUNK_BYTES
            ):
                return False
    except IndexError:  # truncated
        return False
    return True


def split_simple_puts(requests: list[bytes]) -> list[tuple[bytes, bytes]]:
    """Return the key and value of each put for which `are_simple_puts` holds."""
    puts = []
    for raw in requests:
        size, key = raw[1], 2
        if size >= LENGTH_MORE:
            size, key = size & 0x7F | raw[2] << 7, 3
        key_end = key + size
        value = key_end + (2 if raw[key_end + 1] < LENGTH_MORE else 3)
        puts.append((raw[key:key_end], raw[value:]))
    return puts


def single_range_keys(requests: list[bytes]) -> list[bytes] | None:
    """Return the key of each RangeRequest, or None if any of them has another field."""
    keys = []
    try:
        for raw in requests:
            size, key = raw[1], 2
            if size >= LENGTH_MORE:
                more = raw[key]
                if not 0 < more < LENGTH_MORE:
                    return None
                size, key = size & 0x7F | more << 7, key + 1
            if raw[0] != _KEY_TAG or size == 0 or key + size != len(raw):
                return None
            keys.append(raw[key:])
    except IndexError:  # truncated
        return None
    return keys


def put_of(message: rpc_pb2.PutRequest) -> PutRequest:
    """Return the fields of a decoded message."""
    return PutRequest(
        message.key,
        message.value,
        message.lease,
        message.prev_kv,
        message.ignore_value,
        message.ignore_lease,
    )


def decode_put(raw: bytes) -> PutRequest:
    """Decode a put of any shape."""
    return put_of(rpc_pb2.PutRequest.FromString(raw))


def txn_puts(request: rpc_pb2.TxnRequest) -> Iterator[rpc_pb2.PutRequest]:
    """Yield the puts in both branches of a transaction and of its nested ones, in any order."""
    unvisited = [request]
    while unvisited:
        txn = unvisited.pop()
        for operation in [*txn.success, *txn.failure]:
            if operation.HasField("request_put"):
                yield operation.request_put
            elif operation.HasField("request_txn"):
                unvisited.append(operation.request_txn)


def range_query(request: rpc_pb2.RangeRequest) -> RangeQuery:
    """Return the query of a range request."""
    return RangeQuery(
        keys=KeyRange.of(request.key, request.range_end),
        revision=request.revision,
        limit=request.limit,
        sort_order=request.sort_order,
        sort_target=request.sort_target,
        keys_only=request.keys_only,
        count_only=request.count_only,
        min_mod_revision=request.min_mod_revision,
        max_mod_revision=request.max_mod_revision,
        min_create_revision=request.min_create_revision,
        max_create_revision=request.max_create_revision,
    )
