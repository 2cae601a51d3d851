"""The keys and values of a large store."""

import random
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cache
from itertools import pairwise

from kvstore.wire.pb import rpc_pb2
from kvstore_bench.drivers import Call
from kvstore_bench.drivers.frames import framed

PUT, RANGE = "/etcdserverpb.KV/Put", "/etcdserverpb.KV/Range"
MB = 10**6
GROUPS = 100
"""The keys are spread evenly over this many prefixes."""
VALUE_BYTES = (1000, 8000)
_TXN_PUTS = 128
"""etcd's limit."""


@cache
def _noise() -> bytes:
    return random.Random(0).randbytes(4 * MB)


def value(rng: random.Random, least_bytes: int, most_bytes: int) -> bytes:
    """Return incompressible bytes."""
    start = rng.randrange(MB)
    return _noise()[start : start + rng.randint(least_bytes, most_bytes)]


def prefix(group: int) -> bytes:
    """Return what the keys of a group begin with."""
    return b"/registry/pods/team-%03d/" % group


def key(number: int) -> bytes:
    """Return a key. Consecutive numbers give keys in random order."""
    scrambled = number * 0x9E3779B97F4A7C15 % 2**64
    scrambled = (scrambled ^ scrambled >> 29) * 0xBF58476D1CE4E5B9 % 2**64
    return b"%bweb-%012x" % (prefix((scrambled >> 8) % GROUPS), scrambled >> 16)


def key_ranges(groups: range, parts: int) -> Iterator[tuple[bytes, bytes]]:
    """Divide each group into ranges with about equally many keys."""
    for group in groups:
        starts = [b"%bweb-%012x" % (prefix(group), (part << 48) // parts) for part in range(parts)]
        yield from pairwise([*starts, prefix(group + 1)])


@dataclass(frozen=True, slots=True)
class Dataset:
    """A number of keys, and the least and the most bytes of a value."""

    keys: int
    value_bytes: tuple[int, int] = VALUE_BYTES

    @classmethod
    def of_size(cls, gigabytes: float) -> "Dataset":
        """Return the dataset whose values have this total size."""
        return cls(round(gigabytes * 1000 * MB / cls(1).size_bytes))

    @property
    def size_bytes(self) -> int:
        """The total size of the values."""
        return self.keys * sum(self.value_bytes) // 2

    def transactions(self, numbers: Sequence[int], seed: int = 0) -> Iterator[rpc_pb2.TxnRequest]:
        """Put each of these keys once, in as few requests as the default limits allow."""
        rng = random.Random(seed)
        together = max(1, min(_TXN_PUTS, MB // self.value_bytes[1]))
        for start in range(0, len(numbers), together):
            request = rpc_pb2.TxnRequest()
            for number in numbers[start : start + together]:
                put = request.success.add().request_put
                put.key, put.value = key(number), value(rng, *self.value_bytes)
            yield request

    def puts(self) -> Iterator[Call]:
        """Yield puts of random keys, without end."""
        rng = random.Random()
        while True:
            name, data = key(rng.randrange(self.keys)), value(rng, *self.value_bytes)
            yield Call(PUT, framed(rpc_pb2.PutRequest(key=name, value=data)))

    def gets(self) -> Iterator[Call]:
        """Yield linearizable reads of random keys, without end."""
        while True:
            yield Call(RANGE, framed(rpc_pb2.RangeRequest(key=key(random.randrange(self.keys)))))
