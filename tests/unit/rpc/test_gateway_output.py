"""JSON encoded in slices equals JSON encoded in one call."""

from collections.abc import Callable

import pytest
from google.protobuf.message import Message

from kvstore.base.errors import RpcError
from kvstore.rpc.gateway.message_text import json_of
from kvstore.rpc.gateway.protojson import dict_of, json_text
from kvstore.rpc.gateway.responses import SLICE_BYTES, JsonWriter
from kvstore.rpc.gateway.routes import ROUTES
from kvstore.wire.pb import kv_pb2, rpc_pb2
from kvstore.wire.pb.pool import is_repeated
from tests.unit.rpc.manual_scheduler import ManualScheduler

HEADER = rpc_pb2.ResponseHeader(revision=7, member_id=2**64 - 1)


class Client:
    """A fake response body."""

    def __init__(self) -> None:
        self.unsent_bytes = 0
        self.pieces: list[bytes] = []
        self.has_ended = False

    def write(self, data: bytes) -> None:
        self.pieces.append(data)

    def end(self) -> None:
        self.has_ended = True


def fail(error: RpcError) -> None:
    raise error


def writer_of(
    drained: Callable[[], None] = lambda: None,
) -> tuple[JsonWriter, Client, ManualScheduler]:
    client, scheduler = Client(), ManualScheduler()
    return JsonWriter(client, scheduler, drained, fail), client, scheduler


def listing(*value_sizes: int) -> rpc_pb2.RangeResponse:
    kvs = [
        kv_pb2.KeyValue(key=b"%d" % number, value=b"\xfb" * size, lease=-1)
        for number, size in enumerate(value_sizes)
    ]
    return rpc_pb2.RangeResponse(header=HEADER, kvs=kvs, more=True, count=len(kvs))


def transaction(*responses: rpc_pb2.ResponseOp) -> rpc_pb2.TxnResponse:
    return rpc_pb2.TxnResponse(header=HEADER, succeeded=True, responses=responses)


MIXED = rpc_pb2.ResponseOp(response_range=listing(*[1] * 600, 200_001, 20_000, 0))
EMPTY = rpc_pb2.ResponseOp(response_put=rpc_pb2.PutResponse())
MESSAGES = {
    "empty": rpc_pb2.PutResponse(),
    "values around a slice": listing(*range(SLICE_BYTES - 45, SLICE_BYTES + 20)),
    "nested": transaction(EMPTY, MIXED, rpc_pb2.ResponseOp(response_txn=transaction(MIXED, EMPTY))),
    "bytes in a list": rpc_pb2.LeaseTimeToLiveResponse(TTL=-1, keys=[b"a", b"b" * 9000, b"", b"c"]),
    "long strings": rpc_pb2.AuthUserListResponse(users=["a", 'é"\n' * 5000, "b"]),
    "events": rpc_pb2.WatchResponse(
        watch_id=3, events=[kv_pb2.Event(type="DELETE", kv=kv) for kv in listing(9000, 1).kvs]
    ),
}


@pytest.mark.parametrize("piece_bytes", [997, 1 << 30])
@pytest.mark.parametrize("message", MESSAGES.values(), ids=MESSAGES)
def test_the_json_is_the_same_however_the_input_is_split(
    message: Message, piece_bytes: int
) -> None:
    writer, client, scheduler = writer_of()
    raw = message.SerializeToString()
    writer.message(type(message), len(raw))
    for start in range(0, len(raw), piece_bytes):
        writer.write(raw[start : start + piece_bytes])
        scheduler.iterate()
    writer.end()
    scheduler.settle()
    assert (b"".join(client.pieces).decode(), client.has_ended) == (json_of(message), True)
    assert json_of(message) == json_text(dict_of(message))


def fill(message, depth=0):
    """Set every field; of a oneof, the one that `depth` selects."""
    for field in message.DESCRIPTOR.fields:
        choice = field.containing_oneof
        if choice is not None and field is not choice.fields[depth % len(choice.fields)]:
            continue
        if field.message_type is not None:
            part = getattr(message, field.name)
            if depth < 6:
                fill(part.add() if is_repeated(field) else part, depth + 1)
            continue
        values = {
            field.TYPE_BYTES: [b"\xfb\xff", b""],
            field.TYPE_STRING: ['é"\n', ""],
            field.TYPE_BOOL: [True, False],
            field.TYPE_INT64: [-(2**63), 0],
            field.TYPE_ENUM: [(1, 99)[depth % 2], 0],
        }.get(field.type, [1, 0])
        if is_repeated(field):
            getattr(message, field.name).extend(values)
        else:
            setattr(message, field.name, values[0])


def test_every_field_of_every_response_is_encoded_as_the_protobuf_library_does():
    for route in ROUTES.values():
        for depth in range(4):
            message = route.reply()
            fill(message, depth)
            assert json_of(message) == json_text(dict_of(message))


def test_a_client_that_does_not_read_pauses_the_encoder_and_its_producer() -> None:
    drained: list[int] = []
    writer, client, scheduler = writer_of(lambda: drained.append(writer.unsent_bytes))
    raw = listing(3 << 20).SerializeToString()
    client.unsent_bytes = 2 << 20
    writer.message(rpc_pb2.RangeResponse, len(raw))
    writer.write(raw)
    scheduler.settle()
    assert (client.pieces, writer.unsent_bytes, drained) == ([], len(raw) + (2 << 20), [])

    client.unsent_bytes = 0
    writer.proceed()
    scheduler.settle()
    assert len(drained) == 1
    assert drained[0] <= 1 << 20
    assert max(map(len, client.pieces)) < 600_000
