"""The Lock service (v3lock.proto): etcd's mutex recipe, run on the server."""

from functools import partial

from kvstore.base.errors import KeyNotProvided, RpcError
from kvstore.rpc.call import UnaryCall
from kvstore.rpc.pipeline import decoded
from kvstore.rpc.services.recipes import (
    RecipeFailed,
    Recipes,
    fail,
    get_op,
    is_unchanged,
    key_of,
    oldest_op,
    put_op,
)
from kvstore.wire.pb import rpc_pb2, v3lock_pb2


class LockService:
    """The handlers of `/v3lockpb.Lock/*`."""

    def __init__(self, recipes: Recipes) -> None:
        self._recipes = recipes

    def on_lock(self, call: UnaryCall, raw: bytes) -> None:
        request = decoded(v3lock_pb2.LockRequest, raw)

        def begin(waiting: UnaryCall, lease: int) -> None:
            _LockWaiter(self._recipes, waiting, request.name + b"/", lease).begin()

        self._recipes.enqueue(call, request.lease, begin)

    def on_unlock(self, call: UnaryCall, raw: bytes) -> None:
        request = decoded(v3lock_pb2.UnlockRequest, raw)
        if not request.key:
            fail(call, KeyNotProvided())
            return

        def deleted(reply: rpc_pb2.DeleteRangeResponse | RpcError) -> None:
            if isinstance(reply, RpcError):
                fail(call, reply)
            else:
                response = v3lock_pb2.UnlockResponse(header=reply.header)
                call.reply(response.SerializeToString())

        self._recipes.delete(call, request.key, deleted)


class _LockWaiter:
    """One Lock call, which waits until its client holds the lock."""

    def __init__(self, recipes: Recipes, call: UnaryCall, prefix: bytes, lease: int) -> None:
        self._recipes = recipes
        self._call = call
        self._prefix = prefix
        self._key = key_of(prefix, lease)
        self._lease = lease
        self._revision = 0

    def begin(self) -> None:
        """Create the waiter's key, or read it if this lease already has one."""
        request = rpc_pb2.TxnRequest(
            compare=[is_unchanged(self._key, 0)],
            success=[put_op(self._key, b"", self._lease), oldest_op(self._prefix)],
            failure=[get_op(self._key), oldest_op(self._prefix)],
        )
        self._recipes.txn(self._call, request, self._queued)

    def _queued(self, reply: rpc_pb2.TxnResponse | RpcError) -> None:
        if isinstance(reply, RpcError):
            fail(self._call, reply)
            return
        revision = reply.header.revision
        if not reply.succeeded:
            revision = reply.responses[0].response_range.kvs[0].create_revision
        self._revision = revision
        owners = reply.responses[1].response_range.kvs
        if not owners or owners[0].create_revision == revision:
            self._hold(reply.header)
        else:
            self._recipes.wait_for_predecessors(self._call, self._prefix, revision, self._waited)

    def _waited(self, error: RpcError | None) -> None:
        if error is not None:
            self._give_up(error)
        else:
            # The lease may have expired while waiting, which deletes the key.
            self._recipes.get(self._call, self._key, self._found)

    def _found(self, reply: rpc_pb2.RangeResponse | RpcError) -> None:
        if isinstance(reply, RpcError):
            self._give_up(reply)
        elif not reply.kvs:
            fail(self._call, RecipeFailed("mutex: session is expired"))
        else:
            self._hold(reply.header)

    def _hold(self, header: rpc_pb2.ResponseHeader) -> None:
        if not self._call.is_open:
            self._give_up(RecipeFailed("context canceled"))
            return
        response = v3lock_pb2.LockResponse(header=header, key=self._key)
        self._call.reply(response.SerializeToString())

    def _give_up(self, error: RpcError) -> None:
        """Delete the waiter's key, which would otherwise block all later waiters."""
        done = partial(self._recipes.withdrawn, self._call, self._key, self._revision, error)
        self._recipes.delete(self._call, self._key, done)
