"""The quota counts what all members have written, but not the indexes."""

import pytest

from kvstore.base.errors import SpaceExceeded
from kvstore.base.limits import KIB, MIB, Limits
from kvstore.rpc.quota import Quota
from kvstore.wire.pb import rpc_pb2
from tests.support.simulated.member_lab import MemberLab


@pytest.mark.slow
def test_large_writes_through_other_members_count_at_once():
    lab = MemberLab(3, Limits(quota_bytes=MIB))
    leader = lab.leader()
    quota = Quota(lab.follower().node.member)
    quota.check(100)
    for key in (b"a", b"b"):
        lab.put(leader, key, bytes(400 * KIB))
    lab.elapse(1.0)

    with pytest.raises(SpaceExceeded):
        quota.check(400 * KIB)


@pytest.mark.slow
def test_the_reported_sizes_leave_out_the_indexes():
    lab = MemberLab(1, Limits())
    leader = lab.leader()
    keyspace = leader.node.member.keyspace
    before = keyspace.live_bytes
    for number in range(100):
        lab.put(leader, b"%d" % number, bytes(400))

    assert 100 * 400 < keyspace.live_bytes - before < 100 * 500
    assert keyspace.index_bytes > 100 * 400
    assert keyspace.size_bytes == keyspace.live_bytes  # the fake has no free pages


@pytest.mark.slow
def test_refused_writes_raise_one_alarm():
    lab = MemberLab(1, Limits(quota_bytes=MIB))
    lab.put(lab.leader(), b"k", b"v")
    member = lab.leader().node.member
    quota, applied = Quota(member), []
    for _ in range(3):
        with pytest.raises(SpaceExceeded):
            quota.check(MIB)
        lab.elapse(0.1)
        applied.append(member.keyspace.applied_index)
    assert len(member.keyspace.tables.alarms.raised(rpc_pb2.NOSPACE)) == len(set(applied)) == 1


def test_a_negative_quota_admits_everything():
    lab = MemberLab(1, Limits(quota_bytes=-1))
    lab.put(lab.leader(), b"k", b"v")
    assert lab.value(lab.leader(), b"k") == b"v"
