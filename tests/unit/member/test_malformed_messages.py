"""A malformed message from a peer closes the link, and does not stop the member."""

import struct

import pytest

from kvstore.base.errors import ProtocolError
from kvstore.member.repair.messages import Chunk, Request, Response
from kvstore.transport.session import Channel
from tests.support.simulated.member_lab import MemberLab

CHANGE = struct.Struct("<cQBBQB")


@pytest.fixture(scope="module")
def lab():
    return MemberLab(3)


@pytest.mark.parametrize(
    ("channel", "message", "problem"),
    [
        (99, b"", "unknown channel 99"),
        (Channel.LEASE, b"", "unknown message on the lease channel"),
        (Channel.LEASE, struct.pack("<cQBqq", b"a", 1, 99, 0, 0), "unknown error 99"),
        (Channel.HASH, b"q", "unknown message on the hash channel"),
        (Channel.SNAPSHOT, b"c", "unknown message on the snapshot channel"),
        (Channel.CLUSTER, b"a", "unknown message on the cluster channel"),
        (Channel.CLUSTER, struct.pack("<cQBQ", b"a", 1, 99, 0), "unknown error 99"),
        (Channel.CLUSTER, b"q", "malformed membership change"),
        (Channel.CLUSTER, CHANGE.pack(b"q", 1, 99, 0, 9, 0), "malformed membership change"),
        (Channel.CLUSTER, CHANGE.pack(b"q", 1, 1, 0, 9, 1) + b"\1\0\xff", "malformed membership"),
        (Channel.CLUSTER, CHANGE.pack(b"q", 1, 1, 0, 9, 1) + b"\2\0u", "wrong length"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_malformed_message_is_refused_and_the_member_goes_on(lab, channel, message, problem):
    leader = lab.leader()
    with pytest.raises(ProtocolError, match=problem):
        leader.node.member.receive(lab.follower().id, channel, message)
    lab.put(leader, b"k", problem.encode())
    assert lab.value(leader, b"k") == problem.encode()


@pytest.mark.parametrize("kind", [Request, Response, Chunk])
@pytest.mark.parametrize("data", [b"", b"{", b"\xff", b"[]"])
def test_a_malformed_repair_message_is_refused(kind, data):
    with pytest.raises(ProtocolError, match="repair message"):
        kind.decode(data)


@pytest.mark.parametrize(
    "data", [b"[" * 200_000, b'{"version": 1, "verdict": "unheard of"}'], ids=["nested", "verdict"]
)
def test_a_repair_response_that_cannot_be_parsed_is_refused(data):
    with pytest.raises(ProtocolError, match="malformed repair message"):
        Response.decode(data)


def test_a_request_for_the_hash_of_a_future_revision_is_no_error(lab):
    leader = lab.leader()
    request = struct.pack("<cQq", b"q", 1, 1 << 40)
    leader.node.member.receive(lab.follower().id, Channel.HASH, request)
    lab.elapse(0.1)
    assert leader.node.member.failure is None
