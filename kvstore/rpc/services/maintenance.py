"""The Maintenance service (rpc.proto Maintenance), except for Snapshot (see `snapshot`)."""

import re
from collections.abc import Generator
from functools import partial

from kvstore.apply.alarms import CORRUPT, NOSPACE
from kvstore.apply.command import OperationKind
from kvstore.base.errors import (
    InvalidDowngradeTarget,
    NoLeader,
    NotLeader,
    TransferTimedOut,
    UnknownMethod,
    WrongDowngradeFormat,
)
from kvstore.base.ids import MemberId
from kvstore.base.limits import MIB
from kvstore.base.version import ETCD_SERIES, ETCD_VERSION, STORAGE_VERSION
from kvstore.member import Member
from kvstore.mvcc import Handoff, HashResult, ReadView
from kvstore.rpc.access import Need
from kvstore.rpc.call import UnaryCall
from kvstore.rpc.pipeline import decoded, malformed
from kvstore.rpc.service import Service
from kvstore.rpc.steps import after_read, fail_call, resume_call, step_later
from kvstore.rpc.view_job import ViewJob
from kvstore.wire.pb import rpc_pb2

_TRANSFER_ELECTIONS = 3
"""How many election timeouts MoveLeader waits for the new leader, as in etcd."""
_TRANSFER_POLL_S = 0.02
_HEADROOM_BYTES = MIB
"""The free space that any keyspace needs for its next writes."""
ALARM_NAMES = {NOSPACE: "NOSPACE", CORRUPT: "CORRUPT"}


class MaintenanceService(Service):
    """The handlers of `/etcdserverpb.Maintenance/*`, except Snapshot."""

    def on_status(self, call: UnaryCall, raw: bytes) -> None:
        decoded(rpc_pb2.StatusRequest, raw)
        self._reply(call, status(self._member))

    def on_hash_kv(self, call: UnaryCall, raw: bytes) -> None:
        request = decoded(rpc_pb2.HashKVRequest, raw)

        def done(result: HashResult, seconds: float) -> None:
            self._member.metrics.hash_at_revision.observe(seconds)
            body = rpc_pb2.HashKVResponse(
                hash=result.crc,
                compact_revision=result.compact_revision,
                hash_revision=result.hash_revision,
            )
            self._reply(call, body)

        def slices(view: ReadView, handoff: Handoff) -> Generator[None, None, HashResult]:
            return view.hash_kv(request.revision, handoff)

        ViewJob(self._context, call, slices, done).begin()

    def on_hash(self, call: UnaryCall, raw: bytes) -> None:
        decoded(rpc_pb2.HashRequest, raw)

        def done(crc: int, seconds: float) -> None:
            self._member.metrics.hash.observe(seconds)
            self._reply(call, rpc_pb2.HashResponse(hash=crc))

        ViewJob(self._context, call, lambda view, _handoff: view.hash_all(), done).begin()

    def on_defragment(self, call: UnaryCall, raw: bytes) -> None:
        decoded(rpc_pb2.DefragmentRequest, raw)
        reply = partial(call.reply, b"")  # no header, as in etcd
        self._node.defragmentation.start(partial(resume_call, call, reply))

    def on_move_leader(self, call: UnaryCall, raw: bytes) -> None:
        target = MemberId(decoded(rpc_pb2.MoveLeaderRequest, raw).targetID)
        member = self._member
        if not member.is_leader:
            raise NotLeader
        if target == member.id:
            call.reply(b"")
            return
        member.consensus.transfer_leadership(target)
        member.schedule_iteration()
        deadline = member.clock.monotonic() + _TRANSFER_ELECTIONS * member.config.election_timeout_s

        def poll() -> None:
            if member.consensus.leader == target:
                call.reply(b"")
            elif member.clock.monotonic() >= deadline:
                call.fail(TransferTimedOut.code, TransferTimedOut.message)
            else:
                step_later(member.scheduler, _TRANSFER_POLL_S, poll, partial(fail_call, call))

        poll()

    def on_downgrade(self, call: UnaryCall, raw: bytes) -> None:
        request = decoded(rpc_pb2.DowngradeRequest, raw)
        if request.action not in rpc_pb2.DowngradeRequest.DowngradeAction.values():
            raise UnknownMethod
        if request.action != rpc_pb2.DowngradeRequest.CANCEL:
            _check_downgrade(request.version)
            if request.action == rpc_pb2.DowngradeRequest.ENABLE:
                raise InvalidDowngradeTarget  # there is no older version to downgrade to
        body = rpc_pb2.DowngradeResponse(version=ETCD_SERIES)
        after_read(self._member, call, partial(self._reply, call, body))

    def on_alarm(self, call: UnaryCall, raw: bytes) -> None:
        request = decoded(rpc_pb2.AlarmRequest, raw)
        is_read = request.action == rpc_pb2.AlarmRequest.GET
        self._access.require(call, Need.IDENTITY if is_read else Need.ROOT)
        _check_alarm(request)
        finish = partial(self._finish, call)
        if request.action == rpc_pb2.AlarmRequest.DEACTIVATE:  # the log names who cleared it
            self._access.propose(call, OperationKind.ALARM, raw, finish)
        else:
            self._member.propose(OperationKind.ALARM, raw, finish)


_VERSION_PART = re.compile(r"[0-9]{1,18}")


def _check_downgrade(target: str) -> None:
    """Reject a target that is not the minor version before the cluster's."""
    parts = target.split(".")
    if len(parts) not in {2, 3} or not all(map(_VERSION_PART.fullmatch, parts)):
        raise WrongDowngradeFormat
    major, minor = map(int, ETCD_SERIES.split("."))
    if (int(parts[0]), int(parts[1])) != (major, minor - 1):
        raise InvalidDowngradeTarget


def _check_alarm(request: rpc_pb2.AlarmRequest) -> None:
    """Reject an unknown action or alarm type, before it reaches the log (etcd would panic)."""
    known = request.action in rpc_pb2.AlarmRequest.AlarmAction.values()
    if not known or request.alarm not in rpc_pb2.AlarmType.values():
        raise malformed(ValueError("unknown alarm action or type"))


def size_in_use(size_bytes: int, live_bytes: int) -> int:
    """Return the size that defragmentation would leave, plus headroom for the next writes.

    Copy-on-write always needs free pages. If they counted as unused, a small store would look
    nearly empty and would be defragmented over and over.
    """
    return min(size_bytes, live_bytes + _HEADROOM_BYTES)


def status(member: Member) -> rpc_pb2.StatusResponse:
    """Return a member's status without its header."""
    consensus, keyspace = member.consensus, member.keyspace
    response = rpc_pb2.StatusResponse(
        version=ETCD_VERSION,
        dbSize=keyspace.size_bytes,
        dbSizeInUse=size_in_use(keyspace.size_bytes, keyspace.live_bytes),
        leader=consensus.leader or 0,
        raftIndex=consensus.commit_index,
        raftAppliedIndex=keyspace.applied_index,
        raftTerm=consensus.term,
        isLearner=member.is_learner,
        isReadReplica=member.cluster.is_read_replica,
        storageVersion=STORAGE_VERSION,
        dbSizeQuota=member.config.limits.quota_bytes,
    )
    response.downgradeInfo.SetInParent()
    if consensus.leader is None:
        response.errors.append(NoLeader.message)
    for member_id, alarm in keyspace.tables.alarms.raised():
        response.errors.append(f"memberID:{member_id} alarm:{ALARM_NAMES[alarm]}")
    return response
