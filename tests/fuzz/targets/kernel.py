"""The C kernel: it agrees with its model on intact pages, and ends cleanly on any others."""

from array import array
from contextlib import closing
from functools import cache
from io import BytesIO
from itertools import islice
from pathlib import Path
from random import Random
from struct import Struct
from tempfile import TemporaryDirectory

import google_crc32c

from kvstore.backend import lmdb_page
from kvstore.backend.lmdb_file import DATA_FILE
from kvstore.backend.schema import KEYS
from kvstore.mvcc.fast import batch
from tests.fuzz.inputs import padded
from tests.fuzz.targets import RESOURCES
from tests.property import kernel_fuzz
from tests.support.rpc import kernel

PARSERS = ("kernel/*.[ch]",)
_STEPS_MAX = 20_000
_PUT = Struct("<qIqqqqIH")


class _Choices(Random):
    """Takes each choice from one byte of the input, so that a mutation changes only that choice."""

    def __init__(self, data: bytes) -> None:
        super().__init__(0)
        self._data = BytesIO(data)

    def getrandbits(self, bits: int) -> int:
        return int.from_bytes(self._data.read((bits + 7) // 8)) % (1 << bits)

    def random(self) -> float:
        return self.getrandbits(8) / 256


class _Recording:
    """The kernel, which remembers the arguments of the last commit."""

    def __getattr__(self, name: str):
        return getattr(kernel.built_kernel(), name)

    def verify_replaced(self, file, written, trees):
        self.commit = list(written), list(trees)
        return kernel.built_kernel().verify_replaced(file, written, trees)


class _Sample:
    """A generated keyspace with uncommitted changes, and a copy of its committed pages."""

    def __init__(self) -> None:
        directory, recording = Path(RESOURCES.enter_context(TemporaryDirectory())), _Recording()
        self.keyspace = keyspace = RESOURCES.enter_context(kernel.opened(directory, recording))
        self.generator = generator = kernel.Generator(5, has_long_keys=True)
        del generator.keys[30:400]
        for requests in (30, 15):
            keyspace.backend.splits_values = requests == 30  # long values in both forms
            with keyspace.request() as writer:
                generator.write(writer, requests)
        self.commit = recording.commit
        self.view = view = RESOURCES.enter_context(closing(keyspace.backend.begin_read()))
        self.trees = tuple(view.kernel_tree(tree).state for tree in kernel_fuzz.TREES)
        _, sums, size = view.kernel_tree(KEYS).file
        image = (directory / DATA_FILE).read_bytes()[: len(sums) * size]
        self.pages = {  # also those that the last commit has replaced
            number: page
            for number in range(len(image) // size)
            if (page := image[number * size : (number + 1) * size])[10] in {1, 2}
            and int.from_bytes(page[:8], "little") == number
            and lmdb_page.node_count(page)
        }
        self.file = bytearray(image), array("I", sums), size
        self.txn = keyspace.backend.begin_write()
        RESOURCES.callback(self.txn.abort)
        self.writer = keyspace.store.begin(self.txn)
        generator.write(self.writer, 10)

    def locate(self, patch: bytes) -> tuple[int, int]:
        """Return the page and the offset at which a patch writes."""
        page_index, node_index, place, offset = padded(patch, 4)
        number = list(self.pages)[page_index % len(self.pages)]
        page = self.pages[number]
        slot = lmdb_page.HEADER_BYTES + 2 * (node_index % lmdb_page.node_count(page))
        node = int.from_bytes(page[slot : slot + 2], "little")
        value = node + 8 + int.from_bytes(page[node + 6 : node + 8], "little")
        return number, (0, slot, node, value)[place % 4] + offset

    def store(self, number: int, page: bytes) -> None:
        image, sums, size = self.file
        image[number * size : (number + 1) * size] = page
        sums[number] = google_crc32c.value(page)


@cache
def _sample() -> _Sample:
    RESOURCES.callback(_sample.cache_clear)
    return _Sample()


def malformed_pages(choices: bytes, *patches: bytes) -> bool:
    """A patch is a page, a node, a place of that node, an offset from there, and what to write."""
    sample, changed = _sample(), {}
    for patch in patches:
        (number, start), data = sample.locate(patch), patch[4:]
        page = changed.get(number, sample.pages[number])
        changed[number] = (page[:start] + data + page[start + len(data) :])[: len(page)]
        sample.store(number, changed[number])
    try:
        _call_kernel(sample, _Choices(choices))
    except kernel.built_kernel().PageError as error:
        image, _, size = sample.file
        return error.args[1] >= len(image) // size  # one scan asks for such a page on purpose
    finally:
        for number in changed:
            sample.store(number, sample.pages[number])
    return True


def _call_kernel(sample: _Sample, random: Random) -> None:
    native, revision = kernel.built_kernel(), sample.keyspace.store.revision
    scans = kernel_fuzz.raw_scans(native, sample.file, sample.trees, revision, random)
    if (steps := random.choice([None, *scans])) is None:
        native.verify_replaced(sample.file, *sample.commit)
    else:
        assert not list(islice(steps, _STEPS_MAX, _STEPS_MAX + 1))


def _patch_seeds():
    """Each writes what is already there, so that the pages are intact."""
    for index in range(48):
        place = bytes([index, 1, index % 4, (12, 0, 0, 8)[index % 4]])
        number, start = _sample().locate(place)
        yield [Random(index).randbytes(20), place + _sample().pages[number][start : start + 2]]


def intact_pages(*parts: bytes) -> bool:
    """The parts choose a scan."""
    sample, native = _sample(), kernel.built_kernel()
    random = sample.generator.random = _Choices(b"".join(parts))
    readers = (sample.view, sample.keyspace.store.revision), (sample.txn, sample.writer.revision)
    (reader, revision), number = random.choice(readers), random.randrange(16)
    scan = next(islice(kernel_fuzz.scans_of(sample.generator, 0, revision, 10), number, None))
    results = []
    for variant in (None, native, kernel_fuzz.ShortSteps(native, random)):
        kernel.use(sample.keyspace.backend, variant)
        results.append(scan(reader))
    assert results[0] == results[1] == results[2], scan
    return True


def _scan_seeds():
    for seed, number in enumerate((0, 0, 0, 0, *range(10, 16))):
        yield [bytes([seed % 2, number]), Random(seed).randbytes(40 * (number + 1))]


def encoded_put(numbers: bytes, *parts: bytes) -> bool:
    native, key, value = kernel.built_kernel(), b"k" + b"".join(parts[:1]), b"".join(parts[1:])
    *counters, lease, sub, bytes_max = _PUT.unpack(padded(numbers, _PUT.size))
    old_main, old_sub, create, main, version = (max(counter, 1) for counter in counters)
    put = (key, value, old_main, old_sub, create, main, version, lease)
    record = batch._encode_record(*put)
    assert native.encode_record(*put) == record
    head = (key, record, main, sub, create, version, lease, bytes_max)
    assert native.encode_head(*head) == batch._encode_head(*head)
    assert native.checksums(sub, value) == (google_crc32c.extend(sub, value),) * 2
    return True


def _put_seeds():
    for value in (b"value", b"v" * 4096):
        yield [_PUT.pack(1, 1, 1, 2, 2, 7, 0, 512), b"key", value]


CHECKS = {malformed_pages: _patch_seeds, intact_pages: _scan_seeds, encoded_put: _put_seeds}
