"""A response that the client stops reading releases its view, which pins old pages."""

import pytest
from google.protobuf.message import Message

from kvstore.base.errors import Code
from kvstore.base.limits import Limits
from kvstore.rpc.slow_clients import ClientStalled
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import Status, StreamRequest
from tests.support.simulated.member_lab import MemberLab

TIMEOUT_S = 1.0


class SlowReader:
    def __init__(self) -> None:
        self.count = 0
        self.status: Status | None = None

    def received(self, message: bytes, sent_state: int) -> None:
        self.count += 1

    def ended(self, status: Status) -> None:
        self.status = status


@pytest.mark.parametrize(
    ("path", "request_"),
    [
        ("/etcdserverpb.KV/RangeStream", rpc_pb2.RangeRequest(key=b"k", range_end=b"l")),
        ("/etcdserverpb.Maintenance/Snapshot", rpc_pb2.SnapshotRequest()),
    ],
    ids=["range stream", "backup"],
)
@pytest.mark.slow
@pytest.mark.parametrize("message_s", [TIMEOUT_S / 2, 3 * TIMEOUT_S], ids=["slow", "stopped"])
def test_a_slow_reader_gets_everything_and_a_stalled_one_times_out(
    path: str, request_: Message, message_s: float
) -> None:
    lab = MemberLab(
        1, limits=Limits(unread_response_timeout_s=TIMEOUT_S, request_bytes_max=200_000)
    )
    for number in range(40):
        lab.put(lab.leader(), b"k%02d" % number, b"v" * 100_000)
    keyspace = lab.leader().node.member.keyspace
    reader = SlowReader()
    call = StreamRequest(lab._wire, lab.leader(), path, reader, message_s=message_s)
    call.request(request_.SerializeToString())

    lab.elapse(2 * TIMEOUT_S)

    has_stopped = message_s > TIMEOUT_S
    assert keyspace.readers == (0 if has_stopped else 1)
    call._message_s = 0.0001
    lab.elapse(4 * TIMEOUT_S)
    assert reader.status is not None
    assert reader.status.code == (Code.DEADLINE_EXCEEDED if has_stopped else Code.OK)
    assert reader.status.text == (ClientStalled.message if has_stopped else "")
    assert keyspace.readers == 0
