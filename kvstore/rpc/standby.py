"""Lets only the current `kvstore migrate` write to a standby, and to nothing but a standby."""

from collections.abc import Mapping

from kvstore.base.errors import Code, MigrationReplaced, NotStandby, RpcError, Standby
from kvstore.lease.standby import NO_SESSION, SESSION, SESSION_HEADER
from kvstore.member import Member
from kvstore.raft.journal import FIRST_INDEX
from kvstore.rpc.call import IGNORED_STREAM, StreamCall, StreamHandler
from kvstore.rpc.readiness import NOT_READY


def refuse_stream(member: Member, call: StreamCall) -> StreamHandler:
    """Reject renewals on a standby: the source would expire a lease that its holder relies on."""

    def finish(read_error: RpcError | None) -> None:
        if not call.is_open:
            return
        if read_error is None and member.keyspace.tables.lessor.is_standby:
            call.finish(Standby.code, Standby.message)
        else:
            call.finish(Code.UNAVAILABLE, NOT_READY)  # the client opens a new stream

    member.read(finish)
    return IGNORED_STREAM


def is_in_doubt(member: Member, metadata: Mapping[str, str]) -> bool:
    """Whether the member has to catch up before it accepts or rejects a write.

    One that lags may have missed the takeover. One that was just added or repaired has no data yet,
    and would forward any client's write to a standby.
    """
    if not member.keyspace.may_be_standby and SESSION_HEADER not in metadata:
        return False
    if member.is_learner:
        return False  # it rejects every write
    is_joining = member.id not in member.consensus.membership.voters
    has_no_data = is_joining and member.keyspace.applied_index <= FIRST_INDEX
    return has_no_data or refusal(member, metadata) is not None


def refusal(member: Member, metadata: Mapping[str, str]) -> RpcError | None:
    """Return why a write with this metadata is refused, if it is."""
    lessor, session = member.keyspace.tables.lessor, metadata.get(SESSION_HEADER)
    if not lessor.is_standby:
        return None if session is None else NotStandby()
    if session is None:
        return Standby()
    is_current = lessor.exists(SESSION) and session == str(lessor.granted_ttl_s(SESSION))
    return None if is_current or session == NO_SESSION else MigrationReplaced()
