"""Damages the data file of an open keyspace: `python -m tests.property.damage_fuzz --cases 5000`.

Each case runs in a forked child, because LMDB may crash. It writes, damages the file once, and then
reads, writes, checkpoints and copies in random order. Every result must equal a model's until the
damage is reported. However that ends, a second child must either refuse to open the keyspace, or
find exactly the state of a checkpoint.
"""

import argparse
import os
import resource
import shutil
import signal
import sys
import traceback
from collections import Counter, defaultdict
from collections.abc import Callable
from contextlib import closing
from functools import partial
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

from kvstore.backend import lmdb_page
from kvstore.backend.backend import Reader
from kvstore.backend.damage import DAMAGED_FILE
from kvstore.backend.lmdb_backend import LmdbBackend
from kvstore.backend.lmdb_file import DATA_FILE, free_pages, read_metas
from kvstore.backend.schema import KEYS, REVISIONS, Tree
from kvstore.base.errors import CorruptKeyspace, KeyspaceDamaged
from kvstore.base.limits import GIB

Model = dict[Tree, dict[bytes, bytes]]
Batch = list[tuple[Tree, bytes, bytes | None]]

_KEYS = 240
_SAVED_BATCHES = 4
_BATCHES = 12
_STEP = b"step"
_HANG_S = 120
_OUTCOMES = ("harmless", "found", "WRONG", "ERROR")
_HARMLESS, _FOUND, _WRONG, _ERROR = range(4)
_FLIPS = ("header", "header", "offset", "node", "key", "any byte")
_PAGES = ("zeroed", "stale", "stale", "foreign", "misplaced", "misplaced", "renumbered", "torn")
_DAMAGES = (*_FLIPS, *_FLIPS, *_PAGES, "cut", "old file")
_CRASHES = {"SIGBUS", "SIGSEGV", "SIGABRT"}


class Wrong(Exception):
    """A read has returned something else than the model."""


def _key(number: int) -> bytes:
    return b"%04d" % number + b"k" * 400  # long, so that a small tree has three levels


def _batch(step: int, random: Random) -> Batch:
    """Draw changes to every tree. A run of deletes makes LMDB merge pages."""
    batch: Batch = []
    for number in range(_KEYS) if step == 1 else random.sample(range(_KEYS + 20), 8):
        batch.append((KEYS, _key(number), random.randbytes(random.randrange(40))))
    first = random.randrange(_KEYS)
    batch += [(KEYS, _key(first + more), None) for more in range(random.choice((0, 1, 30)))]
    for number in range(12):
        size = random.choice((0, 100, 300, 300, 300, 2500, 9000))
        batch.append((REVISIONS, b"%03d.%012d" % (step, number), random.randbytes(size)))
    batch += [(REVISIONS, b"%03d.%012d" % (step - 2, number), None) for number in range(0, 12, 2)]
    for tree in Tree:
        if tree not in {KEYS, REVISIONS}:
            value = random.choice((None, b"", random.randbytes(20)))
            batch.append((tree, b"%d" % random.randrange(4), value))
    return [*batch, (Tree.META, _STEP, b"%d" % step)]


def _history(seed: int) -> tuple[list[Batch], list[Model]]:
    """Return the batches of a case, and the state before each and after the last."""
    batches, models = [], [{tree: dict[bytes, bytes]() for tree in Tree}]
    for step in range(1, _BATCHES + 1):
        batches.append(_batch(step, Random(step if step <= _SAVED_BATCHES else f"{seed} {step}")))
        models.append({tree: dict(records) for tree, records in models[-1].items()})
        for tree, key, value in batches[-1]:
            if value is None:
                models[-1][tree].pop(key, None)
            else:
                models[-1][tree][key] = value
    return batches, models


def _opened(directory: Path) -> closing[LmdbBackend]:
    return closing(LmdbBackend(directory, quota_bytes=GIB, has_checksums=True))


def _write(backend: LmdbBackend, batch: Batch, *, is_short: bool = False) -> None:
    backend.splits_values = (Tree.META, _STEP, b"3") not in batch  # some values stay whole
    txn = backend.begin_write(is_short=is_short)
    for tree, key, value in batch:
        if value is None:
            txn.delete(tree, key)
        elif tree is REVISIONS:
            txn.append(tree, key, value)
        else:
            txn.put(tree, key, value)
    txn.commit()


def _expect(found: object, expected: object) -> None:
    if found != expected:
        raise Wrong


def _read_some(view: Reader, model: Model, random: Random) -> None:
    """Read keys and parts of trees: whole scans would find damage that these might not."""
    for _ in range(30):
        tree = random.choice((KEYS, KEYS, REVISIONS, random.choice(list(Tree))))
        records = model[tree]
        keys = [*records, _key(random.randrange(_KEYS)), b"0", b"1", b"2", b"3"]
        start, end = sorted(random.sample(keys, 2))
        inside = sorted(item for item in records.items() if start <= item[0] < end)
        match random.randrange(6):
            case 0:
                _expect(list(view.scan(tree, start, end)), inside)
            case 1:
                _expect(list(view.scan_back(tree, end, start)), inside[::-1])
            case 2:
                values = [value for some in view.scan_values(tree, start, end) for value in some]
                _expect(values, [value for _, value in inside])
            case _:
                for key in random.sample(keys, min(len(keys), 10)):
                    _expect(view.get(tree, key), records.get(key))


def _read_all(backend: LmdbBackend, models: list[Model]) -> None:
    with closing(backend.peek()) as view:
        for tree, records in models[int(view.get(Tree.META, _STEP) or 0)].items():
            _expect(list(view.scan(tree)), sorted(records.items()))
            _expect(view.get_many(tree, records), list(records.values()))
            _expect(view.count(tree), len(records))


def _pages_by_kind(path: Path, image: bytes) -> dict[str, list[int]]:
    meta = max(read_metas(path), key=lambda meta: meta.txn_id)
    with path.open("rb") as file:
        free = free_pages(file.fileno(), meta)
    size, number = meta.page_bytes, 2
    kinds = defaultdict(list, meta=[0, 1], main=[meta.main_root], freelist=[meta.free_root])
    while number <= meta.last_page:
        page = image[number * size : (number + 1) * size]
        is_long = number not in free and page[10] & 4
        span = int.from_bytes(page[12:16], "little") if is_long else 1
        if number not in free:
            kind = "branch" if lmdb_page.is_branch(page) else "leaf" if page[10] & 2 else "overflow"
            kinds[kind] += range(number, number + span)
        number += span
    return kinds


def _flipped_byte(page: bytes, part: str, kind: str, random: Random) -> int:
    if kind == "meta":
        return random.randrange(152)
    if part == "header":
        return random.randrange(lmdb_page.HEADER_BYTES)
    if part == "any byte" or kind == "overflow":
        return random.randrange(len(page))
    offset = lmdb_page.HEADER_BYTES + 2 * random.randrange(lmdb_page.node_count(page))
    node = int.from_bytes(page[offset : offset + 2], "little")
    starts = {"offset": (offset, 2), "node": (node, 8), "key": (node + 8, 4)}
    return min(starts[part][0] + random.randrange(starts[part][1]), len(page) - 1)


def _damage(path: Path, images: list[bytes], how: str, random: Random) -> None:
    """Damage a page in use. `images` are the earlier contents of the file."""
    image, size = path.read_bytes(), read_metas(path)[0].page_bytes
    kinds = _pages_by_kind(path, image)
    kind = random.choice([*kinds, "leaf", "leaf", "branch"])
    start = random.choice(kinds[kind]) * size
    page = image[start : start + size]
    older = [image[start : start + size] for image in images]
    stale = random.choice(
        [version for version in older if version and version != page] or [bytes(size)]
    )
    other = random.choice((random.randrange(2, len(image) // size), random.choice(kinds[kind])))
    twin = image[other * size : (other + 1) * size]
    with path.open("r+b", buffering=0) as file:
        if how in _FLIPS:
            at = _flipped_byte(page, how, kind, random)
            os.pwrite(file.fileno(), bytes([page[at] ^ 1 << random.randrange(8)]), start + at)
        elif how == "cut":
            file.truncate(start + random.choice((0, random.randrange(size))))
        elif how == "old file":
            file.write(random.choice(images))
        else:
            data = {"zeroed": bytes(size), "stale": stale, "torn": stale[:512]}
            data |= {"foreign": page[:8] + twin[8:], "misplaced": twin, "renumbered": twin[:8]}
            os.pwrite(file.fileno(), data[how], start)


def _run(directory: Path, images: list[bytes], seed: int) -> int:
    random, (batches, models) = Random(seed), _history(seed)
    path, step = directory / DATA_FILE, _SAVED_BATCHES
    with _opened(directory) as backend, closing(backend.begin_read()) as old_view:
        for _ in range(random.randrange(4)):
            _write(backend, batches[step], is_short=random.random() < 0.3)
            images.append(path.read_bytes())
            step += 1
        if random.random() < 0.5:
            with closing(backend.peek()) as view:  # fills the cache of branches
                _read_some(view, models[step], random)
        _damage(path, images, _DAMAGES[seed % len(_DAMAGES)], random)
        try:
            for action in random.sample(("read", "old", "write", "write", "save", "copy"), 5):
                if action == "write":
                    _write(backend, batches[step], is_short=random.random() < 0.7)
                    step += 1
                elif action == "save":
                    backend.save()
                elif action == "copy":
                    backend.copy_to(directory / "copy")
                    with _opened(directory / "copy") as copy:
                        _read_all(copy, models)
                elif action == "old":
                    _read_some(old_view, models[_SAVED_BATCHES], random)
                else:
                    with closing(backend.peek()) as view:
                        _read_some(view, models[step], random)
            with closing(backend.peek()) as view:
                _expect(view.get(Tree.META, _STEP), b"%d" % step)
            _read_all(backend, models)
            assert 0 < backend.live_bytes <= backend.size_bytes < GIB
        except KeyspaceDamaged:
            assert (directory / DAMAGED_FILE).exists()
            return _FOUND
    return _HARMLESS


def _restart(directory: Path, seed: int) -> int:
    # Without the mark, as after a crash or on a full disk, the pages must tell.
    (directory / DAMAGED_FILE).unlink(missing_ok=True)
    try:
        opened = _opened(directory)
    except CorruptKeyspace:
        return _FOUND
    with opened as backend:
        with closing(backend.peek()) as view:
            _expect(int(view.get(Tree.META, _STEP) or 0) >= _SAVED_BATCHES, expected=True)
        batches, models = _history(seed)
        _read_all(backend, models)
        _write(backend, [change for change in batches[-1] if change[0] is KEYS])
    return _HARMLESS


def _in_a_child(work: Callable[[], int]) -> str:
    child = os.fork()
    if not child:
        code = _ERROR
        try:
            signal.alarm(_HANG_S)
            code = work()
        except BaseException as problem:  # the parent reports it
            traceback.print_exc()
            code = _WRONG if isinstance(problem, Wrong) else _ERROR
        finally:
            os._exit(code)
    code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    return _OUTCOMES[code] if code >= 0 else signal.Signals(-code).name


def fuzz(root: Path, seeds: range) -> list[str]:
    """Run the cases, print how they ended, and return those that failed."""
    images, outcomes, failures = [], Counter[str](), []
    with _opened(root / "intact") as backend:
        for batch in _history(0)[0][:_SAVED_BATCHES]:
            _write(backend, batch)
            backend.save()
            images.append((root / "intact" / DATA_FILE).read_bytes())
    for seed in seeds:
        directory = shutil.copytree(root / "intact", root / "case")
        running = _in_a_child(partial(_run, directory, images, seed))
        restarted = _in_a_child(partial(_restart, directory, seed))
        outcomes[f"{running}, and at the next start {restarted}"] += 1
        if not (running.islower() or running in _CRASHES) or not restarted.islower():
            failures.append(
                f"seed {seed}, {_DAMAGES[seed % len(_DAMAGES)]}: {running}, {restarted}"
            )
        shutil.rmtree(directory)
    for outcome, count in sorted(outcomes.items()):
        print(f"{count:6} {outcome}")
    return failures


if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="python -m tests.property.damage_fuzz")
    parser.add_argument("--cases", type=int, default=1000)
    parser.add_argument("--seed", type=int, default=0, help="the seed of the first case")
    chosen = parser.parse_args()
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    with TemporaryDirectory() as place:
        failed = fuzz(Path(place), range(chosen.seed, chosen.seed + chosen.cases))
    sys.exit("\n".join(failed) or None)
