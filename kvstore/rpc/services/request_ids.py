"""The RequestIds service, an extension of etcd's API."""

from functools import partial

from kvstore.apply import Outcome
from kvstore.apply.command import OperationKind
from kvstore.apply.receipts import EPOCH_BYTES
from kvstore.base.entropy import Entropy
from kvstore.base.errors import RpcError
from kvstore.member import Member
from kvstore.rpc.access import AccessControl, Need
from kvstore.rpc.call import Method, UnaryCall
from kvstore.rpc.pipeline import Pipeline, decoded
from kvstore.wire.pb import request_ids_pb2
from kvstore.wire.request_id import TICKET_METHOD


class RequestIdsService:
    """Issues tickets. The writes that use them go to the services KV and Lease."""

    def __init__(
        self, member: Member, pipeline: Pipeline, access: AccessControl, entropy: Entropy
    ) -> None:
        self._member = member
        self._pipeline = pipeline
        self._access = access
        self._entropy = entropy

    def methods(self) -> dict[str, Method]:
        """Return the routes of this service."""
        return {TICKET_METHOD: self._pipeline.unary(self._ticket, needs=Need.IDENTITY)}

    def _ticket(self, call: UnaryCall, raw: bytes) -> None:
        decoded(request_ids_pb2.TicketRequest, raw)
        member, access = self._member, self._access
        user = access.identity(call).name if access.is_on else ""
        # A standby has no epoch: its only writer, the migration, resolves outcomes by itself.
        may_begin = access.takes_request_ids and not member.keyspace.tables.lessor.is_standby
        if may_begin and member.consensus.leader is not None and not member.keyspace.ticket(user):
            epoch = self._entropy.bits(8 * EPOCH_BYTES).to_bytes(EPOCH_BYTES)
            member.propose(OperationKind.REQUEST_EPOCH, epoch, partial(self._reply, call, user))
        else:
            self._reply(call, user, None)

    def _reply(self, call: UnaryCall, user: str, outcome: Outcome | None) -> None:
        if isinstance(outcome, RpcError):
            call.fail(outcome.code, outcome.message)
            return
        ticket = self._member.keyspace.ticket(user)
        call.reply(request_ids_pb2.TicketResponse(ticket=ticket).SerializeToString())
