"""Generates ranges over thousands of keys, between writes, deletes and compactions.

`generator` has so few keys that every range is one slice on one page. Here ranges span many
slices and more than one run of a sort, and values are on both sides of each storage threshold.
"""

import itertools
import random
from collections.abc import Callable, Iterator

from google.protobuf.message import Message

from kvstore.base.key_range import prefix_end
from kvstore.wire.pb import rpc_pb2
from tests.conformance.differential.generator import (
    COMPARE_RESULTS,
    COMPARE_TARGETS,
    FAR_TTL_S,
    SORT_ORDERS,
    SORT_TARGETS,
    Known,
)
from tests.conformance.differential.operations import OpenWatch, Operation, ReopenStream, Unary

MANY, MIXED, LONG = b"many/", b"mixed/", b"long/"
KEYS = {MANY: 4600, MIXED: 700, LONG: 300}
PUTS_PER_TXN_MAX = 120
LEASE = 1
VALUE_BYTES = (0, 1, 40, 440, 480, 511, 512, 513, 1000, 1990, 2050, 4060, 4200, 9000)
"""Around the longest value in a head, in a page, and in one overflow page."""
KEY_PADDING_BYTES = (0, 465, 470, 475, 510, 955, 1500)
"""Around the ends of the first chunks of a long key."""
LIMITS = (0, 0, 0, 1, 1, 1, 2, 7, 255, 256, 257, 500, 4095, 4097, 10_000, -1)
FILTERS = ("min_mod_revision", "max_mod_revision", "min_create_revision", "max_create_revision")


def key_of(prefix: bytes, number: int) -> bytes:
    padding = KEY_PADDING_BYTES[number % len(KEY_PADDING_BYTES)] if prefix == LONG else 0
    return prefix + b"k" * padding + b"%05d" % number


class RangeGenerator:
    """An endless sequence of operations, determined by the seed and the responses."""

    def __init__(self, seed: int, known: Known, *, long_keys_after: int) -> None:
        """A single long key changes how all keys are scanned, so they come after some steps."""
        self._rng = random.Random(seed)
        self._known = known
        self._prefixes: list[bytes] = []
        self._long_keys_after = long_keys_after
        self._recent_bounds = [(b"\0", b"\0")]
        self._steps = self._all_steps()

    def next(self) -> list[Operation]:
        """Return the next operations."""
        return next(self._steps)

    def _all_steps(self) -> Iterator[list[Operation]]:
        yield self._grant()
        yield from self._fill(MANY)
        yield from self._fill(MIXED)
        weights: dict[Callable[[], list[Operation]], int] = {
            lambda: _unary("Range", self._range()): 120,
            self._write_and_read: 36,
            self._rewrite: 16,
            self._compare: 10,
            self._delete: 6,
            self._compact: 3,
            self._hash: 2,
            self._catch_up: 2,
            self._revoke: 1,
        }
        for step in itertools.count():
            if step == self._long_keys_after:
                yield from self._fill(LONG)
            yield self._rng.choices(list(weights), list(weights.values()))[0]()

    def _fill(self, prefix: bytes) -> Iterator[list[Operation]]:
        self._prefixes.append(prefix)
        numbers = list(range(KEYS[prefix]))
        self._rng.shuffle(numbers)
        while numbers:
            size = self._rng.choice((1, PUTS_PER_TXN_MAX, PUTS_PER_TXN_MAX))
            yield _unary("Txn", rpc_pb2.TxnRequest(success=self._puts(prefix, numbers[:size])))
            del numbers[:size]

    def _chance(self, probability: float) -> bool:
        return self._rng.random() < probability

    def _readable_revision(self) -> int:
        return self._rng.randint(max(self._known.compact_revision, 1), self._known.revision)

    def _key(self, prefix: bytes) -> bytes:
        """Return a key that was written, or one just beside it."""
        key = key_of(prefix, self._rng.randrange(KEYS[prefix]))
        return self._rng.choice((key, key, key + b"\0", key[:-1]))

    def _bounds(self) -> tuple[bytes, bytes]:
        """Often repeat earlier bounds, whose count the server may have cached."""
        prefix = self._rng.choice(self._prefixes)
        low, high = sorted((self._key(prefix), self._key(prefix)))
        whole = (prefix, prefix_end(prefix) or b"\0")
        likely = [whole, (low, high), (low, whole[1]), self._rng.choice(self._recent_bounds)]
        rare = [(b"\0", b"\0"), (low, b"\0"), (b"\0", high), (high, low), (low, b"")]
        bounds = self._rng.choice(likely if self._chance(0.8) else rare)
        self._recent_bounds = [*self._recent_bounds[-3:], bounds]
        return bounds

    def _range(self) -> rpc_pb2.RangeRequest:
        key, end = self._bounds()
        request = rpc_pb2.RangeRequest(key=key, range_end=end, limit=self._rng.choice(LIMITS))
        request.keys_only, request.count_only = self._chance(0.25), self._chance(0.07)
        request.serializable = self._chance(0.3)
        if self._chance(0.35):
            edges = (self._known.compact_revision - 1, self._known.revision + 1)
            is_edge = self._chance(0.05)
            request.revision = self._rng.choice(edges) if is_edge else self._readable_revision()
        if self._chance(0.65):
            request.sort_order = self._rng.choice(SORT_ORDERS)
            request.sort_target = self._rng.choice((request.KEY, *SORT_TARGETS))
        for name in FILTERS:
            if self._chance(0.12):
                setattr(request, name, self._rng.randint(1, self._known.revision + 1))
        return request

    def _puts(self, prefix: bytes, numbers: list[int]) -> list[rpc_pb2.RequestOp]:
        ops = []
        for number in numbers:
            length = 8 if prefix == MANY and self._chance(0.98) else self._rng.choice(VALUE_BYTES)
            put = rpc_pb2.PutRequest(key=key_of(prefix, number), value=self._rng.randbytes(length))
            put.lease = LEASE if self._chance(0.1) else 0
            ops.append(rpc_pb2.RequestOp(request_put=put))
        return ops

    def _neighbors(self, count_max: int) -> tuple[bytes, list[int]]:
        prefix = self._rng.choice(self._prefixes)
        count = self._rng.randint(1, count_max)
        first = self._rng.randrange(KEYS[prefix] - count + 1)
        return prefix, list(range(first, first + count))

    def _rewrite(self) -> list[Operation]:
        puts = self._puts(*self._neighbors(PUTS_PER_TXN_MAX))
        return _unary("Txn", rpc_pb2.TxnRequest(success=puts))

    def _deletion(self, count_max: int) -> rpc_pb2.DeleteRangeRequest:
        prefix = self._rng.choice(self._prefixes)
        first = self._rng.choice((0, self._rng.randrange(KEYS[prefix])))
        count = self._rng.randint(1, min(count_max, KEYS[prefix] // 3))
        key, end = key_of(prefix, first), key_of(prefix, first + count)
        return rpc_pb2.DeleteRangeRequest(key=key, range_end=end, prev_kv=self._chance(0.5))

    def _delete(self) -> list[Operation]:
        return _unary("DeleteRange", self._deletion(600))

    def _write_and_read(self) -> list[Operation]:
        """Each range of the transaction sees only the writes before it."""
        ops = self._puts(*self._neighbors(20))
        if self._chance(0.4):
            deletion = self._deletion(20)
            ops = [op for op in ops if not deletion.key <= op.request_put.key < deletion.range_end]
            ops.append(rpc_pb2.RequestOp(request_delete_range=deletion))
        ops += [rpc_pb2.RequestOp(request_range=self._range()) for _ in range(2)]
        self._rng.shuffle(ops)
        return _unary("Txn", rpc_pb2.TxnRequest(success=ops))

    def _compare(self) -> list[Operation]:
        key, end = self._bounds()
        target, result = self._rng.choice(COMPARE_TARGETS), self._rng.choice(COMPARE_RESULTS)
        compare = rpc_pb2.Compare(key=key, range_end=end, target=target, result=result)
        revision = self._rng.choice((0, self._known.revision, self._known.revision + 1))
        field, operand = {
            compare.VERSION: ("version", self._rng.randrange(5)),
            compare.CREATE: ("create_revision", revision),
            compare.MOD: ("mod_revision", revision),
            compare.VALUE: ("value", self._rng.choice((b"", b"\xff" * 3))),
            compare.LEASE: ("lease", self._rng.randrange(3)),
        }[target]
        setattr(compare, field, operand)
        read = rpc_pb2.RequestOp(request_range=self._range())
        return _unary("Txn", rpc_pb2.TxnRequest(compare=[compare], failure=[read]))

    def _compact(self) -> list[Operation]:
        revision, physical = self._readable_revision(), self._chance(0.5)
        return _unary("Compact", rpc_pb2.CompactionRequest(revision=revision, physical=physical))

    def _hash(self) -> list[Operation]:
        return _unary("HashKV", rpc_pb2.HashKVRequest(revision=self._readable_revision()))

    def _catch_up(self) -> list[Operation]:
        key, end = self._bounds()
        watcher = rpc_pb2.WatchCreateRequest(key=key, range_end=end, prev_kv=self._chance(0.5))
        watcher.start_revision = self._readable_revision() + 1
        return [OpenWatch(stream=0, request=watcher), ReopenStream(stream=0)]

    def _grant(self) -> list[Operation]:
        return _unary("LeaseGrant", rpc_pb2.LeaseGrantRequest(ID=LEASE, TTL=FAR_TTL_S))

    def _revoke(self) -> list[Operation]:
        return _unary("LeaseRevoke", rpc_pb2.LeaseRevokeRequest(ID=LEASE)) + self._grant()


def _unary(rpc: str, request: Message) -> list[Operation]:
    return [Unary(rpc=rpc, request=request, member=0)]
