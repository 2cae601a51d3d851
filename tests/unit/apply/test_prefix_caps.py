"""The bounds of a count step, and what a cap does with request IDs and on a standby."""

import pytest

from kvstore.apply import Reply
from kvstore.apply.command import OperationKind
from kvstore.apply.notices import notice_of
from kvstore.apply.prefix_caps import PREFIXES_MAX, STEP_KEYS
from kvstore.backup.logged_requests import LoggedRequest
from kvstore.base.errors import CapExceeded, InvalidCap, TooManyCaps
from kvstore.base.limits import MIB
from kvstore.wire.pb import rpc_pb2
from kvstore.wire.pb.rate_limits_pb2 import Cap
from tests.unit.apply.test_batch_path import step_of
from tests.unit.apply.test_request_ids import Store


def cap(**fields):
    return step_of(OperationKind.CAP_SET, Cap(**fields))


def put(key, value=b"v"):
    return step_of(OperationKind.PUT, rpc_pb2.PutRequest(key=key, value=value))


def counts_after_each_step(store):
    store.apply(cap(prefix=b"k", keys=1))
    capped, counts = store.machine.caps.prefixes.by_prefix[b"k"], []
    while capped.cursor is not None:
        store.apply((OperationKind.CAP_COUNT, capped.next_step(store.machine.backend.peek())))
        counts.append(capped.keys)
    return counts


def test_tombstones_end_a_step():
    store = Store()
    store.apply(*(put(b"k%04d" % number) for number in range(STEP_KEYS + 5)))
    delete = rpc_pb2.DeleteRangeRequest(key=b"k", range_end=b"k1000")
    store.apply(step_of(OperationKind.DELETE_RANGE, delete))
    assert counts_after_each_step(store) == [STEP_KEYS - 1000, STEP_KEYS - 995]


def test_bytes_end_a_step_but_not_between_keys_that_no_cursor_tells_apart():
    store = Store()
    keys = [b"k1", b"k2", b"k3", b"k4" * 600 + b"a", b"k4" * 600 + b"b", b"k5"]
    store.apply(*(put(key, bytes(MIB)) for key in keys))
    assert counts_after_each_step(store) == [2, 5, 6]


def test_a_late_copy_of_a_refused_write_gets_the_same_refusal():
    store, prefix = Store(), b"\xff" * 256
    write = store.identified(put(prefix))
    _, first, _, copy = store.apply(
        cap(prefix=prefix, size_bytes=9), write, cap(prefix=prefix), write
    )
    assert (type(copy), copy.message) == (CapExceeded, first.message)
    assert "may have 9 bytes" in copy.message
    assert store.machine.store.revision == 1


def test_a_standby_counts_but_refuses_nothing_until_it_takes_over():
    store = Store()
    counts_after_each_step(store)
    store.machine.lessor.is_standby = True
    assert [type(outcome) for outcome in store.apply(put(b"k1"), put(b"k2"))] == [Reply, Reply]
    store.machine.lessor.is_standby = False
    assert store.outcome(put(b"k3")) is CapExceeded


@pytest.mark.parametrize(
    "fields",
    [{"keys": 1}, {"user": "u", "keys": 1}, {"prefix": b"k", "leases": 1}, {"prefix": bytes(257)}],
)
def test_a_cap_must_fit_its_subject(fields):
    assert Store().outcome(cap(**fields)) is InvalidCap


def test_the_number_of_prefixes_is_bounded():
    store = Store()
    store.apply(*(cap(prefix=b"%d" % number, keys=1) for number in range(PREFIXES_MAX)))
    assert store.outcome(cap(prefix=b"k", keys=1)) is TooManyCaps
    assert isinstance(store.outcome(cap(prefix=b"0", keys=2**64 - 1)), Reply)


def test_the_log_and_the_audit_describe_a_cap():
    steps = cap(user="ann", leases=5), cap(prefix=b"k")
    assert [notice_of(1, "", *step, b"")[2:4] for step in steps] == [
        ("set a cap", {"user-name": "ann", "leases": 5}),
        ("removed a cap", {"prefix": "k"}),
    ]
    audited = [LoggedRequest("", *step) for step in steps]
    assert [(request.name, *request.subjects()[0]) for request in audited] == [
        ("limit cap", None, "user ann, 5 leases"),
        ("limit uncap", (b"k", b"l"), ""),
    ]
