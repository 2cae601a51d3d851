"""Every member of a standby rejects clients' writes until the takeover, and none afterwards."""

from google.protobuf.message import Message

from kvstore.base.errors import Code, MigrationReplaced, NotStandby, RpcError, Standby
from kvstore.base.ids import MemberId
from kvstore.lease.lease_keys import store_lease
from kvstore.lease.standby import MARKER, MARKER_TTL_S, NO_SESSION, SESSION, SESSION_HEADER
from kvstore.rpc.call import StreamMethod, UnaryMethod
from kvstore.simulation.machine import Machine
from kvstore.wire.pb import rpc_pb2
from tests.support.rpc.fake_calls import FakeStreamCall, FakeUnaryCall
from tests.support.simulated.member_lab import MemberLab

OK = (0, "")
PUT = rpc_pb2.PutRequest(key=b"k", value=b"v")


def refused(error: type[RpcError]) -> object:
    return error.code, error.message


def begin(machine: Machine, path: str, request: Message, session: str = "") -> FakeUnaryCall:
    call = FakeUnaryCall({SESSION_HEADER: session} if session else {})
    method = machine.methods[f"/etcdserverpb.{path}"]
    assert isinstance(method, UnaryMethod)
    method.handle(call, request.SerializeToString())
    return call


def status(lab: MemberLab, machine: Machine, path: str, request: Message, session: str) -> object:
    call = begin(machine, path, request, session)
    lab.elapse(0.1)
    return call.status


def standby() -> MemberLab:
    """Return a cluster whose members have the marker, which only a restore can store."""
    lab = MemberLab()
    lab.publish()
    for machine in lab.machines:
        mark(machine)
    return lab


def mark(machine: Machine) -> None:
    member = machine.node.member
    member.keyspace.view()  # applies what is deferred
    member.keyspace.changed()
    txn = member.machine.backend.begin_write()
    store_lease(txn, MARKER, MARKER_TTL_S)
    member.machine.lessor = type(member.machine.lessor).load(txn)
    txn.commit()
    if member.is_leader:
        member.machine.lessor.promote(member.clock.monotonic(), member.config.election_timeout_s)


def take_over(lab: MemberLab) -> None:
    revoke = rpc_pb2.LeaseRevokeRequest(ID=MARKER)
    assert status(lab, lab.leader(), "Lease/LeaseRevoke", revoke, NO_SESSION) == OK


def test_only_the_current_session_writes_and_only_until_the_takeover() -> None:
    lab = standby()
    member, grant = lab.follower(), rpc_pb2.LeaseGrantRequest(ID=SESSION, TTL=77)
    assert status(lab, member, "Lease/LeaseGrant", grant, NO_SESSION) == OK

    assert status(lab, member, "KV/Put", PUT, "") == refused(Standby)
    assert status(lab, member, "KV/Put", PUT, "76") == refused(MigrationReplaced)
    assert status(lab, member, "KV/Put", PUT, "77") == OK
    take_over(lab)
    assert status(lab, member, "KV/Put", PUT, "77") == refused(NotStandby)
    assert status(lab, member, "KV/Put", PUT, "") == OK


def test_a_member_that_has_missed_the_takeover_accepts_a_write() -> None:
    lab = standby()
    lagging = lab.follower()
    lab.isolate(lagging)
    take_over(lab)

    call = begin(lagging, "KV/Put", PUT)
    lab.heal()
    lab.elapse(2.0)

    assert call.status == OK


def test_a_new_member_forwards_no_write_before_it_knows_of_the_standby() -> None:
    lab = standby()
    add = rpc_pb2.MemberAddRequest(peerURLs=["http://new:2380"])
    added = lab.call(lab.leader(), "Cluster/MemberAdd", add, rpc_pb2.MemberAddResponse)
    assert isinstance(added, rpc_pb2.MemberAddResponse)
    new = lab.join(MemberId(added.member.ID))

    call = begin(new, "KV/Put", PUT)
    mark(new)  # as its snapshot would
    lab.elapse(2.0)

    assert call.status == refused(Standby)
    assert lab.value(lab.leader(), PUT.key) is None


def renew(lab: MemberLab, machine: Machine) -> FakeStreamCall:
    call, method = FakeStreamCall(), machine.methods["/etcdserverpb.Lease/LeaseKeepAlive"]
    assert isinstance(method, StreamMethod)
    method.open(call).message_received(rpc_pb2.LeaseKeepAliveRequest(ID=7).SerializeToString())
    lab.elapse(0.1)
    return call


def test_a_lease_is_renewed_only_after_the_takeover() -> None:
    lab = standby()
    member, grant = lab.follower(), rpc_pb2.LeaseGrantRequest(ID=7, TTL=60)
    assert status(lab, member, "Lease/LeaseGrant", grant, NO_SESSION) == OK
    early = renew(lab, member)
    assert (early.status, early.messages) == (refused(Standby), [])

    lab.isolate(member)
    take_over(lab)
    lagging = renew(lab, member)
    lab.heal()
    lab.elapse(2.0)

    assert lagging.status is not None
    assert lagging.status[0] == Code.UNAVAILABLE
    (response,) = renew(lab, member).messages
    assert rpc_pb2.LeaseKeepAliveResponse.FromString(response).TTL == 60
