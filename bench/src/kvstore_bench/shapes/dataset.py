"""The keys that the shapes read, and the transactions that write them."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from enum import Enum
from random import Random

from kvstore.wire.pb import rpc_pb2
from kvstore_bench import records

KEYS = 10_000
PREFIX_BYTES_MAX = 20 * 1024**2
"""With long values, a prefix has fewer keys by default, which keeps a run short."""
PUTS_PER_TXN = 100
GROWTH = 10
DIRECTORY_KEYS, GROUP_KEYS = 100, 10


class Prefix(bytes, Enum):
    """A part of the keyspace. Each gets all keys of the dataset."""

    OBJECTS = b"/registry/objects/"
    """Written twice."""
    QUEUE = b"/registry/queue/"
    """All but the last directory are deleted."""
    LEASED = b"/registry/leased/"
    """Attached to one lease."""
    LOADED = b"/registry/loaded/"
    """Written by a shape."""

    def key(self, number: int) -> bytes:
        """Return a key. Keys sort by their numbers."""
        return self.group(number) + b"%d" % (number % GROUP_KEYS)

    def group(self, number: int) -> bytes:
        """Return the prefix that a key shares with nine others."""
        return self.directory(number) + b"%d/" % (number % DIRECTORY_KEYS // GROUP_KEYS)

    def directory(self, number: int) -> bytes:
        """Return the prefix that a key shares with 99 others."""
        return self.value + b"%06d/" % (number // DIRECTORY_KEYS)


@dataclass(frozen=True, slots=True, kw_only=True)
class Dataset:
    """The size and the order of what is stored."""

    value_bytes: int
    keys: int
    is_random: bool
    """Whether the keys are written in random order, which scatters their values."""

    @property
    def title(self) -> str:
        """Such as `1 KiB, random`."""
        kib, rest = divmod(self.value_bytes, 1024)
        size = f"{self.value_bytes} B" if rest else f"{kib} KiB"
        return f"{size}, {'random' if self.is_random else 'in order'}"

    def value(self, number: int) -> bytes:
        """Return one of a thousand values."""
        values = records.documents(self.value_bytes, self.value_bytes)
        return values[number % len(values)]

    def writes(
        self, prefix: Prefix, *, version: int = 1, lease: int = 0
    ) -> Iterator[rpc_pb2.TxnRequest]:
        """Yield transactions that put every key of a prefix once.

        The first key and the last two get revisions of their own: etcd's sort is not stable, so
        with ties the oldest or newest key would be an arbitrary one.
        """
        numbers = list(range(self.keys))
        if self.is_random:
            Random(version).shuffle(numbers)
        starts = [0, *range(1, self.keys - 2, PUTS_PER_TXN), self.keys - 2, self.keys - 1]
        for start, end in zip(starts, [*starts[1:], self.keys], strict=True):
            txn = rpc_pb2.TxnRequest()
            for number in numbers[start:end]:
                put = txn.success.add().request_put
                put.key, put.value = prefix.key(number), self.value(number + version)
                put.lease = lease
            yield txn


def groups(
    sizes: Sequence[int], *, order: str | None, keys: int | None, has_growth: bool
) -> list[list[Dataset]]:
    """Return the datasets of a run, grouped into those that are stored at the same time."""
    datasets = [
        Dataset(value_bytes=size, keys=keys or _default_keys(size), is_random=is_random)
        for size in dict.fromkeys(sizes)
        for is_random in ([order == "random"] if order else [False, True])
    ]
    grown = [[replace(dataset, keys=GROWTH * dataset.keys)] for dataset in datasets if has_growth]
    return [datasets, *grown]


def _default_keys(value_bytes: int) -> int:
    """Return the number of keys of a prefix, in whole directories."""
    return min(KEYS, PREFIX_BYTES_MAX // value_bytes // DIRECTORY_KEYS * DIRECTORY_KEYS)
