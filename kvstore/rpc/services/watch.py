"""The Watch service (rpc.proto Watch): passes each client stream's requests to a `WatchStream`."""

from collections.abc import Callable, Iterator
from typing import Final, Protocol

from kvstore.auth import AuthStore
from kvstore.base.errors import Code, InvalidMessage, PermissionDenied, RpcError
from kvstore.base.fair_queue import Requester
from kvstore.base.ids import WatchId
from kvstore.base.key_range import KeyRange
from kvstore.base.limits import MIB
from kvstore.member.failures import request_failed
from kvstore.rpc.call import Caller, StreamCall, StreamHandler
from kvstore.rpc.grants import Grant
from kvstore.rpc.pipeline import decoded
from kvstore.rpc.streams import RegisterStream, StreamLifecycle
from kvstore.watch import WatchHub, WatchSpec
from kvstore.wire.origin import Client
from kvstore.wire.pb import rpc_pb2

_FIRST_KEY: Final = b"\x00"
"""Substituted for an empty key, which other services reject."""
_UNSENT_BYTES_MAX: Final = 16 * MIB
"""Reading pauses above this many unsent bytes. Events alone stop well below it."""


_GO_CODES: Final = {
    Code.INVALID_ARGUMENT: "InvalidArgument",
    Code.UNAUTHENTICATED: "Unauthenticated",
    Code.PERMISSION_DENIED: "PermissionDenied",
    Code.RESOURCE_EXHAUSTED: "ResourceExhausted",
}


def _go_text(refusal: RpcError) -> str:
    """Format a status as Go does; etcd's clients match this text in the cancel reason."""
    return f"rpc error: code = {_GO_CODES[refusal.code]} desc = {refusal.message}"


class RangeAccess(Protocol):
    """Checks whether a caller may watch a key range; see `access.AccessControl`."""

    def check_range(self, caller: Caller, keys: KeyRange) -> None: ...

    def check_watcher(self, user: str, watchers: int) -> None: ...

    def grant(self, caller: Caller) -> Grant: ...


class WatchService:
    """Opens the streams of `/etcdserverpb.Watch/Watch`."""

    def __init__(
        self,
        hub: WatchHub,
        register: RegisterStream,
        access: RangeAccess,
        client_of: Callable[[Caller], Client] = lambda caller: caller.origin.anonymous,
    ) -> None:
        self._client_of = client_of
        self._open: dict[_WatchHandler, tuple[Client, str]] = {}
        """The client and the address of each stream, as of its start: tokens expire."""
        self._hub = hub
        self._register = register
        self._access = access

    def open_watch(self, call: StreamCall) -> StreamHandler:
        client = self._client_of(call)
        return _WatchHandler(call, self._hub, self._register, self._access, self._open, client)

    def watchers(self) -> Iterator[tuple[Client, str, int]]:
        """Yield the client, the address and the number of watchers of each stream."""
        for handler, (client, address) in self._open.items():
            yield client, address, handler.stream.watcher_count

    def reauthorize(self, store: AuthStore) -> None:
        """End the watchers that have lost their right, before any later change is published."""
        for handler in list(self._open):
            handler.reauthorize(store)


class _WatchHandler:
    """One Watch stream. As in etcd, its watchers continue after the client half-closes it."""

    def __init__(  # noqa: PLR0913, PLR0917  # injected dependencies
        self,
        call: StreamCall,
        hub: WatchHub,
        register: RegisterStream,
        access: RangeAccess,
        open_streams: dict["_WatchHandler", tuple[Client, str]],
        client: Client,
    ) -> None:
        self._call = call
        self._hub = hub
        self._user = client.user
        self._open_streams = open_streams
        self._access = access
        self.stream = hub.open(call, self._fail, Requester(client, call.origin))
        self._grant: Grant | None = None
        open_streams[self] = (client, call.origin.address)
        self._lifecycle = StreamLifecycle(call, register, self._release)

    def message_received(self, message: bytes) -> None:
        if not self._lifecycle.is_open:
            return
        request = decoded(rpc_pb2.WatchRequest, message, InvalidMessage)
        match request.WhichOneof("request_union"):
            case "create_request":
                self._create(request.create_request)
            case "cancel_request":
                self.stream.cancel(WatchId(request.cancel_request.watch_id))
            case "progress_request":
                self.stream.progress()
            case None:
                # A request type from a newer etcd; etcd ignores unknown types too.
                pass
        if self._call.unsent_bytes > _UNSENT_BYTES_MAX:
            # Every request adds a response, so a client that does not read must be paused.
            self._call.pause_reading()

    def half_closed(self) -> None:
        pass

    def drained(self) -> None:
        self._call.resume_reading()
        self.stream.drained()

    def closed(self) -> None:
        self._lifecycle.close()

    def reauthorize(self, store: AuthStore) -> None:
        try:
            if self._grant is not None and self._grant.refresh(store):
                self.stream.keep_only(self._grant.allows, _go_text(PermissionDenied()))
        except RpcError as refusal:
            self._lifecycle.fail(refusal)

    def _release(self) -> None:
        del self._open_streams[self]
        self.stream.close()

    def _create(self, request: rpc_pb2.WatchCreateRequest) -> None:
        filters = request.filters
        keys = KeyRange.of(request.key or _FIRST_KEY, request.range_end)
        # As in etcd, a negative start revision is rejected before permissions are checked.
        if request.start_revision >= 0:
            try:
                self._access.check_range(self._call, keys)
                self._access.check_watcher(self._user, self._hub.watchers_of(self._user))
                self._grant = self._grant or self._access.grant(self._call)
            except RpcError as refusal:
                self.stream.refuse(_go_text(refusal))
                return
        self.stream.create(
            WatchSpec(
                keys=keys,
                start_revision=request.start_revision,
                prev_kv=request.prev_kv,
                progress_notify=request.progress_notify,
                fragment=request.fragment,
                no_put=rpc_pb2.WatchCreateRequest.NOPUT in filters,
                no_delete=rpc_pb2.WatchCreateRequest.NODELETE in filters,
            ),
            WatchId(request.watch_id),
        )

    def _fail(self, cause: Exception) -> None:
        """Close the stream after a hub failure; the client reconnects without losing events."""
        self._lifecycle.fail(request_failed(cause))
