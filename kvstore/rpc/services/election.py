"""The Election service (v3election.proto): etcd's election recipe, run on the server."""

from collections.abc import Callable
from functools import partial

from kvstore.base.errors import CapExceeded, InvalidMessage, RpcError
from kvstore.base.key_range import prefix_end
from kvstore.rpc.call import Call, IgnoredStream, StreamCall, StreamHandler, UnaryCall
from kvstore.rpc.local_calls import UNSENT_BYTES_MAX
from kvstore.rpc.pipeline import decoded
from kvstore.rpc.services.recipes import (
    RecipeFailed,
    Recipes,
    TxnCallback,
    delete_op,
    fail,
    get_op,
    is_unchanged,
    key_of,
    put_op,
)
from kvstore.rpc.streams import RegisterStream, StreamLifecycle
from kvstore.wire.pb import kv_pb2, rpc_pb2, v3election_pb2

_NO_LEADER_GIVEN = '"leader" field must be provided'
_NOT_LEADER = "election: not leader"
_NO_LEADER = "election: no leader"


class ElectionService:
    """The handlers of `/v3electionpb.Election/*`."""

    def __init__(self, recipes: Recipes, register: RegisterStream) -> None:
        self._recipes = recipes
        self._register = register

    def on_campaign(self, call: UnaryCall, raw: bytes) -> None:
        request = decoded(v3election_pb2.CampaignRequest, raw)

        def begin(waiting: UnaryCall, lease: int) -> None:
            _Campaign(self._recipes, waiting, request, lease).begin()

        self._recipes.enqueue(call, request.lease, begin)

    def on_proclaim(self, call: UnaryCall, raw: bytes) -> None:
        request = decoded(v3election_pb2.ProclaimRequest, raw)
        leader = request.leader

        def with_lease(lease: int | RpcError) -> None:
            if isinstance(lease, RpcError):
                fail(call, lease)
                return
            put = put_op(leader.key, request.value, lease)
            _if_leader(self._recipes, call, leader.key, leader.rev, put, done)

        def done(reply: rpc_pb2.TxnResponse | RpcError) -> None:
            if isinstance(reply, RpcError):
                fail(call, reply)
            elif not reply.succeeded:
                fail(call, RecipeFailed(_NOT_LEADER))
            else:
                response = v3election_pb2.ProclaimResponse(header=reply.header)
                call.reply(response.SerializeToString())

        if not request.HasField("leader"):
            fail(call, RecipeFailed(_NO_LEADER_GIVEN))
        else:
            self._recipes.session(call, leader.lease, with_lease)

    def on_leader(self, call: UnaryCall, raw: bytes) -> None:
        request = decoded(v3election_pb2.LeaderRequest, raw)

        def found(reply: rpc_pb2.RangeResponse | RpcError) -> None:
            if isinstance(reply, RpcError):
                fail(call, reply)
            elif not reply.kvs:
                fail(call, RecipeFailed(_NO_LEADER))
            else:
                response = v3election_pb2.LeaderResponse(header=reply.header, kv=reply.kvs[0])
                call.reply(response.SerializeToString())

        self._recipes.oldest(call, request.name + b"/", found)

    def on_resign(self, call: UnaryCall, raw: bytes) -> None:
        request = decoded(v3election_pb2.ResignRequest, raw)
        leader = request.leader

        def with_lease(lease: int | RpcError) -> None:
            if isinstance(lease, RpcError):
                fail(call, lease)
                return
            delete = delete_op(leader.key)
            _if_leader(self._recipes, call, leader.key, leader.rev, delete, done)

        def done(reply: rpc_pb2.TxnResponse | RpcError) -> None:
            if isinstance(reply, RpcError):
                fail(call, reply)
            else:
                response = v3election_pb2.ResignResponse(header=reply.header)
                call.reply(response.SerializeToString())

        if not request.HasField("leader"):
            fail(call, RecipeFailed(_NO_LEADER_GIVEN))
        else:
            self._recipes.session(call, leader.lease, with_lease)

    def open_observe(self, call: StreamCall) -> StreamHandler:
        return _Observer(call, self._recipes, self._register)


class _Campaign:
    """One Campaign call, which waits until its candidate is the leader."""

    def __init__(
        self,
        recipes: Recipes,
        call: UnaryCall,
        request: v3election_pb2.CampaignRequest,
        lease: int,
    ) -> None:
        self._recipes = recipes
        self._call = call
        self._request = request
        self._lease = lease
        self._prefix = request.name + b"/"
        self._key = key_of(self._prefix, lease)
        self._revision = 0

    def begin(self) -> None:
        """Create the candidate's key, or read it if this lease already has one."""
        request = rpc_pb2.TxnRequest(
            compare=[is_unchanged(self._key, 0)],
            success=[put_op(self._key, self._request.value, self._lease)],
            failure=[get_op(self._key)],
        )
        self._recipes.txn(self._call, request, self._queued)

    def _queued(self, reply: rpc_pb2.TxnResponse | RpcError) -> None:
        if isinstance(reply, RpcError):
            fail(self._call, reply)
            return
        self._revision = reply.header.revision
        if not reply.succeeded:
            before = reply.responses[0].response_range.kvs[0]
            self._revision = before.create_revision
            if before.value != self._request.value:
                put = put_op(self._key, self._request.value, self._lease)
                proclaimed = partial(self._proclaimed, reply.header)
                self._if_mine(put, proclaimed)
                return
        self._wait(reply.header)

    def _proclaimed(
        self, header: rpc_pb2.ResponseHeader, reply: rpc_pb2.TxnResponse | RpcError
    ) -> None:
        if isinstance(reply, RpcError):
            self._give_up(reply)
        elif not reply.succeeded:
            self._give_up(RecipeFailed(_NOT_LEADER))
        else:
            self._wait(header)

    def _wait(self, header: rpc_pb2.ResponseHeader) -> None:
        self._recipes.wait_for_predecessors(
            self._call, self._prefix, self._revision, partial(self._waited, header)
        )

    def _waited(self, header: rpc_pb2.ResponseHeader, error: RpcError | None) -> None:
        if error is not None:
            self._give_up(error)
            return
        if not self._call.is_open:
            self._give_up(RecipeFailed("context canceled"))
            return
        leader = v3election_pb2.LeaderKey(
            name=self._request.name, key=self._key, rev=self._revision, lease=self._lease
        )
        response = v3election_pb2.CampaignResponse(header=header, leader=leader)
        self._call.reply(response.SerializeToString())

    def _give_up(self, error: RpcError) -> None:
        done = partial(self._recipes.withdrawn, self._call, self._key, self._revision, error)
        self._if_mine(delete_op(self._key), done)

    def _if_mine(self, operation: rpc_pb2.RequestOp, then: TxnCallback) -> None:
        _if_leader(self._recipes, self._call, self._key, self._revision, operation, then)


class _Observer(IgnoredStream):
    """One Observe stream: sends the leader's value whenever the leader or its value changes."""

    def __init__(self, call: StreamCall, recipes: Recipes, register: RegisterStream) -> None:
        self._call = call
        self._recipes = recipes
        self._prefix = b""
        self._stop_watch: Callable[[], None] | None = None
        self._resume: Callable[[], None] | None = None
        """Set while back-pressure pauses the stream; resumes it where it stopped."""
        self._lifecycle = StreamLifecycle(call, register, self._unwatch)

    def message_received(self, message: bytes) -> None:
        if not self._lifecycle.is_open or self._prefix:
            return
        request = decoded(v3election_pb2.LeaderRequest, message, InvalidMessage)
        self._prefix = request.name + b"/"
        self._find_leader()

    def drained(self) -> None:
        resume, self._resume = self._resume, None
        if resume is not None and self._lifecycle.is_open:
            resume()

    def closed(self) -> None:
        self._lifecycle.close()

    def _find_leader(self) -> None:
        """Look up the current leader."""
        self._recipes.oldest(self._call, self._prefix, self._found)

    def _found(self, reply: rpc_pb2.RangeResponse | RpcError) -> None:
        if not self._lifecycle.is_open:
            return
        if isinstance(reply, RpcError):
            self._lifecycle.finish()  # etcd's observer also closes without an error
        elif reply.kvs:
            self._send_leader(reply.header, reply.kvs[0])
            self._follow(reply.kvs[0].key, reply.header.revision + 1)
        else:
            create = rpc_pb2.WatchCreateRequest(
                key=self._prefix,
                range_end=prefix_end(self._prefix),
                start_revision=reply.header.revision,
            )
            self._watch(create, self._candidate)

    def _candidate(self, response: rpc_pb2.WatchResponse) -> None:
        """Report the first candidate, which is the leader because there was none before."""
        puts = (event for event in response.events if event.type == kv_pb2.Event.PUT)
        first = next(puts, None)
        if first is not None:
            response.header.revision = first.kv.mod_revision
            self._send_leader(response.header, first.kv)
            self._follow(first.kv.key, first.kv.mod_revision + 1)

    def _follow(self, key: bytes, revision: int) -> None:
        """Watch the leader's key and send its proclamations until it is deleted."""
        create = rpc_pb2.WatchCreateRequest(key=key, start_revision=revision)
        self._watch(create, self._changed)

    def _changed(self, response: rpc_pb2.WatchResponse) -> None:
        for event in response.events:
            if self._call.unsent_bytes > UNSENT_BYTES_MAX:
                # Stop watching; the remaining events are replayed when the client catches up.
                self._unwatch()
                self._resume = partial(self._follow, event.kv.key, event.kv.mod_revision)
                return
            if event.type == kv_pb2.Event.DELETE:
                self._unwatch()
                self._find_leader()
                return
            self._send_leader(response.header, event.kv)

    def _watch(
        self,
        create: rpc_pb2.WatchCreateRequest,
        received: Callable[[rpc_pb2.WatchResponse], None],
    ) -> None:
        self._unwatch()
        if not self._lifecycle.is_open:
            return
        self._stop_watch = self._recipes.watch(self._call, create, received, self._watch_ended)

    def _watch_ended(self, error: RpcError | None) -> None:
        if isinstance(error, CapExceeded):
            self._lifecycle.fail(error)
        else:
            self._lifecycle.finish()

    def _unwatch(self) -> None:
        if self._stop_watch is not None:
            self._stop_watch()
            self._stop_watch = None

    def _send_leader(self, header: rpc_pb2.ResponseHeader, kv: kv_pb2.KeyValue) -> None:
        if not self._lifecycle.is_open:
            return
        response = v3election_pb2.LeaderResponse(header=header, kv=kv)
        self._call.send(response.SerializeToString())


def _if_leader(  # noqa: PLR0913, PLR0917  # the parts of a transaction
    recipes: Recipes,
    client: Call,
    key: bytes,
    revision: int,
    operation: rpc_pb2.RequestOp,
    then: TxnCallback,
) -> None:
    request = rpc_pb2.TxnRequest(compare=[is_unchanged(key, revision)], success=[operation])
    recipes.txn(client, request, then)
