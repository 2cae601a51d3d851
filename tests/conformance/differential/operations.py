"""The operation types of a run."""

from dataclasses import dataclass

from google.protobuf.message import Message

from kvstore.wire.pb import rpc_pb2


@dataclass(frozen=True, slots=True, kw_only=True)
class Unary:
    """A unary call to a member."""

    rpc: str
    request: Message
    member: int


@dataclass(frozen=True, slots=True, kw_only=True)
class KeepAlive:
    """A keep-alive stream that renews these leases in order and then closes."""

    leases: tuple[int, ...]
    member: int


@dataclass(frozen=True, slots=True, kw_only=True)
class OpenWatch:
    """A create request on the watch stream with this number."""

    stream: int
    request: rpc_pb2.WatchCreateRequest


@dataclass(frozen=True, slots=True, kw_only=True)
class CancelWatch:
    """A cancel request; unknown ids are ignored by the server."""

    stream: int
    watch_id: int


@dataclass(frozen=True, slots=True, kw_only=True)
class RequestProgress:
    """A progress request."""

    stream: int


@dataclass(frozen=True, slots=True, kw_only=True)
class ReopenStream:
    """Closes a stream with all its watchers, and opens a new one."""

    stream: int


Operation = Unary | KeepAlive | OpenWatch | CancelWatch | RequestProgress | ReopenStream
