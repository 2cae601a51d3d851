"""A request's disk use, memory use and longest step are bounded by the data that it touches.

The test runs one real member on LMDB, on a small disk. A request *touches* its own bytes and the
stored keys that it names, with their values; a model tracks their size. Work is measured in records
and KiB that pass through the backend, never in time.
"""

import asyncio
import os
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from google.protobuf.message import Message
from google.protobuf.text_format import MessageToString
from hypothesis import HealthCheck, Phase, example, given, settings
from hypothesis import strategies as st

from kvstore.base.errors import Code
from kvstore.base.key_range import KeyRange
from kvstore.base.limits import KIB, MIB, Limits
from kvstore.testing.errors import FaultUnavailable
from kvstore.testing.small_disk import SmallDisk
from kvstore.wire.pb.rpc_pb2 import (
    CompactionRequest,
    Compare,
    DeleteRangeRequest,
    LeaseGrantRequest,
    LeaseRevokeRequest,
    PutRequest,
    RangeRequest,
    RangeResponse,
    RequestOp,
    TxnRequest,
)
from tests.conftest import FULL
from tests.support.rpc.hot_path import HotPath
from tests.support.rpc.metered_member import RECORDS_PER_SLICE, MeteredMember

DISK_MIB = 200
LIMITS = Limits(wal_first_segment_bytes=4 * MIB, wal_segment_bytes=4 * MIB, reserve_bytes=8 * MIB)

RECORD_BYTES = 256
"""The overhead of a key, as in etcd's quota."""
DISK_MULTIPLE, DISK_BASE = 4, 24 * MIB
"""Growth of the data directory: a multiple of the data written or deleted, plus one growth step
each for the keyspace file and the WAL."""
MEMORY_MULTIPLE, MEMORY_BASE = 4, 12 * MIB
"""Peak memory: a multiple of the data written or sorted, plus the buffers of one response.

Values that are only listed, compared or deleted do not count.
"""
WORK_MULTIPLE, WORK_BASE = 12, 4 * RECORDS_PER_SLICE
"""Total work: a multiple of the records and KiB that each operation names."""
STEP_MAX = 8 * RECORDS_PER_SLICE
"""The longest step of any request, which is the attempt to read a list without yielding."""
ADMISSION_BYTES_MAX = 16 * MIB
"""In addition, admission control reads at most this much of the values that are rewritten."""

SMALL_KEYS, LONG_KEYS, LONG_VALUE = 3000, 60, bytes(256 * KIB)
LEASE, UNKNOWN_LEASE = 7, 8
REFUSALS = {Code.INVALID_ARGUMENT, Code.NOT_FOUND, Code.OUT_OF_RANGE}
PATHS = {
    RangeRequest: "KV/Range",
    PutRequest: "KV/Put",
    DeleteRangeRequest: "KV/DeleteRange",
    TxnRequest: "KV/Txn",
    CompactionRequest: "KV/Compact",
    LeaseRevokeRequest: "Lease/LeaseRevoke",
    LeaseGrantRequest: "Lease/LeaseGrant",
}

KEYS = st.one_of(
    st.integers(0, SMALL_KEYS).map(lambda n: b"s/%04d" % n),
    st.integers(0, LONG_KEYS).map(lambda n: b"l/%02d" % n),
    st.integers(0, 3).map(lambda n: b"new/%d" % n * 200),
)
SPANS = KEYS.map(lambda key: (key, b"")) | st.sampled_from(
    [(b"s/", b"s0"), (b"l/", b"l0"), (b"s/1", b"s/2"), (b"empty/", b"empty0"), (b"\0", b"\0")]
)
REVISIONS = st.sampled_from([0, 0, 0, 2, 20, 40, 10**6])
RANGES = st.builds(
    lambda span, **fields: RangeRequest(key=span[0], range_end=span[1], **fields),
    SPANS,
    revision=REVISIONS,
    limit=st.sampled_from([0, 0, 1, 2000]),
    sort_order=st.sampled_from([0, 0, 1, 2]),
    sort_target=st.sampled_from([0, 0, 3, 4]),
    keys_only=st.booleans(),
    count_only=st.sampled_from([False, False, True]),
    min_mod_revision=REVISIONS,
)
PUTS = st.one_of(
    st.builds(
        PutRequest,
        key=KEYS,
        value=st.sampled_from([0, 1, 600, 200 * KIB]).map(bytes),
        lease=st.sampled_from([0, 0, 0, LEASE, UNKNOWN_LEASE]),
        prev_kv=st.booleans(),
    ),
    st.builds(PutRequest, key=KEYS, ignore_value=st.just(value=True), prev_kv=st.booleans()),
)
DELETES = st.builds(
    lambda span, prev_kv: DeleteRangeRequest(key=span[0], range_end=span[1], prev_kv=prev_kv),
    SPANS,
    st.booleans(),
)
COMPARES = st.builds(
    lambda span, **fields: Compare(key=span[0], range_end=span[1], **fields),
    SPANS,
    target=st.sampled_from([Compare.MOD, Compare.VALUE, Compare.VERSION]),
    result=st.sampled_from([Compare.GREATER, Compare.GREATER, Compare.EQUAL]),
)


def operation(request: Message) -> RequestOp:
    names = {RangeRequest: "range", PutRequest: "put", DeleteRangeRequest: "delete_range"}
    return RequestOp(**{f"request_{names.get(type(request), 'txn')}": request})  # type: ignore[arg-type]


def txns(requests: st.SearchStrategy[Message]) -> st.SearchStrategy[Message]:
    branches = st.lists(requests.map(operation), max_size=4)
    compares = st.lists(COMPARES, max_size=2)
    return st.builds(TxnRequest, compare=compares, success=branches, failure=branches)


def txn_of(requests: list[Message]) -> TxnRequest:
    return TxnRequest(success=[operation(request) for request in requests])


EMPTY_DELETES = txn_of(
    [DeleteRangeRequest(key=b"%d/" % n, range_end=b"%d0" % n) for n in range(128)]
)
LISTS = txn_of([PutRequest(key=b"a"), *[RangeRequest(key=b"l/", range_end=b"l0")] * 3])
COPIES = txn_of([PutRequest(key=b"l/%02d" % n, ignore_value=True) for n in range(LONG_KEYS)])
OVERWRITES = txn_of([PutRequest(key=b"l/%02d" % n, prev_kv=True) for n in range(LONG_KEYS)])
REQUESTS = st.one_of(
    txns(st.recursive(RANGES | PUTS | DELETES, txns, max_leaves=4)),
    txns(RANGES),
    RANGES | PUTS | DELETES,
    st.sampled_from([EMPTY_DELETES, LISTS, COPIES, OVERWRITES, LeaseRevokeRequest(ID=LEASE)]),
    st.builds(CompactionRequest, revision=REVISIONS, physical=st.just(value=True)),
)


@dataclass
class Touched:
    """Upper bounds on what a request touches, whichever branches it takes."""

    sizes: dict[bytes, int]
    """Each key that is or was stored, with the size of its longest value."""
    work: int = 0
    written_bytes: int = 0
    sorted_bytes: int = 0
    kept_bytes: int = 0

    def add(self, request: Message) -> None:
        self.work += 1
        if isinstance(request, TxnRequest):
            for compare in request.compare:
                self._visit(compare.key, compare.range_end)
            for operation in (*request.success, *request.failure):
                self.add(getattr(operation, operation.WhichOneof("request") or ""))
        elif isinstance(request, RangeRequest):
            keys = self._visit(request.key, request.range_end)
            if request.sort_order or request.sort_target:
                size = sum(RECORD_BYTES + self.sizes[key] for key in keys)
                self.sorted_bytes = max(self.sorted_bytes, size)
        elif isinstance(request, PutRequest):
            before = self.sizes.get(request.key, 0)
            self.sizes[request.key] = max(before, len(request.value))
            self._write(self._visit(request.key, b""))
            self.kept_bytes += before if request.ignore_value else 0
        elif isinstance(request, DeleteRangeRequest):
            self._write(self._visit(request.key, request.range_end))
        else:  # a lease revocation or a compaction
            self._write(self._visit(b"\0", b"\0"))

    def _visit(self, key: bytes, range_end: bytes) -> list[bytes]:
        start, end = KeyRange.of(key, range_end)
        keys = [key for key in self.sizes if start <= key and (end is None or key < end)]
        self.work += sum(1 + (len(key) + self.sizes[key]) // KIB for key in keys)
        return keys

    def _write(self, keys: list[bytes]) -> None:
        self.written_bytes += sum(RECORD_BYTES + len(key) for key in keys)


@dataclass
class Run:
    """A member with data, and the model of its keys."""

    member: MeteredMember
    directory: Path
    sizes: dict[bytes, int] = field(default_factory=dict)

    async def fill(self) -> None:
        await self._call(LeaseGrantRequest(ID=LEASE, TTL=10**6))
        small = [PutRequest(key=b"s/%04d" % n, value=b"v", lease=LEASE) for n in range(SMALL_KEYS)]
        long = [PutRequest(key=b"l/%02d" % n, value=LONG_VALUE) for n in range(LONG_KEYS)]
        for puts, step in ((small, 125), (long, 4)):
            for start in range(0, len(puts), step):
                await self._call(txn_of([*puts[start : start + step]]))
            self.sizes |= {put.key: len(put.value) for put in puts}

    async def check(self, request: Message) -> None:
        """Send a request; check its outcome and its costs."""
        touched, raw = Touched(self.sizes), request.SerializeToString()
        touched.add(request)
        written = touched.written_bytes + touched.kept_bytes + len(raw)
        for _ in range(ADMISSION_BYTES_MAX // MIB):  # advance time to restore that allowance
            self.member.member._admission.tick()
        revision, disk_bytes = await self._revision(), self._disk_bytes()

        (response,), cost = await self.member.measure(_path(request), [raw])

        code = int(response.headers["grpc-status"])
        if code != Code.OK:
            assert code in REFUSALS, response.headers
            assert await self._revision() == revision
        assert self._disk_bytes() - disk_bytes <= DISK_MULTIPLE * written + DISK_BASE
        assert cost.memory_bytes <= MEMORY_MULTIPLE * (written + touched.sorted_bytes) + MEMORY_BASE
        assert cost.work <= WORK_MULTIPLE * touched.work + WORK_BASE
        step_max = STEP_MAX + min(touched.kept_bytes, ADMISSION_BYTES_MAX) // KIB
        assert cost.longest_step <= step_max, MessageToString(request, as_one_line=True)[:600]
        assert self.member.member.keyspace.readers == 0
        await self._call(PutRequest(key=b"still writable"))
        self.sizes[b"still writable"] = 0

    async def _call(self, request: Message) -> bytes:
        (response,) = await self.member.calls(_path(request), [request.SerializeToString()])
        return response.message

    async def _revision(self) -> int:
        return RangeResponse.FromString(await self._call(RangeRequest(key=b"-"))).header.revision

    def _disk_bytes(self) -> int:
        disk = os.statvfs(self.directory)
        return (disk.f_blocks - disk.f_bfree) * disk.f_frsize


def _path(request: Message) -> str:
    return f"/etcdserverpb.{PATHS[type(request)]}"


@pytest.fixture(scope="module")
def small_disk(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    try:
        disk = SmallDisk(tmp_path_factory.mktemp("disk"), size_mib=DISK_MIB)
    except FaultUnavailable as why:
        pytest.skip(str(why))
    yield disk.seen_from_outside
    disk.close()


@pytest.mark.slow
@settings(
    max_examples=300 if FULL else 6,
    phases=set(Phase) - {Phase.shrink},  # each attempt fills a store, so shrinking is too slow
    suppress_health_check=[HealthCheck.too_slow],
)
@given(st.lists(REQUESTS, min_size=3, max_size=6))
@example([RangeRequest(key=b"l/", range_end=b"l0", revision=20)])  # before these keys were put
@example([EMPTY_DELETES, LISTS, COPIES, OVERWRITES, LeaseRevokeRequest(ID=LEASE)])
@example(
    [DeleteRangeRequest(key=b"\0", range_end=b"\0"), CompactionRequest(revision=42, physical=True)]
)
def test_a_request_is_refused_or_served_within_a_multiple_of_what_it_touches(
    small_disk: Path, requests: list[Message]
) -> None:
    async def main(directory: Path) -> None:
        member = MeteredMember(directory, limits=LIMITS)
        await member.start()
        try:
            run = Run(member, directory)
            await run.fill()
            for request in requests:
                await run.check(request)
        finally:
            await member.close()

    with TemporaryDirectory(dir=small_disk) as directory:
        asyncio.run(main(Path(directory)))


@pytest.mark.slow
def test_many_small_transactions_that_arrive_together_fit_on_a_small_disk(small_disk: Path) -> None:
    requests = [
        txn_of([PutRequest(key=b"%d/%d" % (txn, n), value=b"v") for n in range(128)])
        for txn in range(100)
    ]

    async def main(directory: Path) -> None:
        member = HotPath(directory, limits=LIMITS)
        await member.start()
        try:
            raw = [request.SerializeToString() for request in requests]
            responses = await member.calls(_path(requests[0]), raw)
            assert {response.headers["grpc-status"] for response in responses} == {"0"}
        finally:
            await member.close()

    with TemporaryDirectory(dir=small_disk) as directory:
        asyncio.run(main(Path(directory)))
