"""Tests the C kernel on generated pages: `python -m tests.property.kernel_fuzz --cases 100`.

* `intact`: every scan gives the same result in the kernel and in Python.
* `damaged`: one page of an open keyspace is damaged, or its file is cut there. Each scan must
  return what it did before, or report the damage, and some scan must report it.
* `hostile`: pages are changed and given valid checksums. Each scan must end, with or without error.
* `commits`: the kernel verifies exactly the pages of a commit that Python does, and survives
  malformed ones.

Everything runs in this process, so a crash ends the program. `--sanitize` builds the kernel with
AddressSanitizer and UndefinedBehaviorSanitizer.
"""

import argparse
import os
import subprocess
import sys
from array import array
from collections import Counter
from collections.abc import Callable, Generator, Iterator
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

import google_crc32c

from kvstore.apply.deferred import MeasuredBody
from kvstore.apply.reply import KVS_FIELD, DeferredRead
from kvstore.backend import lmdb_page
from kvstore.backend.backend import WHOLE, Reader
from kvstore.backend.lmdb_file import DATA_FILE
from kvstore.backend.schema import KEYS, REVISIONS, Tree
from kvstore.base.errors import KeyspaceDamaged
from kvstore.kernel import Cause, Native
from kvstore.mvcc import Handoff, RangeQuery
from kvstore.mvcc.hash import hash_slices
from kvstore.mvcc.range import range_slices
from kvstore.mvcc.read_view import ReadView
from kvstore.mvcc.revision import encode_revision
from kvstore.mvcc.scan import select
from kvstore.mvcc.selection import ALL_KEYS, CREATE, LEASE, MOD, NOW, VERSION, Output, Selection
from tests.property.commit_fuzz import follow_commits
from tests.support.rpc import kernel
from tests.support.storage.keyspace import EVERYTHING
from tools import build_kernel

TREES = (REVISIONS, KEYS, Tree.LONG_KEYS)
_TAG = 0x12
_TAIL_BYTES_MAX = 13
_STEPS_MAX = 100_000
_SANITIZERS = ("-O1", "-g", "-fsanitize=address,undefined", "-fno-sanitize-recover=all")
_WARNINGS = ("-Wall", "-Wextra", "-Wshadow", "-Werror")

Scan = Callable[[Reader], object]


class ShortSteps:
    """The kernel, with so little work for each call that scans pause at every kind of place."""

    def __init__(self, native: Native, random: Random) -> None:
        self._native = native
        self._random = random

    def __getattr__(self, name: str):
        return getattr(self._native, name)

    def select(self, *arguments):
        return self._native.select(*arguments[:-1], self._random.choice((0, 60, 300)))

    def hash(self, *arguments):
        return self._native.hash(*arguments[:-1], self._random.choice((0, 60, 300)))


def _drained(slices: Generator, handoff: Handoff | None = None) -> tuple[list, object]:
    found = []
    while True:
        try:
            found += next(slices) or ()
        except StopIteration as end:
            return found, end.value
        if handoff is not None and handoff.call is not None:
            try:
                handoff.finish(handoff.call())
            except Exception as error:  # as a worker does
                handoff.finish(error)


def _range(query: RangeQuery, current: int, form: str, txn: Reader) -> object:
    output = Output(0 if form == "list" else _TAG, Handoff())
    output.is_sizing = form == "size"
    found, tail = _drained(range_slices(txn, query, current, output), output.handoff)
    if form == "size":
        return sum(map(len, found)) + output.sized_bytes, tail
    return found if form == "list" else b"".join(found), tail


def _body(queries: list[RangeQuery], current: int, kept_bytes_max: int, txn: Reader) -> bytes:
    """Measure a response and send it; where a range resumes depends on the slices."""
    view = ReadView(txn, revision=current, compact_revision=0, counts=None, cache=None)
    handoff = Handoff()
    body = MeasuredBody(view, kept_bytes_max, handoff)
    reads = [DeferredRead(query, KVS_FIELD, has_tail=True, is_checked=True) for query in queries]
    _drained(body.measure(reads), handoff)
    kept_bytes = sum(len(part) for part in body.kept if isinstance(part, bytes))
    assert kept_bytes <= kept_bytes_max + len(reads) * _TAIL_BYTES_MAX
    sent = b"".join(body.pieces())
    assert len(sent) == body.size_bytes
    return sent


def _hash(revision: int, compacted: int, txn: Reader) -> object:
    handoff = Handoff()
    slices = hash_slices(txn, revision=revision, compact_revision=compacted, handoff=handoff)
    return _drained(slices, handoff)[1]


def _tally(keys, condition, txn: Reader) -> object:
    selection = Selection()
    selection.conditions, selection.wanted = (condition,), 3
    found = [kv for some in select(txn, keys, selection, Output()) for kv in some]
    return found, selection.counted, selection.passed, selection.has_more and selection.last_key


def _records(tree: Tree, bounds: tuple, options: dict, txn: Reader) -> object:
    records = [
        r for some in txn.scan_slices(tree, *bounds, **options) for r in zip(*some, strict=True)
    ]
    keys = [key + end for key, _ in records for end in (b"", b"\x00")]
    slices = txn.get_slices(tree, keys, value_bytes_max=options["value_bytes_max"])
    return records, [value for some in slices for value in some]


def scans_of(
    generator: kernel.Generator, compacted: int, current: int, count: int
) -> Iterator[Scan]:
    random = generator.random
    for _ in range(count):
        form = random.choice(("list", "field", "size"))
        yield partial(_range, generator.query(compacted, current), current, form)
    for _ in range(count // 5):
        queries = [generator.query(compacted, current) for _ in range(2)]
        yield partial(_body, queries, current, 1 << random.randrange(8, 18))
    for _ in range(count // 10):
        yield partial(_hash, random.randint(max(compacted, 1), current), compacted)
        low, high = sorted(random.choices((-7, 0, 1, 2, 7, current // 2, 1 << 62), k=2))
        condition = (random.choice((MOD, CREATE, VERSION, LEASE)), low, high, random.random() < 0.5)
        yield partial(_tally, generator.range(), condition)
        cut = random.choice((0, 13, 5000, WHOLE))
        options = {"reverse": random.random() < 0.5, "value_bytes_max": cut}
        yield partial(_records, KEYS, generator.range(), options)
        places = sorted(encode_revision(random.randint(0, current + 1), 0) for _ in range(2))
        yield partial(_records, REVISIONS, places, options)


def intact(directory: Path, seed: int) -> str:
    """Compare the kernel with its model: in a pinned view, and with uncommitted changes."""
    native, generator = kernel.built_kernel(), kernel.Generator(seed, has_long_keys=seed % 3 == 0)
    with kernel.opened(directory, native) as keyspace:
        backend, store = keyspace.backend, keyspace.store

        def compare(txn: Reader, current: int) -> None:
            for scan in scans_of(generator, store.compact_revision, current, 30):
                kernel.use(backend, None)
                expected = scan(txn)
                for variant in (native, ShortSteps(native, Random(seed))):
                    kernel.use(backend, variant)
                    assert scan(txn) == expected, f"seed {seed}: {scan}"

        generator.fill(keyspace, (600, 600, 600, 9, 0)[seed % 5])
        with closing(backend.begin_read()) as view:
            compare(view, store.revision)
        txn = backend.begin_write()
        writer = store.begin(txn)
        generator.write(writer, 100)
        if (removal := store.removal()) is not None:  # uncommitted deletions
            removal.step(txn, 1000)
        compare(txn, writer.revision)
        txn.abort()
    return "equal"


def _pages_of(txn: Reader, image: bytes, size: int) -> dict[str, list[int]]:
    """Return the pages of the trees that scans read, by kind."""
    kinds: dict[str, list[int]] = {"branch": [], "leaf": [], "overflow": []}
    for tree in TREES:
        root, depth, *_ = txn.kernel_tree(tree).state
        numbers = [root] if depth else []
        for number in numbers:
            page = image[number * size : (number + 1) * size]
            indexes = range(lmdb_page.node_count(page))
            kinds["branch" if lmdb_page.is_branch(page) else "leaf"].append(number)
            if lmdb_page.is_branch(page):
                numbers += [lmdb_page.child_at(page, index) for index in indexes]
                continue
            for index in filter(partial(lmdb_page.is_long, page), indexes):
                first, length = lmdb_page.long_value_at(page, index)
                kinds["overflow"] += range(first, first + (length + 15) // size + 1)
    # With the 32 KiB pages of some arm64 hosts, no generated value needs an overflow page.
    return {kind: numbers for kind, numbers in kinds.items() if numbers}


def damaged(directory: Path, seed: int) -> str:
    """Damage one page under an open view, and scan in the kernel and in Python."""
    native, generator = kernel.built_kernel(), kernel.Generator(seed, has_long_keys=seed % 3 == 0)
    random, path = generator.random, directory / DATA_FILE
    how = ("bit", "bit", "zeros", "noise", "other page", "cut")[seed % 6]
    with kernel.opened(directory, native) as keyspace:
        generator.fill(keyspace, 300)
        backend, store = keyspace.backend, keyspace.store
        whole = {"reverse": False, "value_bytes_max": WHOLE}
        scans = [*scans_of(generator, store.compact_revision, store.revision, 10)]
        scans += [partial(_range, RangeQuery(keys=EVERYTHING), store.revision, "field")]
        scans += [partial(_hash, store.revision, store.compact_revision)]
        scans += [partial(_records, tree, (), whole) for tree in TREES]
        with closing(backend.begin_read()) as view:
            expected = [scan(view) for scan in scans]
            image, size = path.read_bytes(), view.kernel_tree(KEYS).file[2]
            kinds = _pages_of(view, image, size)
            number = random.choice(kinds[random.choice(list(kinds))])
            _damage(path, image, number * size, size, how, random)
            # Only the kernel survives SIGBUS.
            for variant in (native,) if how == "cut" else (native, None):
                kernel.use(backend, variant)
                backend._checks.file._branches.clear()  # verified copies would hide the damage
                refused = 0
                for scan, result in zip(scans, expected, strict=True):
                    try:
                        assert scan(view) == result, f"seed {seed}: {scan} served damage"
                    except KeyspaceDamaged:
                        refused += 1
                assert refused, f"seed {seed}: no scan found the damage of page {number}"
    return f"{how}: refused"


def _damage(path: Path, image: bytes, start: int, size: int, how: str, random: Random) -> None:  # noqa: PLR0913, PLR0917
    page = image[start : start + size]
    others = [image[at : at + size] for at in range(0, len(image), size)]
    replacements = {
        "bit": (int.from_bytes(page) ^ 1 << random.randrange(8 * size)).to_bytes(size),
        "zeros": bytes(size),
        "noise": random.randbytes(size),
        "other page": random.choice([other for other in others if other != page]),
    }
    with path.open("r+b", buffering=0) as file:
        if how == "cut":
            file.truncate(start)
        else:
            os.pwrite(file.fileno(), replacements[how], start)


def hostile(directory: Path, seed: int) -> str:
    """Run every function of the kernel on malformed pages that have valid checksums."""
    native, generator = kernel.built_kernel(), kernel.Generator(seed, has_long_keys=seed % 3 == 0)
    random = generator.random
    with kernel.opened(directory, native) as keyspace:
        generator.fill(keyspace, 300)
        with closing(keyspace.backend.begin_read()) as view:
            trees = tuple(view.kernel_tree(tree).state for tree in TREES)
            size, image = view.kernel_tree(KEYS).file[2], (directory / DATA_FILE).read_bytes()
            kinds = _pages_of(view, image, size)
    used = [number for numbers in kinds.values() for number in numbers]
    image = image[: (max(used) + 1) * size]
    sums = array(
        "I", (google_crc32c.value(image[at : at + size]) for at in range(0, len(image), size))
    )
    ends = Counter[str]()
    for _ in range(40):
        changed, changed_sums = bytearray(image), sums[:]
        for _ in range(random.choice((1, 3, 30))):
            number = random.choice(kinds[random.choice(("branch", "leaf", "leaf", "leaf"))])
            page = _malformed(image[number * size : (number + 1) * size], used, random)
            changed[number * size : (number + 1) * size] = page
            changed_sums[number] = google_crc32c.value(page)
        file = (changed, changed_sums, size)
        for steps in raw_scans(native, file, trees, keyspace.store.revision, random):
            try:
                assert all(step < _STEPS_MAX for step, _ in enumerate(steps)), (
                    f"seed {seed}: endless"
                )
            except native.PageError as error:
                ends[Cause(error.args[0]).name] += 1
    assert ends["MALFORMED"], f"seed {seed}: no check of the kernel was reached"
    return "survived"


def commits(directory: Path, seed: int) -> str:
    return follow_commits(directory, seed, _malformed)


def _malformed(page: bytes, used: list[int], random: Random) -> bytes:
    """Change a field of the header, an offset, a field of a node, or the start of a value."""
    changed, size = bytearray(page), len(page)
    offset = lmdb_page.HEADER_BYTES + 2 * random.randrange(lmdb_page.node_count(page))
    node = int.from_bytes(page[offset : offset + 2], "little")
    value = node + 8 + int.from_bytes(page[node + 6 : node + 8], "little")
    in_record = value + random.choice((0, 8, 13, 14, 15, 37, 38, 39, random.randrange(80)))
    fields = [(10, 2), (12, 2), (offset, 2), (node, 4), (node, 6), (node + 4, 2), (node + 6, 2)]
    fields += [(node + 8, 2), (value, 8), (in_record, 1), (in_record, 1), (in_record, 12)]
    at, width = random.choice(fields)
    near_end = size - random.randrange(12)
    small = random.randrange(40)
    number = random.choice(
        (0, -1, small, near_end, size - value + 1, random.choice(used), 511, 512)
    )
    data = random.choice(
        ((number % 256**width).to_bytes(width, "little"),) * 3 + (random.randbytes(width),)
    )
    changed[at : at + width] = data
    return bytes(changed[:size])


def raw_scans(
    native: Native, file, trees, current: int, random: Random
) -> Iterator[Iterator[None]]:
    """Yield scans that call the kernel directly: its callers trust what has a valid checksum."""
    history, heads, _ = trees
    work_max, branches = random.choice((0, 100, 4096)), {}

    def scan(tree, reverse: bool) -> Iterator[None]:
        bounds, rest, cut = [b"", None], b"", random.choice((13, WHOLE))
        while rest is not None:
            keys, _, rest = native.scan(file, tree, *bounds, reverse, cut, random.choice((1, 256)))
            for key in keys[:: 1 + len(keys) // 8]:
                native.get(file, branches, tree[0], tree[1], key, tree[4])
            yield native.look_up(file, tree, tuple(keys), cut)
            bounds[reverse] = rest

    def choose() -> Iterator[None]:
        reverse, keys_only, is_sizing = (random.random() < 0.5 for _ in range(3))
        at, wanted = random.choice((NOW, random.randint(1, current))), random.choice((5, ALL_KEYS))
        conditions = random.choice(((), ((CREATE, 0, current // 2, True),)))
        options = (at, 2, reverse, keys_only, conditions, random.choice((0, 0, MOD)), wanted, True)
        form = (random.choice((0, _TAG)), is_sizing, random.choice((1, 1 << 20)))
        bounds, chain, passed = [b"", None], b"", 0
        while True:
            position = (*bounds, chain, passed)
            step = native.select(file, heads, history, options, position, form, work_max)
            _, _, passed, _, _, bounds[reverse], chain, has_long_key = step
            if bounds[reverse] is None or has_long_key:
                return
            yield

    def hash_() -> Iterator[None]:
        start, replaced = b"", encode_revision(5, 0) + encode_revision(9, 0)
        while start is not None:
            _, start = native.hash(file, trees, start, b"\xff", current, replaced, 0, work_max)
            yield

    def batch() -> Iterator[None]:
        first = random.choice((2, len(file[1]) - 3, (1 << 64) - 50))
        numbers = array("Q", range(first, first + random.randrange(50))).tobytes()
        native.read_ahead(file, numbers[: random.choice((-1, None))])
        with suppress(IndexError):  # its answer to a page beyond the table
            native.clear_sums(file[1][:], numbers[: random.choice((-1, None))])
        yield native.page_sums(native.pages(file, numbers)[:-1], random.choice((0, file[2])))

    yield batch()
    yield from (scan(tree, random.random() < 0.5) for tree in trees)
    yield from (choose() for _ in range(6))
    yield hash_()


CHECKS = {check.__name__: check for check in (intact, damaged, hostile, commits)}


def sanitized(tree: Path, *flags: str) -> dict[str, str]:
    """Build the kernel with the sanitizers; return the environment of a process that uses it."""
    asked = [*build_kernel.compiler(), "-print-file-name=libasan.so"]
    runtime = subprocess.run(asked, capture_output=True, text=True, check=True).stdout.strip()
    if not Path(runtime).is_absolute():
        sys.exit("the C compiler has no AddressSanitizer (Debian: gcc has it)")
    return os.environ | {
        kernel.EXTENSION: str(build_kernel.build(tree, (*_SANITIZERS, *_WARNINGS, *flags))),
        "LD_PRELOAD": runtime,
        "ASAN_OPTIONS": "detect_leaks=0",  # Python does not free everything when it exits
        "PYTHONMALLOC": "malloc",  # so that the bounds of Python's objects are checked too
    }


def _run_sanitized(arguments: list[str]) -> int:
    with TemporaryDirectory() as tree:
        command = [sys.executable, "-m", __spec__.name, *arguments]
        return subprocess.run(command, env=sanitized(Path(tree)), check=False).returncode


if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="python -m tests.property.kernel_fuzz")
    parser.add_argument("--only", choices=CHECKS, help="run one of the checks")
    parser.add_argument("--cases", type=int, default=100, help="for each check")
    parser.add_argument("--seed", type=int, default=0, help="the seed of the first case")
    parser.add_argument("--sanitize", action="store_true")
    chosen = parser.parse_args()
    if chosen.sanitize and kernel.EXTENSION not in os.environ:
        sys.exit(_run_sanitized(sys.argv[1:]))
    for name in [chosen.only] if chosen.only else CHECKS:
        outcomes = Counter[str]()
        for case in range(chosen.seed, chosen.seed + chosen.cases):
            with TemporaryDirectory() as place:
                outcomes[CHECKS[name](Path(place), case)] += 1
        print(f"{name}: " + ", ".join(f"{count} {end}" for end, count in sorted(outcomes.items())))
