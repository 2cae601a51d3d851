"""A member that is not ready sends plain gRPC clients away, and never runs what it declined."""

import hpack
import pytest
from google.protobuf.message import Message

from kvstore.rpc.call import UnaryMethod
from kvstore.simulation.machine import Machine
from kvstore.wire.grpc.calls import StreamRoute, UnaryRoute
from kvstore.wire.grpc.dispatch import Routes
from kvstore.wire.grpc.metadata import OWN_USER_AGENT
from kvstore.wire.http2.errors import ErrorCode
from kvstore.wire.http2.frames import (
    DATA,
    END_HEADERS,
    END_STREAM,
    GOAWAY,
    HEADERS,
    PREFACE,
    frame,
    rst_stream_frame,
    settings_frame,
)
from kvstore.wire.pb import rpc_pb2
from tests.support.rpc.http2_pair import EchoService, grpc_headers, message, server_connection
from tests.support.simulated.member_lab import MemberLab
from tests.unit.member.test_recovery import added_member
from tests.unit.rpc.test_readiness import PUT, STALE_READ, restarted_without_peers

PAST_THE_TIMEOUT_S = 5.1
KV_PUT, KV_RANGE = "/etcdserverpb.KV/Put", "/etcdserverpb.KV/Range"


class MemberService(EchoService):
    def __init__(self, machine: Machine) -> None:
        super().__init__()
        self._methods = machine.methods

    def routes(self) -> Routes:
        return Routes(
            {
                path: UnaryRoute(*method)
                if isinstance(method, UnaryMethod)
                else StreamRoute(*method)
                for path, method in self._methods.items()
            }
        )


class PlainClient:
    """One HTTP/2 connection to a simulated member."""

    def __init__(self, machine: Machine, *, user_agent: str = "grpc-python") -> None:
        self._user_agent = [("user-agent", user_agent)] if user_agent else []
        self.connection = server_connection(MemberService(machine))
        self.connection.receive(PREFACE + settings_frame({}), 0.0)
        self._encoder = hpack.Encoder()
        self._stream = -1
        self._received = b""

    def send(self, path: str, request: Message, *headers: tuple[str, str]) -> None:
        self._stream += 2
        block = self._encoder.encode(grpc_headers(path, *self._user_agent, *headers))
        body = frame(DATA, END_STREAM, self._stream, message(request.SerializeToString()))
        self.connection.receive(frame(HEADERS, END_HEADERS, self._stream, block) + body, 0.0)

    def outcome(self) -> tuple[set[int], int | None]:
        """Return the streams that got a message, and the last ID of the last GOAWAY."""
        self._received += self.connection.sender.take()
        served, last, rest = set(), None, self._received
        while rest:
            end = 9 + int.from_bytes(rest[:3])
            if rest[3] == DATA:
                served.add(int.from_bytes(rest[5:9]))
            elif rest[3] == GOAWAY:
                last = int.from_bytes(rest[9:13])
            rest = rest[end:]
        return served, last


def cut_off_for_long() -> tuple[MemberLab, Machine, PlainClient]:
    lab, alone = restarted_without_peers()
    lab.elapse(PAST_THE_TIMEOUT_S)
    return lab, alone, PlainClient(alone)


def test_declined_writes_are_never_applied() -> None:
    lab, alone, client = cut_off_for_long()
    client.send(KV_RANGE, STALE_READ)
    client.send(KV_PUT, PUT)
    client.send(KV_PUT, PUT)
    lab.elapse(0.01)
    client.send(KV_PUT, PUT)  # crosses the GOAWAY
    lab.heal()
    lab.elapse(2.0)

    assert client.outcome() == ({1}, 1)
    assert lab.value(alone, b"k") == b"old"


def test_a_write_below_a_served_call_is_not_declared_unprocessed() -> None:
    lab, _, client = cut_off_for_long()
    client.send(KV_PUT, PUT)
    client.send(KV_RANGE, STALE_READ)
    lab.elapse(0.5)
    lab.heal()
    lab.elapse(2.0)

    assert client.outcome() == ({1, 3}, 3)


@pytest.mark.parametrize(
    "path",
    [
        "/etcdserverpb.Watch/Watch",
        "/etcdserverpb.Lease/LeaseKeepAlive",
        "/v3electionpb.Election/Observe",
    ],
)
def test_streams_that_need_a_leader_are_declined(path: str) -> None:
    lab, _, client = cut_off_for_long()
    client.send(path, rpc_pb2.WatchRequest())
    lab.elapse(0.01)

    assert client.outcome() == (set(), 0)


def test_status_and_backups_are_served() -> None:
    lab, _, client = cut_off_for_long()
    client.send("/etcdserverpb.Maintenance/Status", rpc_pb2.StatusRequest())
    client.send("/etcdserverpb.Maintenance/Snapshot", rpc_pb2.SnapshotRequest())
    lab.elapse(0.1)

    assert client.outcome() == ({1, 3}, None)


def test_a_call_soon_after_the_start_waits_for_the_cluster() -> None:
    lab, alone = restarted_without_peers()
    client = PlainClient(alone)
    client.send(KV_PUT, PUT)
    lab.elapse(2.0)
    lab.heal()
    lab.elapse(1.0)

    assert client.outcome() == ({1}, None)


@pytest.mark.parametrize(
    ("timeouts", "outcome"),
    [
        pytest.param(("6S", "5500m"), ({1}, None), id="a retry"),
        pytest.param(("", ""), ({1}, None), id="a retry without a deadline"),
        pytest.param(("6S", "6S"), (set(), 0), id="the next call"),
    ],
)
def test_a_call_is_declined_only_once(
    timeouts: tuple[str, str], outcome: tuple[set[int], int | None]
) -> None:
    lab, alone, first = cut_off_for_long()
    second = PlainClient(alone)
    for client, timeout in zip((first, second), timeouts, strict=True):
        client.send(KV_PUT, PUT, *([("grpc-timeout", timeout)] if timeout else []))
        lab.elapse(0.5)
    lab.heal()
    lab.elapse(1.0)

    assert (first.outcome(), second.outcome()) == ((set(), 0), outcome)


def test_canceled_calls_do_not_pile_up_on_a_connection() -> None:
    lab, _, client = cut_off_for_long()
    client.send(KV_PUT, PUT)
    client.connection.receive(rst_stream_frame(1, ErrorCode.CANCEL), 0.0)
    lab.elapse(0.01)

    assert client.outcome() == (set(), 0)


@pytest.mark.parametrize("user_agent", ["", f"grpc-python {OWN_USER_AGENT}"])
def test_our_own_client_with_one_endpoint_waits_for_the_cluster(user_agent: str) -> None:
    lab, alone, _ = cut_off_for_long()
    client = PlainClient(alone, user_agent=user_agent)
    client.send(KV_PUT, PUT)
    lab.elapse(0.5)
    lab.heal()
    lab.elapse(1.0)

    assert client.outcome() == ({1}, None)


def test_a_recovering_member_declines_a_stale_read_in_time_for_a_retry() -> None:
    lab, newcomer = added_member()
    client = PlainClient(newcomer)
    client.send(KV_RANGE, STALE_READ, ("grpc-timeout", "1S"))
    lab.elapse(0.51)

    assert client.outcome() == (set(), 0)


def test_the_connection_outlasts_its_goaway_by_a_second() -> None:
    lab, _, client = cut_off_for_long()
    client.send(KV_PUT, PUT)
    lab.elapse(0.01)
    assert not client.connection.is_finished

    client.connection.tick(1.0)
    assert client.connection.is_finished
