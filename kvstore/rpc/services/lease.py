"""The Lease service (rpc.proto Lease), and its interface to the member."""

from collections import deque
from collections.abc import Callable, Sequence
from hashlib import sha256
from typing import Final, NamedTuple, Protocol

from kvstore.base.entropy import Entropy
from kvstore.base.errors import InvalidMessage, LeaseNotFound, LeaseTtlTooLarge, RpcError
from kvstore.base.ids import LeaseId
from kvstore.base.limits import MIB
from kvstore.lease import TTL_MAX_S, TimeToLive
from kvstore.rpc.call import Call, StreamCall, StreamHandler, UnaryCall
from kvstore.rpc.pipeline import decoded
from kvstore.rpc.streams import RegisterStream, StreamLifecycle
from kvstore.wire.pb import rpc_pb2
from kvstore.wire.protobuf import message_field, varint_field
from kvstore.wire.request_id import id_of

_ID_BITS = 63
_RENEWALS_PENDING_MAX = 4096
"""The most concurrent renewals per stream; further requests are queued."""
_UNSENT_BYTES_MAX: Final = 4 * MIB
"""A stream starts no new renewal while it has more than this many unsent bytes."""


class LeaseStatus(NamedTuple):
    """The result of TimeToLive for an existing lease."""

    time: TimeToLive
    keys: Sequence[bytes]
    """The attached keys; empty unless they were requested."""


class LeaseOperations(Protocol):
    """The member's lease operations, bound to one caller.

    Each `done` is called once, immediately or in a later loop iteration.
    """

    @property
    def revision(self) -> int:
        """The current store revision."""
        ...

    def check_grant(self) -> None:
        """Raise an error if the caller may not create a lease."""
        ...

    def propose_grant(
        self,
        lease_id: LeaseId,
        ttl_s: int,
        request_id: bytes,
        done: Callable[[int | RpcError], None],
    ) -> None:
        """Propose a grant with its final id and TTL. `done` receives the store revision."""
        ...

    def propose_revoke(
        self, lease_id: LeaseId, request_id: bytes, done: Callable[[int | RpcError], None]
    ) -> None:
        """Propose a revocation. `done` receives the store revision or, e.g., LeaseNotFound."""
        ...

    def renew(self, lease_id: LeaseId, done: Callable[[int | RpcError], None]) -> None:
        """Renew a lease on the leader. `done` receives the TTL, or 0 if the lease is gone."""
        ...

    def time_to_live(
        self,
        lease_id: LeaseId,
        done: Callable[[LeaseStatus | RpcError | None], None],
        *,
        keys: bool,
    ) -> None:
        """Query the leader. `done` receives None for an unknown or expired lease."""
        ...

    def leases(self) -> Sequence[LeaseId]:
        """Return the leases that this member has applied, in order of expiry.

        Raises:
            RequestRefused: the caller may not list them.
        """
        ...


class LeaseService:
    """The handlers of `/etcdserverpb.Lease/*`.

    `operations_for` binds the lease operations to a caller, and `header` encodes a response header.
    `ttl_min_s` is `lease.minimum_ttl_s` of the election timeout. Ids and TTLs are chosen before the
    proposal, so that applying it is deterministic.
    """

    def __init__(  # injected dependencies
        self,
        operations_for: Callable[[Call], LeaseOperations],
        header: Callable[[int], bytes],
        register: RegisterStream,
        entropy: Entropy,
        *,
        ttl_min_s: int,
    ) -> None:
        self._operations_for = operations_for
        self._header = header
        self._register = register
        self._entropy = entropy
        self._ttl_min_s = ttl_min_s

    def on_lease_grant(self, call: UnaryCall, raw: bytes) -> None:
        """Grant a lease, with a random id if none is given and at least the minimum TTL."""
        request = decoded(rpc_pb2.LeaseGrantRequest, raw)
        operations = self._operations_for(call)
        operations.check_grant()
        if request.TTL > TTL_MAX_S:
            raise LeaseTtlTooLarge
        request_id = id_of(raw)
        lease_id = LeaseId(request.ID or self._new_lease_id(request_id) or 1)
        ttl_s = max(request.TTL, self._ttl_min_s)

        def done(outcome: int | RpcError) -> None:
            if isinstance(outcome, RpcError):
                call.fail(outcome.code, outcome.message)
            else:
                call.reply(self._header(outcome) + _id_and_ttl(lease_id, ttl_s))

        operations.propose_grant(lease_id, ttl_s, request_id, done)

    def _new_lease_id(self, request_id: bytes) -> int:
        if request_id:  # every member must choose the same one for copies of the request
            return int.from_bytes(sha256(request_id).digest()) % (1 << _ID_BITS)
        return self._entropy.bits(_ID_BITS)

    def on_lease_revoke(self, call: UnaryCall, raw: bytes) -> None:
        request = decoded(rpc_pb2.LeaseRevokeRequest, raw)

        def done(outcome: int | RpcError) -> None:
            if isinstance(outcome, RpcError):
                call.fail(outcome.code, outcome.message)
            else:
                call.reply(self._header(outcome))

        self._operations_for(call).propose_revoke(LeaseId(request.ID), id_of(raw), done)

    def open_lease_keep_alive(self, call: StreamCall) -> StreamHandler:
        return _KeepAliveHandler(call, self._operations_for(call), self._header, self._register)

    def on_lease_time_to_live(self, call: UnaryCall, raw: bytes) -> None:
        """Respond with a lease's TTL; for an unknown or expired lease it is -1, not an error."""
        request = decoded(rpc_pb2.LeaseTimeToLiveRequest, raw)
        operations = self._operations_for(call)

        def done(outcome: LeaseStatus | RpcError | None) -> None:
            if isinstance(outcome, RpcError):
                call.fail(outcome.code, outcome.message)
                return
            head = self._header(operations.revision)
            if outcome is None:
                call.reply(head + _id_and_ttl(request.ID, -1))
                return
            time = outcome.time
            call.reply(
                head
                + _id_and_ttl(request.ID, time.remaining_s)
                + varint_field(4, time.granted_s)
                + b"".join(message_field(5, key) for key in outcome.keys)
            )

        operations.time_to_live(LeaseId(request.ID), done, keys=request.keys)

    def on_lease_leases(self, call: UnaryCall, raw: bytes) -> None:
        """Respond with the leases that this member has applied."""
        decoded(rpc_pb2.LeaseLeasesRequest, raw)
        operations = self._operations_for(call)
        statuses = [message_field(2, varint_field(1, lease_id)) for lease_id in operations.leases()]
        call.reply(self._header(operations.revision) + b"".join(statuses))


class _Renewal:
    """One request of a keep-alive stream; `response` is None until the renewal completes."""

    __slots__ = ("head", "response")

    def __init__(self, head: bytes) -> None:
        self.head = head
        self.response: bytes | None = None


class _KeepAliveHandler:
    """One LeaseKeepAlive stream. Renewals run concurrently; responses are in request order.

    While requests are queued, reading is paused. Closing the stream instead would make the client
    resend all of them, and its leases could expire in the meantime.
    """

    def __init__(
        self,
        call: StreamCall,
        operations: LeaseOperations,
        header: Callable[[int], bytes],
        register: RegisterStream,
    ) -> None:
        self._call = call
        self._operations = operations
        self._header = header
        self._pending: deque[_Renewal] = deque()
        self._queued: deque[LeaseId] = deque()
        """Requests that have not started; bounded by one flow-control window."""
        self._is_starting = False
        self._is_half_closed = False
        self._lifecycle = StreamLifecycle(call, register, self._drop_renewals)

    def message_received(self, message: bytes) -> None:
        if not self._lifecycle.is_open:
            return
        request = decoded(rpc_pb2.LeaseKeepAliveRequest, message, InvalidMessage)
        self._queued.append(LeaseId(request.ID))
        self._advance()

    def half_closed(self) -> None:
        self._is_half_closed = True
        self._advance()

    def drained(self) -> None:
        self._advance()

    def closed(self) -> None:
        self._lifecycle.close()

    def _advance(self) -> None:
        """Start as many queued renewals as the limits allow; finish after the last response."""
        if self._is_starting:
            return  # a renewal completed synchronously: the loop below continues
        self._is_starting = True
        try:
            while (
                self._queued
                and len(self._pending) < _RENEWALS_PENDING_MAX
                and self._call.unsent_bytes <= _UNSENT_BYTES_MAX
            ):
                self._start(self._queued.popleft())
        finally:
            self._is_starting = False
        if not self._lifecycle.is_open:
            return
        if self._queued:
            self._call.pause_reading()
        elif self._is_half_closed and not self._pending:
            self._lifecycle.finish()
        else:
            self._call.resume_reading()

    def _start(self, lease_id: LeaseId) -> None:
        # Read the revision before renewing: a lease revoked at revision 3 must not appear to have
        # been renewed at revision 4.
        renewal = _Renewal(self._header(self._operations.revision))
        self._pending.append(renewal)

        def done(outcome: int | RpcError) -> None:
            if isinstance(outcome, LeaseNotFound):
                outcome = 0
            if isinstance(outcome, RpcError):
                self._lifecycle.fail(outcome)
                return
            renewal.response = renewal.head + _id_and_ttl(lease_id, outcome)
            self._send_completed()

        self._operations.renew(lease_id, done)

    def _send_completed(self) -> None:
        if not self._lifecycle.is_open:
            return
        pending = self._pending
        while pending and (response := pending[0].response) is not None:
            pending.popleft()
            self._call.send(response)
        self._advance()

    def _drop_renewals(self) -> None:
        self._pending.clear()
        self._queued.clear()


def _id_and_ttl(lease_id: int, ttl_s: int) -> bytes:
    return varint_field(2, lease_id) + varint_field(3, ttl_s)
