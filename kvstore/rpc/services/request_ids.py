"""The RequestIds service, an extension of etcd's API."""

from functools import partial

from kvstore.apply import Outcome
from kvstore.apply.command import OperationKind
from kvstore.apply.receipts import EPOCH_BYTES
from kvstore.base.entropy import Entropy
from kvstore.base.errors import RpcError
from kvstore.rpc.call import UnaryCall
from kvstore.rpc.pipeline import decoded
from kvstore.rpc.service import Context, Service
from kvstore.wire.pb import request_ids_pb2


class RequestIdsService(Service):
    """Issues tickets. The writes that use them go to the services KV and Lease."""

    def __init__(self, context: Context, entropy: Entropy) -> None:
        super().__init__(context)
        self._entropy = entropy

    def on_ticket(self, call: UnaryCall, raw: bytes) -> None:
        decoded(request_ids_pb2.TicketRequest, raw)
        member, access = self._member, self._access
        user = access.identity(call).name if access.is_on else ""
        # A standby has no epoch: its only writer, the migration, resolves outcomes by itself.
        may_begin = access.takes_request_ids and not member.keyspace.tables.lessor.is_standby
        if may_begin and member.consensus.leader is not None and not member.keyspace.ticket(user):
            epoch = self._entropy.bits(8 * EPOCH_BYTES).to_bytes(EPOCH_BYTES)
            member.propose(OperationKind.REQUEST_EPOCH, epoch, partial(self._issue, call, user))
        else:
            self._issue(call, user, None)

    def _issue(self, call: UnaryCall, user: str, outcome: Outcome | None) -> None:
        if isinstance(outcome, RpcError):
            call.fail(outcome.code, outcome.message)
            return
        ticket = self._member.keyspace.ticket(user)
        call.reply(request_ids_pb2.TicketResponse(ticket=ticket).SerializeToString())
