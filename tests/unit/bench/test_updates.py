"""Updates compare with the actual revisions of their keys, and detect wrong responses."""

from dataclasses import replace

import pytest

from kvstore.wire.pb import rpc_pb2
from kvstore_bench.drivers import Call, LoadFailed
from kvstore_bench.updates import Updates
from kvstore_bench.workload import load_workloads, request_of

THREE_KEYS = replace(load_workloads()["txn-three-keys"], keys=12)


class Store:
    """A fake store that supports only these transactions."""

    def __init__(self) -> None:
        self.revision = 100
        self.revisions: dict[bytes, int] = {}
        self.failures = 0

    def respond(self, call: Call) -> bytes:
        request = request_of(call)
        assert isinstance(request, rpc_pb2.TxnRequest)
        equal = [
            self.revisions.get(compare.key, 7) == compare.mod_revision
            and compare.HasField("mod_revision")
            for compare in request.compare
        ]
        response = rpc_pb2.TxnResponse(succeeded=all(equal))
        if response.succeeded:
            self.revision += 1
            for operation in request.success:
                self.revisions[operation.request_put.key] = self.revision
                response.responses.add().response_put.SetInParent()
        else:
            self.failures += 1
            for operation in request.failure:
                key = operation.request_range.key
                found = response.responses.add().response_range.kvs.add(key=key)
                found.mod_revision = self.revisions.get(key, 7)
        response.header.revision = self.revision
        return response.SerializeToString()


def test_only_unknown_revisions_are_read_first() -> None:
    store, updates = Store(), Updates(THREE_KEYS)
    for call in updates.begin(seed=0, once=True):
        updates.handle_response(call, store.respond(call))
    assert store.failures == 4, "each of the groups was read"
    updates.begin(seed=1)
    for _ in range(20):
        call = next(updates)
        updates.handle_response(call, store.respond(call))
    assert store.failures == 4
    assert store.revision == 120

    next(updates)  # the loop stops before this call gets a response
    updates.begin(seed=2)
    for _ in range(8):
        call = next(updates)
        updates.handle_response(call, store.respond(call))
    assert store.failures == 5


def test_revisions_of_any_length_are_sent_whether_the_keys_share_one_or_not() -> None:
    store, updates = Store(), Updates(THREE_KEYS)
    store.revisions = {THREE_KEYS.key(number): 5**number for number in range(THREE_KEYS.keys)}
    updates.begin(seed=0)
    for _ in range(60):
        call = next(updates)
        assert int.from_bytes(call.body[1:5]) == len(call.body) - 5
        updates.handle_response(call, store.respond(call))
    assert store.failures == 4
    assert store.revision > 128, "its varint has become longer"


def test_a_lost_write_is_detected() -> None:
    store, updates = Store(), Updates(THREE_KEYS)
    for call in updates.begin(seed=0, once=True):
        updates.handle_response(call, store.respond(call))
    store.revisions = dict.fromkeys(store.revisions, 3)
    call = next(updates.begin(seed=1))
    store.revisions[THREE_KEYS.key(call.number)] = 3
    with pytest.raises(LoadFailed, match="mod revision"):
        updates.handle_response(call, store.respond(call))


def test_more_requests_in_flight_than_keys_are_refused() -> None:
    updates = Updates(THREE_KEYS).begin(seed=0)
    for _ in range(4):
        next(updates)
    with pytest.raises(LoadFailed, match="more requests in flight than keys"):
        next(updates)


def test_a_wrong_success_is_detected_though_it_matches_the_cached_response() -> None:
    store, updates = Store(), Updates(THREE_KEYS).begin(seed=0)
    for _ in range(8):
        call = next(updates)
        updates.handle_response(call, success := store.respond(call))
    lost = next(updates)
    guess = next(call for call in updates.begin(seed=1) if call.number == lost.number)
    with pytest.raises(LoadFailed, match="comparison: True"):
        updates.handle_response(guess, success)


def test_an_incomplete_success_is_detected_after_correct_ones() -> None:
    store, updates = Store(), Updates(THREE_KEYS).begin(seed=0)
    for _ in range(8):
        call = next(updates)
        updates.handle_response(call, store.respond(call))
    call = next(updates)
    response = rpc_pb2.TxnResponse.FromString(store.respond(call))
    del response.responses[-1]
    with pytest.raises(LoadFailed, match="2 responses to 3"):
        updates.handle_response(call, response.SerializeToString())
