"""What services have in common, and how the handler of an RPC is found."""

import re
from collections.abc import Sequence
from functools import partial
from typing import NamedTuple

from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from kvstore.apply import Outcome, Reply
from kvstore.apply.command import OPERATIONS, OperationKind
from kvstore.base.errors import RateLimitsUnavailable, RpcError
from kvstore.member.loop.proposals import Done
from kvstore.member.node import Node
from kvstore.rpc.access import AccessControl
from kvstore.rpc.call import Method, StreamMethod, UnaryCall, UnaryMethod
from kvstore.rpc.header import ResponseHeaders
from kvstore.rpc.pipeline import decoded
from kvstore.rpc.quota import Quota
from kvstore.rpc.step_queue import StepQueue
from kvstore.rpc.steps import after_read, fail_call
from kvstore.rpc.table import RPCS, descriptor_of


class Context(NamedTuple):
    """What the services of one member share."""

    node: Node
    headers: ResponseHeaders
    access: AccessControl
    queue: StepQueue
    quota: Quota


class Service:
    """The base of the services that are not compiled."""

    def __init__(self, context: Context) -> None:
        self._context, self._member = context, context.node.member
        self._node, self._headers, self._access, self._queue, self._quota = context

    def propose_unchanged(self, path: str, call: UnaryCall, raw: bytes) -> None:
        """Handle an RPC whose request is the payload of its operation."""
        kind = RPCS[path].operation
        assert kind is not None
        decoded(GetMessageClass(descriptor_of(path).input_type), raw)
        self._propose(call, kind, raw)

    def _propose(
        self, call: UnaryCall, kind: OperationKind, payload: bytes, done: Done | None = None
    ) -> None:
        operation, keyspace = OPERATIONS[kind], self._member.keyspace

        def propose() -> None:
            if keyspace.cluster_version < operation.version:
                raise _version_too_low(kind)
            self._access.propose(call, kind, payload, done or partial(self._finish, call))

        self._access.check_size(call, payload)
        if operation.cost_bytes:
            self._quota.check(operation.cost_bytes + len(payload))
        if keyspace.cluster_version < operation.version:  # this member may only lag
            after_read(self._member, call, propose)
        else:
            propose()

    def _finish(self, call: UnaryCall, outcome: Outcome) -> None:
        if isinstance(outcome, Reply):
            call.reply(self._header(outcome.revision) + outcome.body)
        else:
            fail_call(call, outcome)

    def _reply(self, call: UnaryCall, body: Message) -> None:
        call.reply(self._header(self._member.keyspace.revision) + body.SerializeToString())

    def _header(self, revision: int) -> bytes:
        return self._headers.field(revision, self._member.consensus.term)


def _version_too_low(kind: OperationKind) -> RpcError:
    error = RateLimitsUnavailable()  # clients know this one by its text
    if kind is not OperationKind.AUTH_RATE_LIMIT:
        needs = f"this request needs cluster version {OPERATIONS[kind].version}"
        error.message = error.message.replace("rate limits need cluster version 4", needs)
    return error


def handler_of(path: str, services: Sequence[object], context: Context) -> Method:
    """Find `on_member_add` for MemberAdd, with `on_member_add_each` for batches, or `open_watch`.

    An RPC that has none of these proposes its request unchanged.
    """
    name = re.sub(r"(?<=[a-z])(?=[A-Z])", "_", path.rpartition("/")[2]).lower()
    for service in services:
        if open_ := getattr(service, f"open_{name}", None):
            return StreamMethod(open_)
        if handle := getattr(service, f"on_{name}", None):
            return UnaryMethod(handle, getattr(service, f"on_{name}_each", None))
    assert RPCS[path].operation is not None, f"{path} needs an operation, or a handler on_{name}"
    return UnaryMethod(partial(Service(context).propose_unchanged, path))
