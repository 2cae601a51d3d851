"""The accounts of clients: what they add up to, their bounds, and what they say of keys."""

from random import Random
from types import SimpleNamespace

import pytest

from kvstore.base.limits import Limits
from kvstore.member.metrics import MemberMetrics
from kvstore.rpc.load import ledger as ledgers
from kvstore.rpc.load import prefixes
from kvstore.rpc.load.ledger import Ledger
from kvstore.rpc.load.report import CLIENTS_MAX, CONNECTIONS_MAX, Report
from kvstore.rpc.load.request_keys import keys_of
from kvstore.rpc.step_queue import StepQueue
from kvstore.wire.meters import ACTIVE_MAX, Meter, Meters, start_of
from kvstore.wire.origin import NO_CONNECTION, Client, Origin
from kvstore.wire.pb import rpc_pb2
from tests.support.simulated.manual_clock import ManualClock

RANGE, PUT, TXN = (f"/etcdserverpb.KV/{name}" for name in ("Range", "Put", "Txn"))
ANN = Client("ann", "192.0.2.1")


def book(ledger, client, address, *, requests=1, loop_s=1e-4, call=(RANGE, b"/k")):  # noqa: PLR0913
    method, key = call
    costs = ledger.costs_of(client, address)
    costs.requests += requests
    costs.loop_s += loop_s
    costs.methods[method] = costs.methods.get(method, 0.0) + loop_s
    prefixes.add_weight(costs.prefixes, key, loop_s)


def response_of(ledger, now):
    report = Report()
    for client, address, load in ledger.loads(now):
        report.add(client, address, load)
    report.others, report.forgotten = ledger.others(now), ledger.forgotten
    return report.response()


def costliest_of(keys):
    weights = {}
    for key in keys:
        prefixes.add_weight(weights, prefixes.shortened(key), 1.0)
        assert len(weights) <= prefixes.WEIGHTS_MAX
    assert sum(weights.values()) == len(keys)
    return prefixes.costliest(weights)


def test_rates_follow_the_last_seconds_and_totals_stay():
    ledger = Ledger(0.0)
    for now in range(1, 61):
        book(ledger, ANN, "a:1", requests=1000 if now <= 30 else 10)
        ledger.advance(now)
    (busy,) = response_of(ledger, 60.0).clients
    for now in range(61, 72):
        ledger.advance(now)
    (idle,) = response_of(ledger, 71.0).clients

    assert busy.load.requests_per_second == pytest.approx(10)
    assert (idle.load.requests_per_second, idle.load.total_requests) == (0, 30_300)
    assert (idle.load.method, idle.load.prefix) == ("Range", b"/k")


@pytest.mark.slow
def test_heavy_clients_survive_100_000_others_and_nothing_is_lost():
    ledger, paused = Ledger(0.0), Client("paused", "192.0.2.2")
    book(ledger, paused, "p:1", requests=500, loop_s=5.0)
    for number in range(100_000):
        book(ledger, Client("", f"host{number}"), "h:1")
        if number % 50 == 0:  # never twice on one connection
            book(ledger, ANN, f"a:{number}")
        ledger.advance(number / 2000)
        assert len(ledger) <= ledgers.ACCOUNTS_MAX

    top = response_of(ledger, 50.0)

    assert (top.clients[0].user, top.clients[0].load.total_requests) == ("ann", 2000)
    assert len(top.clients) == CLIENTS_MAX
    assert paused in {client for client, _, _ in ledger.loads(50.0)}
    assert len(top.clients) + top.omitted_clients + top.forgotten_clients == 100_002
    listed = sum(client.load.total_requests for client in top.clients)
    assert listed + top.others.total_requests == 102_500


def test_the_reports_of_members_add_up_by_client():
    merged = Report()
    for member, method in enumerate((RANGE, PUT)):
        ledger = Ledger(0.0)
        for port in range(12):
            loop_s = (member + 1) * (port + 1) / 1000
            key = b"/shop/%d" % member
            book(ledger, ANN, f"a:{member}-{port}", loop_s=loop_s, call=(method, key))
        merged.add_response(response_of(ledger, 2.0))

    (ann,) = merged.response().clients

    assert (ann.load.total_requests, ann.load.requests_per_second) == (24, pytest.approx(12))
    assert (ann.load.method, ann.load.method_share) == ("Put", pytest.approx(2 / 3))
    assert (len(ann.connections), ann.connections[0].address) == (CONNECTIONS_MAX, "a:1-11")
    assert ann.other_connections.total_requests == 24 - CONNECTIONS_MAX


def test_a_hot_key_keeps_its_name_among_cold_ones():
    keys = [b"/app/hot" if number % 4 else b"/app/%d" % number for number in range(2000)]
    assert costliest_of(keys) == (b"/app/hot", 1500)


def test_cold_keys_add_up_to_their_folder():
    keys = [b"/registry/pods/ns%d/pod%d" % (number % 300, number) for number in range(3000)]
    keys += [b"/registry/leases/a", b"/other"] * 200
    Random(1).shuffle(keys)

    prefix, weight = costliest_of(keys)

    assert prefix == b"/registry/pods/"
    assert 2700 <= weight <= 3000


def test_neither_of_two_equal_folders_is_blamed():
    assert costliest_of([b"/a/x/1", b"/a/y/1"] * 10) == (b"/a/", 20)


@pytest.mark.parametrize("form", [b"%d", b"%d/x", b"/" * 500 + b"%d", b"%d" + b"\xff/" * 500])
def test_keys_of_any_form_take_bounded_memory(form):
    prefix, _ = costliest_of([form % number for number in range(500)])
    assert len(prefix) <= prefixes.KEY_BYTES_MAX


def test_the_keys_of_a_request_are_found_in_its_start():
    txn = rpc_pb2.TxnRequest(compare=[rpc_pb2.Compare(key=b"guard", value=b"secret")])
    assert keys_of(TXN, txn.SerializeToString()) == (b"guard", b"")
    txn.success.add().request_put.CopyFrom(rpc_pb2.PutRequest(key=b"k", value=b"secret" * 9999))
    assert keys_of(TXN, start_of(txn.SerializeToString())) == (b"k", b"")
    listing = rpc_pb2.RangeRequest(key=b"a/", range_end=b"a0", limit=-1).SerializeToString()
    assert keys_of(RANGE, listing) == (b"a/", b"a0")


def test_no_value_or_password_passes_for_a_key():
    put = rpc_pb2.PutRequest(key=b"k", value=b"secret").SerializeToString()
    login = rpc_pb2.AuthenticateRequest(name="ann", password="secret").SerializeToString()

    assert keys_of(PUT, put) == (b"k", b"")
    assert keys_of(PUT, rpc_pb2.PutRequest(value=b"secret").SerializeToString()) == (b"", b"")
    assert keys_of("/etcdserverpb.Auth/Authenticate", login) == (b"", b"")


def test_malformed_requests_have_only_keys_that_are_part_of_them():
    rng = Random(2)
    for _ in range(2000):
        message = bytes(rng.choices(b"\x00\x01\x03\x08\x0a\x0d\x12\x1a\xff", k=rng.randrange(24)))
        assert all(key in message for key in keys_of(rng.choice((RANGE, TXN)), message))


def test_a_handler_is_not_charged_for_shared_work_or_for_other_clients():
    times = {"now": 0.0, "shared": 0.0}
    meters = Meters(lambda: times["now"], lambda: times["shared"])
    own, other = (Meter(meters, RANGE, NO_CONNECTION, {}) for _ in range(2))

    meters.begin(0.0)
    times.update(now=10.0, shared=7.0)
    other.charge(2.0, b"")
    own.handled(1, 5, b"request")
    times.update(now=10.5)
    own.handled(1, 5, b"request")

    assert (own.loop_s, own.requests, own.received_bytes) == (1.5, 2, 10)


def test_meters_are_collected_early_if_there_are_many():
    collected = []
    meters = Meters(book=lambda active: collected.append([meter.requests for meter in active]))
    for _ in range(ACTIVE_MAX + 1):
        Meter(meters, RANGE, NO_CONNECTION, {}).handled(1, 0, b"")
    meters.collect()

    assert collected == [[1] * ACTIVE_MAX, [1]]


def test_an_ipv6_address_has_brackets():
    assert Origin("::1", 7).address == "[::1]:7"


def test_a_step_is_charged_without_the_apply_that_it_triggers():
    clock, metrics, charged = ManualClock(0.0), MemberMetrics(), []
    config = SimpleNamespace(limits=Limits())
    member = SimpleNamespace(
        keyspace=None, scheduler=None, clock=clock, config=config, metrics=metrics
    )

    def step():
        clock.now += 5.0
        metrics.apply_s += 3.0

    StepQueue(member).paid_by(SimpleNamespace(charge=charged.append), step)()

    assert charged == [2.0]
