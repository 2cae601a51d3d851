"""A store over its quota returns the same codes and messages as etcd.

The number of puts that it takes is not compared: we count live pages, and etcd its file size.
"""

import random

import pytest
from google.protobuf.message import Message

from kvstore.client import Client, Put
from kvstore.wire.pb import rpc_pb2
from tests.support.clients.target import Outcome, Target
from tests.support.clusters.process import ClusterProcess, Program

pytestmark = [pytest.mark.etcd, pytest.mark.slow]

QUOTA_BYTES = 512 * 1024
PUTS_MAX = 200
VALUE = bytes(16 * 1024)
REPEATS = 10
READ_ONLY_TXN = rpc_pb2.TxnRequest(
    success=[rpc_pb2.RequestOp(request_range=rpc_pb2.RangeRequest(key=b"k"))]
)

AFTER_FULL: tuple[tuple[str, Message], ...] = (
    ("Put", rpc_pb2.PutRequest(key=b"a", value=b"small")),
    (
        "Txn",
        rpc_pb2.TxnRequest(
            success=[rpc_pb2.RequestOp(request_put=rpc_pb2.PutRequest(key=b"a", value=b"b"))]
        ),
    ),
    ("LeaseGrant", rpc_pb2.LeaseGrantRequest(ID=7, TTL=1000)),
    ("Range", rpc_pb2.RangeRequest(key=b"k")),
    ("LeaseRevoke", rpc_pb2.LeaseRevokeRequest(ID=1)),
    ("LeaseTimeToLive", rpc_pb2.LeaseTimeToLiveRequest(ID=1)),
    ("HashKV", rpc_pb2.HashKVRequest()),
    ("Status", rpc_pb2.StatusRequest()),
)


def fill(target: Target) -> Outcome:
    """Put until the store rejects a write; return that outcome."""
    for _ in range(PUTS_MAX):
        outcome = target.call("Put", rpc_pb2.PutRequest(key=b"k", value=VALUE))
        if not outcome.is_ok:
            return outcome
    raise AssertionError(f"{target.name} took {PUTS_MAX} puts of {len(VALUE)} bytes")


def after_full(target: Target) -> list[tuple[str, str, str]]:
    """Return the statuses of further calls, repeated so that one lucky response cannot pass."""
    statuses = []
    for _ in range(REPEATS):
        for rpc, request in AFTER_FULL:
            outcome = target.call(rpc, request)
            statuses.append((rpc, outcome.code, outcome.text))
    return statuses


def status_errors(target: Target) -> list[str]:
    """Return the errors in Status, without the member ID and Go's build-dependent spacing."""
    outcome = target.call("Status", rpc_pb2.StatusRequest())
    assert isinstance(outcome.response, rpc_pb2.StatusResponse)
    return [error.partition(" ")[2].strip() for error in outcome.response.errors]


def alarms(target: Target) -> list[int]:
    """The kinds of alarms that are raised."""
    outcome = target.call("Alarm", rpc_pb2.AlarmRequest())
    assert isinstance(outcome.response, rpc_pb2.AlarmResponse)
    return [alarm.alarm for alarm in outcome.response.alarms]


def test_over_quota_writes_are_rejected_and_other_calls_are_served_as_in_etcd(
    reference_etcd: Program, candidate: Program
) -> None:
    seen = []
    for name, program in (("reference", reference_etcd), ("candidate", candidate)):
        flags = ["--quota-backend-bytes", str(QUOTA_BYTES)]
        with ClusterProcess(program, 1, flags=flags) as cluster:
            target = Target(name, cluster.endpoints)
            target.call("LeaseGrant", rpc_pb2.LeaseGrantRequest(ID=1, TTL=1000))
            refusal = fill(target)
            deleted = target.call("DeleteRange", rpc_pb2.DeleteRangeRequest(key=b"gone"))
            seen.append(
                (
                    (refusal.code, refusal.text),
                    after_full(target),
                    (deleted.code, deleted.text),
                    status_errors(target),
                    alarms(target),
                )
            )
            read = target.call("Txn", READ_ONLY_TXN)
            assert read.is_ok, read
            target.close()
    assert seen[0][0] == ("RESOURCE_EXHAUSTED", "etcdserver: mvcc: database space exceeded")
    assert seen[1] == seen[0]


def store_keys(client: Client) -> None:
    """Store small values under scattered keys, half of them leased: the indexes' worst case."""
    rng, lease = random.Random(1), client.grant(1000).lease_id
    for _ in range(100):
        keys = [b"/services/%010x" % rng.getrandbits(40) for _ in range(100)]
        client.txn(success=[Put(key, b"v" * 100, lease=lease * (key[-1] % 2)) for key in keys])


def test_small_values_need_little_more_quota_than_in_etcd(
    reference_etcd: Program, candidate: Program
) -> None:
    with ClusterProcess(reference_etcd, 1) as cluster, Client(cluster.endpoints) as client:
        store_keys(client)
        client.defragment(cluster.endpoints[0])  # commits the last writes
        quota_bytes = int(1.2 * client.status().db_size)
    flags = ["--quota-backend-bytes", str(quota_bytes)]
    with ClusterProcess(candidate, 1, flags=flags) as cluster, Client(cluster.endpoints) as client:
        store_keys(client)
        assert not client.status().errors


def store_values_over_a_page(client: Client) -> None:
    for number in range(100):
        client.txn(success=[Put(b"%d/%d" % (number, part), bytes(4100)) for part in range(10)])


def store_scattered_survivors(client: Client) -> None:
    """Leave every third record of the history, which is one on each page."""
    for number in range(100):
        keys = [
            b"%b/%d" % (stem, part) for part in range(40) for stem in (b"%d" % number, b"a", b"b")
        ]
        revision = client.txn(success=[Put(key, bytes(1000)) for key in keys]).header.revision
        if number % 10 == 9:
            client.compact(revision, physical=True)


@pytest.mark.parametrize("store", [store_values_over_a_page, store_scattered_survivors])
def test_data_that_leaves_pages_half_empty_fits_the_quota_that_etcd_needs(
    reference_etcd: Program, candidate: Program, store
) -> None:
    with ClusterProcess(reference_etcd, 1) as cluster, Client(cluster.endpoints) as client:
        store(client)
        client.compact(
            client.put(b"last", b"").header.revision, physical=True
        )  # commits the last writes
        quota_bytes = client.status().db_size
    flags = ["--quota-backend-bytes", str(quota_bytes)]
    with ClusterProcess(candidate, 1, flags=flags) as cluster, Client(cluster.endpoints) as client:
        store(client)
        assert not client.status().errors
