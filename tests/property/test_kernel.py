"""The C kernel does what its model does, and no page makes it crash. `make kernel` runs more."""

import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from random import Random

import google_crc32c
import pytest

from kvstore.apply.deferred import MeasuredBody
from kvstore.apply.reply import KVS_FIELD, DeferredRead, range_body
from kvstore.backend.damage import DAMAGED_FILE
from kvstore.mvcc import Handoff, handoff
from kvstore.mvcc.fast import batch
from kvstore.mvcc.layout import TOMBSTONE
from kvstore.mvcc.long_values import head_bytes_max
from kvstore.mvcc.range import RangeQuery, SortOrder, joined_range
from tests.property import kernel_fuzz
from tests.support.rpc import kernel
from tests.support.storage.keyspace import EVERYTHING

pytestmark = pytest.mark.slow  # the first test compiles the kernel


@pytest.mark.parametrize("seed", range(5))
def test_the_kernel_and_python_scan_alike(tmp_path, seed):
    assert kernel_fuzz.intact(tmp_path, seed) == "equal"


@pytest.mark.parametrize("seed", range(12))
def test_no_scan_serves_a_damaged_page_or_crashes_on_a_cut_file(tmp_path, seed):
    assert kernel_fuzz.damaged(tmp_path, seed).endswith("refused")
    assert (tmp_path / DAMAGED_FILE).exists()


@pytest.mark.parametrize("seed", range(3))
def test_malformed_pages_with_valid_checksums_end_every_scan(tmp_path, seed):
    assert kernel_fuzz.hostile(tmp_path, seed) == "survived"


@pytest.mark.parametrize("seed", range(5))
def test_the_kernel_and_python_verify_the_same_pages_of_a_commit(tmp_path, seed):
    assert kernel_fuzz.commits(tmp_path, seed) == "equal"


def test_both_checksums_equal_the_librarys_around_every_boundary():
    random = Random(1)
    for size in (*range(100), *range(4070, 4110), 8160, 65536):
        crc, data = random.getrandbits(32), random.randbytes(size)
        assert kernel.built_kernel().checksums(crc, data) == (google_crc32c.extend(crc, data),) * 2


def test_a_sigbus_outside_the_kernel_still_ends_the_process():
    program = (
        "import signal, resource, tests.support.rpc.kernel as kernel\n"
        "kernel.built_kernel(); resource.setrlimit(resource.RLIMIT_CORE, (0, 0))\n"
        "signal.raise_signal(signal.SIGBUS)"
    )
    assert subprocess.run([sys.executable, "-c", program], check=False).returncode == -signal.SIGBUS


@pytest.fixture
def keyspace(tmp_path, monkeypatch):
    monkeypatch.setattr(handoff, "WORK_MAX", 100)
    monkeypatch.setattr(handoff, "_WORK_MAX_ELSEWHERE", 500)
    with kernel.opened(tmp_path, kernel.built_kernel()) as opened:
        rewrite(opened, b"a")
        yield opened


def rewrite(keyspace, fill):
    """Replace every value, and free the pages of the old ones."""
    with keyspace.request() as writer:
        for number in range(300):
            writer.put(b"%03d" % number, fill * 3000, 0)
    keyspace.compact(keyspace.store.revision)
    while (removal := keyspace.store.removal()) is not None:
        txn = keyspace.backend.begin_write()
        removal.step(txn, 1000)
        txn.commit()


def test_a_scan_on_another_thread_sees_its_view_while_the_file_grows(keyspace):
    expected, view, offers = keyspace.hash(), keyspace.store.view(), Handoff()
    slices, offered = view.hash_kv(0, offers), 0

    def run(thread):
        nonlocal offered
        while True:
            next(slices)
            if offers.call is not None:
                offered += 1
                running = thread.submit(offers.call)
                rewrite(keyspace, b"%d" % (offered % 10))
                offers.finish(running.result())

    with ThreadPoolExecutor(1) as thread, pytest.raises(StopIteration) as end:
        run(thread)
    view.close()

    assert end.value.value == expected
    assert offered > 5


@pytest.mark.parametrize("order", [SortOrder.ASCEND, SortOrder.DESCEND])
@pytest.mark.parametrize("limit", [0, 250])
def test_a_large_range_resumes_after_the_keys_that_were_kept(keyspace, order, limit):
    query = RangeQuery(keys=EVERYTHING, sort_order=order, limit=limit)
    with closing(keyspace.store.view()) as view:
        expected = range_body(joined_range(view.range_slices(query), view.revision))
        body = MeasuredBody(view, len(expected) // 2)
        list(body.measure([DeferredRead(query, KVS_FIELD, has_tail=True, is_checked=False)]))
        kept_bytes = sum(len(part) for part in body.kept if isinstance(part, bytes))

        assert len(expected) // 3 < kept_bytes < len(expected)
        assert (b"".join(body.pieces()), body.size_bytes) == (expected, len(expected))


def test_a_call_that_outlasts_its_view_is_discarded(keyspace, tmp_path):
    view, offers = keyspace.store.view(), Handoff()
    slices = view.hash_kv(0, offers)
    while offers.call is None:
        next(slices)
    view.close()
    for _ in range(4):
        rewrite(keyspace, b"b")
    keyspace.backend.close()

    try:
        offers.finish(offers.call())
    except kernel.built_kernel().PageError as error:  # its pages hold something else by now
        offers.finish(error)

    with pytest.raises(AttributeError, match="_txn"):
        next(slices)
    assert not (tmp_path / DAMAGED_FILE).exists()


def test_the_kernel_and_python_encode_a_put_alike():
    random, native = Random(1), kernel.built_kernel()
    for _ in range(5000):
        old_main, create, main, version = (1 << random.randrange(63) for _ in range(4))
        old_sub, sub = (random.getrandbits(random.choice((1, 32))) for _ in range(2))
        lease = random.choice((0, 0, 127, 128, -1, -(1 << 63), (1 << 63) - 1))
        key = random.randbytes(random.choice((1, 127, 128, 479)))
        value = random.randbytes(random.choice((0, 127, 128, 16384, random.randrange(300, 500))))
        put = (key, value, old_main, old_sub, create - random.randrange(2), main, version, lease)
        record = batch._encode_record(*put)
        assert native.encode_record(*put) == record
        if random.random() < 0.1:
            record = bytes((TOMBSTONE,)) + record[1:]
        bytes_max = head_bytes_max(random.choice((1, 2)))
        head = (key, record, main, sub, put[4], version, lease, bytes_max)
        assert native.encode_head(*head) == batch._encode_head(*head)
