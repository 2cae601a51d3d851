"""Calls through the JSON gateway count in the same metrics as gRPC calls."""

import base64
import json
from types import SimpleNamespace

import pytest

from kvstore.base.errors import Code
from kvstore.rpc.call import Method, StreamCall, StreamMethod, UnaryCall, UnaryMethod
from kvstore.rpc.gateway.handler import Gateway
from kvstore.rpc.gateway.message_text import json_of
from kvstore.rpc.gateway.requests import BodyLimits
from kvstore.wire.grpc.tallies import Tallies, Tally
from kvstore.wire.http import Body, BodyEvents, HttpRequest, HttpResponse
from kvstore.wire.meters import Meters
from kvstore.wire.pb import kv_pb2, rpc_pb2
from tests.unit.rpc.manual_scheduler import ManualScheduler

RANGE = "/etcdserverpb.KV/Range"
PUT, WATCH = "/etcdserverpb.KV/Put", "/etcdserverpb.Watch/Watch"


class FakeRespond:
    """The response that a client received, and whether the client is still connected."""

    def __init__(self) -> None:
        self.is_open = True
        self.status = 0
        self.lines: list[bytes] = []
        self.events: BodyEvents | None = None
        self.unsent_bytes = 0

    def __call__(self, response: HttpResponse) -> None:
        self.status = response.status
        self.lines.append(response.body)

    def begin(self, head: HttpResponse, events: BodyEvents) -> Body:
        self.status, self.events = head.status, events
        return self

    def write(self, data: bytes) -> None:
        self.lines.append(data)

    def end(self) -> None:
        self.is_open = False


class World:
    """A gateway with one unary and one streaming method, and a fake clock."""

    def __init__(self) -> None:
        self.now = 0.0
        self.scheduler = ManualScheduler()
        self.slow: list[tuple[str, float, str]] = []
        self.calls: list[UnaryCall] = []
        self.streams: list[StreamCall] = []
        self.tallies = Tallies(clock=lambda: self.now)
        meters = Meters(lambda: self.now)
        meters.slow_s = 0.3
        meters.report = lambda meter, _request, _sent_bytes, seconds: self.slow.append(
            (meter.path, seconds, meter.origin.address)
        )
        methods: dict[str, Method] = {
            PUT: UnaryMethod(lambda call, _: self.calls.append(call)),
            RANGE: UnaryMethod(lambda call, _: self.calls.append(call)),
            WATCH: StreamMethod(self.open),
        }
        access = SimpleNamespace(is_on=False)
        self.gateway = Gateway(
            methods,
            access,  # type: ignore[arg-type]
            self.tallies,
            self.scheduler,
            trusts_certificates=False,
            limits=BodyLimits(100),
            meters=meters,
        )

    def open(self, call: StreamCall) -> SimpleNamespace:
        self.streams.append(call)
        return SimpleNamespace(
            message_received=lambda _: None, half_closed=lambda: None, closed=lambda: None
        )

    def post(self, path: str, body: str) -> FakeRespond:
        result = FakeRespond()
        request = HttpRequest(method="POST", path=path, query="", headers={}, body=body.encode())
        self.gateway(request, result)
        return result

    def tally(self, path: str) -> Tally:
        (found,) = (tally for method, _, tally in self.tallies.items() if method == path)
        return found


@pytest.fixture
def world() -> World:
    return World()


def test_a_put_is_counted_with_its_latency_and_reported_if_slow(world: World) -> None:
    result = world.post("/v3/kv/put", json.dumps({"key": base64.b64encode(b"a").decode()}))
    world.now = 0.5
    world.calls[0].reply(rpc_pb2.PutResponse().SerializeToString())

    tally = world.tally(PUT)
    assert (result.status, result.lines) == (200, [b"{}"])
    assert (tally.started, tally.sent, sum(tally.seconds.counts)) == (1, 1, 1)
    assert world.slow == [(PUT, 0.5, "local")]


def test_rejected_and_canceled_calls_are_counted_by_status(world: World) -> None:
    world.post("/v3/kv/put", "{}")
    world.calls[0].fail(Code.RESOURCE_EXHAUSTED, "full")
    world.post("/v3/kv/put", "{}").is_open = False
    world.calls[1].reply(b"")

    assert list(world.tally(PUT).by_code()) == [
        (Code.CANCELLED, 1),
        (Code.RESOURCE_EXHAUSTED, 1),
    ]


def test_an_unparsable_request_is_not_counted(world: World) -> None:
    assert world.post("/v3/kv/put", '{"key":"app.name"}').status == 400
    assert list(world.tallies.items()) == []


def test_a_stream_is_counted_with_its_messages(world: World) -> None:
    result = world.post("/v3/watch", '{"create_request":{}} {"progress_request":{}}')
    world.streams[0].send(rpc_pb2.WatchResponse(watch_id=1).SerializeToString())
    assert result.events is not None
    result.events.closed()
    result.events.closed()

    tally = world.tally(WATCH)
    assert (tally.started, tally.received, tally.sent) == (1, 2, 1)
    assert list(tally.by_code()) == [(Code.CANCELLED, 1)]


def test_the_size_limit_applies_to_the_protobuf_encoding(world: World) -> None:
    def put(value_bytes: int) -> FakeRespond:
        value = base64.b64encode(b"v" * value_bytes).decode()
        return world.post("/v3/kv/put", json.dumps({"value": value}))

    put(98)
    assert len(world.calls) == 1
    refused = put(99)
    assert (refused.status, json.loads(refused.lines[0])) == (
        429,
        {"code": 8, "message": "grpc: received message larger than max (101 vs. 100)"},
    )


KVS = [kv_pb2.KeyValue(key=b"%d" % number, version=1) for number in range(5000)]


@pytest.mark.parametrize("is_streamed", [False, True])
def test_a_long_list_is_encoded_in_slices(world: World, is_streamed: bool) -> None:
    result, response = world.post("/v3/kv/range", "{}"), rpc_pb2.RangeResponse(kvs=KVS)
    raw = response.SerializeToString()
    if is_streamed:
        body = world.calls[0].begin(len(raw), Source())
        body.write(raw)
        body.end()
    else:
        world.calls[0].reply(raw)
    while world.scheduler.iterate():
        assert result.lines[-1].count(b'"key"') < 1500

    assert (result.status, result.is_open) == (200, False)
    assert b"".join(result.lines).decode() == json_of(response)
    assert len(result.lines) >= 4


class Source:
    """The producer of a long response."""

    is_closed = False

    def drained(self) -> None:
        pass

    def closed(self) -> None:
        self.is_closed = True


@pytest.mark.parametrize("leaves_early", [False, True])
def test_the_producer_is_notified_when_the_client_disconnects(
    world: World, leaves_early: bool
) -> None:
    result, source = world.post("/v3/kv/range", "{}"), Source()
    result.is_open = not leaves_early
    world.calls[0].begin(1_000_000, source)
    if result.events is not None:
        result.events.closed()
    world.scheduler.settle()
    assert source.is_closed


def test_a_list_that_fails_halfway_is_invalid_json(world: World) -> None:
    result, raw = world.post("/v3/kv/range", "{}"), rpc_pb2.RangeResponse(kvs=KVS)
    world.calls[0].begin(2 * raw.ByteSize(), Source()).write(raw.SerializeToString())
    world.scheduler.settle()
    world.calls[0].fail(Code.INTERNAL, "broken")

    assert (result.is_open, result.lines[-1]) == (False, b'\n{"code":13,"message":"broken"}\n')
    with pytest.raises(json.JSONDecodeError):
        json.loads(b"".join(result.lines))


def test_many_requests_in_a_body_are_delivered_in_slices_and_can_be_paused(world: World) -> None:
    world.post("/v3/watch", "{}" * 1000)
    world.streams[0].pause_reading()
    world.scheduler.settle()
    assert world.tally(WATCH).received == 256

    world.streams[0].resume_reading()
    world.scheduler.settle()
    assert world.tally(WATCH).received == 1000


def test_long_bodies_are_parsed_in_slices_and_short_ones_overtake_them(world: World) -> None:
    long = json.dumps({"create_request": {"filters": [0] * 10_000 + [[]]}})
    abandoned, refused = world.post("/v3/watch", long), world.post("/v3/watch", long)
    abandoned.is_open = False
    world.post("/v3/kv/put", "{}")
    assert len(world.calls) == 1

    iterations = 0
    while world.scheduler.iterate():
        iterations += 1
    assert (abandoned.status, refused.status) == (0, 400)
    assert 5 < iterations < 10


def test_a_body_that_is_not_utf_8_is_a_bad_request(world):
    request = HttpRequest(method="POST", path="/v3/kv/put", query="", headers={}, body=b"\xff")
    world.gateway(request, response := FakeRespond())
    assert response.status == 400
    assert b"invalid UTF-8" in response.lines[0]


@pytest.mark.parametrize(("is_auth_on", "status"), [(True, 400), (False, 0)])
def test_the_name_in_a_certificate_is_not_taken_for_a_user(is_auth_on, status):
    calls, respond = [], FakeRespond()
    gateway = Gateway(
        {PUT: UnaryMethod(lambda call, _: calls.append(call))},
        SimpleNamespace(is_on=is_auth_on),
        Tallies(),
        ManualScheduler(),
        trusts_certificates=True,
        limits=BodyLimits(100),
    )
    request = HttpRequest(
        method="POST", path="/v3/kv/put", query="", headers={}, body=b"{}", client_name="root"
    )
    gateway(request, respond)
    assert (respond.status, len(calls)) == (status, 0 if is_auth_on else 1)
    assert (b"CommonName" in b"".join(respond.lines)) == is_auth_on
