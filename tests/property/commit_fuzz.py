"""Follows generated commits both in the C kernel and in Python; a check of `kernel_fuzz`."""

from array import array
from collections import Counter
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from random import Random

import google_crc32c

from kvstore.backend.lmdb_backend import LmdbBackend
from kvstore.backend.replaced_pages import verify_replaced
from kvstore.backend.schema import KEYS, REVISIONS
from kvstore.base.limits import GIB
from kvstore.kernel import Cause, Native
from tests.support.rpc import kernel

_KEYS = 600
_COMMITS = 16

Malform = Callable[[bytes, list[int], Random], bytes]
"""Changes a page, given the numbers of other pages."""


class Compared:
    """The kernel, whose work on each commit is compared with the model's."""

    def __init__(self, native: Native, random: Random, malform: Malform) -> None:
        self._native = native
        self._random = random
        self._malform = malform
        self.seen = Counter[str]()

    def __getattr__(self, name: str):
        return getattr(self._native, name)

    def enter(self, file, descriptor, written):
        mapped, sums, size = file
        expected = sums[:]
        for number in written:
            expected[number] = google_crc32c.value(mapped[number * size : (number + 1) * size])
        # Without a descriptor, runs of pages come from the map too.
        self._native.enter(file, self._random.choice((descriptor, -1)), written)
        assert sums == expected

    def verify_replaced(self, file, written, trees):
        mapped, sums, size = file
        read: dict[int, bytes] = {}

        def page(number):
            return read.setdefault(number, mapped[number * size : (number + 1) * size])

        growth = verify_replaced(page, written, trees)
        # Only what the model has read is intact, and damage to any of that must be found.
        intact = array("I", (crc ^ (number not in read) for number, crc in enumerate(sums)))
        assert self._native.verify_replaced((mapped, intact, size), written, trees) == growth
        for number in read.keys() - set(written):
            intact[number] ^= 1
            found = self._failure((mapped, intact, size), written, trees)
            assert found == (Cause.WRONG_CHECKSUM, number)
            intact[number] ^= 1
            self.seen["damaged"] += 1
        if read:
            self._try_malformed(read, size, written, trees)
        return growth

    def _try_malformed(self, read, size, written, trees):
        random, used = self._random, sorted(read)
        image = bytearray((used[-1] + 1) * size)
        sums = array("I", [google_crc32c.value(bytes(size))]) * (used[-1] + 1)

        def store(number, page):
            image[number * size : (number + 1) * size] = page
            sums[number] = google_crc32c.value(page)

        for number, page in read.items():
            store(number, page)
        with_nodes = [number for number in used if read[number][10] in {1, 2}]
        for number in random.choices(with_nodes, k=30):
            store(number, self._malform(read[number], used, random))
            if (found := self._failure((image, sums, size), written, trees)) is not None:
                self.seen[Cause(found[0]).name] += 1
            store(number, read[number])

    def _failure(self, file, written, trees):
        try:
            self._native.verify_replaced(file, written, trees)
        except self._native.PageError as error:
            return error.args
        return None


def follow_commits(directory: Path, seed: int, malform: Malform) -> str:
    """Grow and empty two trees, so that LMDB splits, merges and rebalances at every level."""
    random = Random(seed)
    compared = Compared(kernel.built_kernel(), random, malform)
    keys = [b"%03d" % number + b"k" * random.randint(200, 500) for number in range(_KEYS)]
    sizes = {KEYS: (0, 10, 300), REVISIONS: (0, 300, 300, 2100, 4080, 9000)}
    model = {tree: dict[bytes, bytes]() for tree in sizes}
    with closing(LmdbBackend(directory, quota_bytes=GIB, has_checksums=True)) as backend:
        kernel.use(backend, compared)
        for _ in range(_COMMITS):
            txn = backend.begin_write()
            for tree, records in model.items():
                first, count = random.randrange(_KEYS), random.choice((0, 1, 10, 60, 2 * _KEYS))
                for key in keys[max(first - count, 0) : first + count]:
                    txn.delete(tree, key)
                    records.pop(key, None)
                for key in random.sample(keys, random.choice((0, 1, 5, 400))):
                    records[key] = random.randbytes(random.choice(sizes[tree]))
                    txn.put(tree, key, records[key])
            txn.commit()
            with closing(backend.begin_read()) as view:
                for tree, records in model.items():
                    for key in (b"0", b"\xff", *random.sample(keys, 20)):
                        assert view.get(tree, key) == records.get(key)
    assert compared.seen["damaged"], f"seed {seed}: no page was replaced"
    assert compared.seen["MALFORMED"], f"seed {seed}: no check of the kernel was reached"
    return "equal"
