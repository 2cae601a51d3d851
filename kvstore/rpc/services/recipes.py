"""The building blocks of locks and elections: a queue of keys under a prefix, oldest first.

A client creates `<name>/<lease in hex>` attached to its lease, and waits until no key under the
prefix is older than its own. (Source: the recipe that etcd's client library documents.)
"""

from collections.abc import Callable

from kvstore.apply import Outcome
from kvstore.apply.command import OperationKind, as_user
from kvstore.auth.identity import ROOT_USER, Identity
from kvstore.base.errors import AuthRevisionOld, CapExceeded, Code, RequestRefused, RpcError
from kvstore.base.key_range import prefix_end
from kvstore.member import Member
from kvstore.member.failures import deliver_result
from kvstore.rpc.call import Call, UnaryCall
from kvstore.rpc.grants import CredentialsChanged
from kvstore.rpc.local_calls import LocalCalls
from kvstore.rpc.metered_calls import MeteredCall
from kvstore.wire.pb import kv_pb2, rpc_pb2

SESSION_TTL_S = 60
"""The TTL of the lease granted to a client that supplies none; it is never renewed."""

_CREATE = rpc_pb2.RangeRequest.CREATE
_AUTH_CODES = (Code.PERMISSION_DENIED, Code.UNAUTHENTICATED, Code.INVALID_ARGUMENT)
"""The last is for a missing user name, and an old auth revision."""

RangeCallback = Callable[[rpc_pb2.RangeResponse | RpcError], None]
TxnCallback = Callable[[rpc_pb2.TxnResponse | RpcError], None]
WaitCallback = Callable[[RpcError | None], None]


class RecipeFailed(RequestRefused):
    """A lock or election error; as in etcd, its code is Unknown."""

    code = Code.UNKNOWN

    def __init__(self, message: str) -> None:
        self.message = message
        super().__init__()


def fail(call: UnaryCall, error: RpcError) -> None:
    """Fail a call with the error's message and, as in etcd, the code Unknown."""
    is_fault = error.code is Code.INTERNAL  # a bug in this server: keep the code
    may_retry = error.message == CredentialsChanged.message
    is_cap = error.message.startswith(CapExceeded.message)
    call.fail(error.code if is_fault or may_retry or is_cap else Code.UNKNOWN, error.message)


def key_of(prefix: bytes, lease: int) -> bytes:
    """Return the queue key for a lease."""
    return prefix + f"{lease:x}".encode()


def is_unchanged(key: bytes, create_revision: int) -> rpc_pb2.Compare:
    """Return a compare on the create revision of `key`; 0 means that the key does not exist."""
    return rpc_pb2.Compare(
        key=key,
        target=rpc_pb2.Compare.CREATE,
        result=rpc_pb2.Compare.EQUAL,
        create_revision=create_revision,
    )


def put_op(key: bytes, value: bytes, lease: int) -> rpc_pb2.RequestOp:
    """Return a put operation for a transaction."""
    return rpc_pb2.RequestOp(request_put=rpc_pb2.PutRequest(key=key, value=value, lease=lease))


def get_op(key: bytes) -> rpc_pb2.RequestOp:
    """Return a transaction operation that reads one key."""
    return rpc_pb2.RequestOp(request_range=rpc_pb2.RangeRequest(key=key))


def oldest_op(prefix: bytes) -> rpc_pb2.RequestOp:
    """Return a transaction operation that reads the oldest key under `prefix`."""
    return rpc_pb2.RequestOp(request_range=_edge_request(prefix, rpc_pb2.RangeRequest.ASCEND, 0))


def delete_op(key: bytes) -> rpc_pb2.RequestOp:
    """Return a transaction operation that deletes one key."""
    return rpc_pb2.RequestOp(request_delete_range=rpc_pb2.DeleteRangeRequest(key=key))


class Recipes:
    """The asynchronous steps that locks and elections share; each takes a callback last."""

    def __init__(self, calls: LocalCalls, member: Member) -> None:
        self._member = member
        self._calls = calls
        self._waits: list[_Wait] = []

    def tick(self) -> None:
        """Cancel the waits of disconnected clients; called a few times per second."""
        for wait in list(self._waits):
            if not wait.client.is_open:
                wait.end(RecipeFailed("context canceled"))

    def session(self, client: Call, lease: int, then: Callable[[int | RpcError], None]) -> None:
        """Call `then` with the lease to use: the client's own, or a new one if `lease` is 0."""
        if lease:
            then(lease)
            return

        def granted(reply: rpc_pb2.LeaseGrantResponse | RpcError) -> None:
            then(reply if isinstance(reply, RpcError) else reply.ID)

        request = rpc_pb2.LeaseGrantRequest(TTL=SESSION_TTL_S)
        self._calls.unary(
            "/etcdserverpb.Lease/LeaseGrant", request, rpc_pb2.LeaseGrantResponse, client, granted
        )

    def enqueue(self, call: UnaryCall, lease: int, begin: Callable[[UnaryCall, int], None]) -> None:
        """Call `begin` with a waiter's call and the lease of its `session`, unless that fails."""

        def with_lease(used: int | RpcError) -> None:
            if isinstance(used, RpcError):
                fail(call, used)
            else:
                begin(call if lease else _CallWithLease(call, self._calls, used), used)

        self.session(call, lease, with_lease)

    def txn(self, client: Call, request: rpc_pb2.TxnRequest, then: TxnCallback) -> None:
        """Run a transaction."""
        self._calls.unary("/etcdserverpb.KV/Txn", request, rpc_pb2.TxnResponse, client, then)

    def get(self, client: Call, key: bytes, then: RangeCallback) -> None:
        """Read one key."""
        self._range(client, rpc_pb2.RangeRequest(key=key), then)

    def oldest(self, client: Call, prefix: bytes, then: RangeCallback) -> None:
        """Read the key under `prefix` that has the lowest create revision."""
        self._edge(client, prefix, rpc_pb2.RangeRequest.ASCEND, 0, then)

    def delete(
        self,
        client: Call,
        key: bytes,
        then: Callable[[rpc_pb2.DeleteRangeResponse | RpcError], None],
    ) -> None:
        """Delete one key."""
        request = rpc_pb2.DeleteRangeRequest(key=key)
        self._calls.unary(
            "/etcdserverpb.KV/DeleteRange", request, rpc_pb2.DeleteRangeResponse, client, then
        )

    def withdrawn(
        self, call: UnaryCall, key: bytes, revision: int, error: RpcError, deletion: object
    ) -> None:
        """Fail a waiter with `error`, given the result of deleting its key, created at `revision`.

        If its client has lost the right to, root deletes the key: it would block all later waiters.
        """
        if not isinstance(deletion, RpcError) or deletion.code not in _AUTH_CODES:
            fail(call, error)
            return

        def done(outcome: Outcome) -> None:
            is_stale = isinstance(outcome, AuthRevisionOld)  # another change came first
            self.withdrawn(call, key, revision, error, outcome if is_stale else None)

        root = Identity(ROOT_USER, self._member.keyspace.applied_auth.revision)
        txn = rpc_pb2.TxnRequest(compare=[is_unchanged(key, revision)], success=[delete_op(key)])
        payload = as_user(root, OperationKind.TXN, txn.SerializeToString())
        self._member.propose(OperationKind.AS_USER, payload, done)

    def wait_for_predecessors(
        self, client: Call, prefix: bytes, revision: int, then: WaitCallback
    ) -> None:
        """Wait until no key under `prefix` was created before `revision`, or the client leaves."""

        def found(reply: rpc_pb2.RangeResponse | RpcError) -> None:
            if isinstance(reply, RpcError):
                then(reply)
            elif not reply.kvs:
                then(None)
            else:
                _Wait(self, client, reply.kvs[0].key, reply.header.revision, gone)

        def gone(error: RpcError | None) -> None:
            if error is not None:
                then(error)
            else:
                self.wait_for_predecessors(client, prefix, revision, then)

        self._edge(client, prefix, rpc_pb2.RangeRequest.DESCEND, revision - 1, found)

    def watch(
        self,
        client: Call,
        create: rpc_pb2.WatchCreateRequest,
        received: Callable[[rpc_pb2.WatchResponse], None],
        ended: WaitCallback,
    ) -> Callable[[], None]:
        """Start a watch and return its cancel function; a rejection is reported to `ended`."""

        def take(message: bytes) -> None:
            response = rpc_pb2.WatchResponse.FromString(message)
            reason = response.cancel_reason.partition(" desc = ")[2]
            if reason.startswith(CapExceeded.message):
                ended(CapExceeded(reason))
            elif response.canceled:
                ended(RecipeFailed(response.cancel_reason or "watch canceled"))
            else:
                received(response)

        return self._calls.stream(
            "/etcdserverpb.Watch/Watch",
            rpc_pb2.WatchRequest(create_request=create),
            client,
            take,
            ended,
        )

    def began(self, wait: "_Wait") -> None:
        """Track a wait, so that `tick` can cancel it if its client disconnects."""
        self._waits.append(wait)

    def ended(self, wait: "_Wait") -> None:
        """Stop tracking a wait."""
        self._waits.remove(wait)

    def _range(self, client: Call, request: rpc_pb2.RangeRequest, then: RangeCallback) -> None:
        self._calls.unary("/etcdserverpb.KV/Range", request, rpc_pb2.RangeResponse, client, then)

    def _edge(
        self,
        client: Call,
        prefix: bytes,
        order: "rpc_pb2.RangeRequest.SortOrder.ValueType",
        create_revision_max: int,
        then: RangeCallback,
    ) -> None:
        self._range(client, _edge_request(prefix, order, create_revision_max), then)


def _edge_request(
    prefix: bytes, order: "rpc_pb2.RangeRequest.SortOrder.ValueType", create_revision_max: int
) -> rpc_pb2.RangeRequest:
    return rpc_pb2.RangeRequest(
        key=prefix,
        range_end=prefix_end(prefix),
        limit=1,
        sort_order=order,
        sort_target=_CREATE,
        max_create_revision=create_revision_max,
    )


class _CallWithLease(MeteredCall):
    """A call whose client does not know its lease, and so cannot free it if a cap refuses."""

    def __init__(self, call: UnaryCall, calls: LocalCalls, lease: int) -> None:
        super().__init__(call, lambda _: None)
        self._calls = calls
        self._revoke = rpc_pb2.LeaseRevokeRequest(ID=lease)

    def fail(self, code: int, text: str) -> None:
        call, path = self._call, "/etcdserverpb.Lease/LeaseRevoke"
        if text.startswith(CapExceeded.message):
            reply = rpc_pb2.LeaseRevokeResponse
            self._calls.unary(path, self._revoke, reply, call, lambda _: call.fail(code, text))
        else:
            call.fail(code, text)


class _Wait:
    """A client that waits for a key to be deleted."""

    def __init__(
        self, recipes: Recipes, client: Call, key: bytes, revision: int, then: WaitCallback
    ) -> None:
        self.client = client
        self._recipes = recipes
        self._then: WaitCallback | None = then
        self._close: Callable[[], None] | None = None
        recipes.began(self)
        create = rpc_pb2.WatchCreateRequest(key=key, start_revision=revision)
        close = recipes.watch(client, create, self._received, self._ended)
        if self._then is None:
            close()
        else:
            self._close = close

    def end(self, error: RpcError | None) -> None:
        """Complete the wait; `error` is None if the key was deleted."""
        then, self._then = self._then, None
        if then is None:
            return
        self._recipes.ended(self)
        if self._close is not None:
            self._close()
        deliver_result(then, error)

    def _received(self, response: rpc_pb2.WatchResponse) -> None:
        if any(event.type == kv_pb2.Event.DELETE for event in response.events):
            self.end(None)

    def _ended(self, error: RpcError | None) -> None:
        self.end(error or RecipeFailed("lost watcher waiting for delete"))
