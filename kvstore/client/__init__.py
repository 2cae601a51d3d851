"""Client library for kvstore and etcd. `Client` (blocking) and `AsyncClient` have the same API.

    with Client("127.0.0.1:2379,127.0.0.1:2389") as client:
        client.put("k", "v")
        client.txn(compare=[Version("k") == 1], success=[Put("k", "w")], failure=[Get("k")])
        with client.watch(prefix("jobs/")) as watch:
            for event in watch: ...

    async with AsyncClient() as client, client.lease(10) as lease:
        await client.put("here", "me", lease=lease.lease_id)

Guarantees:
- Keys and values are passed as `str` or `bytes`, and returned as `bytes`.
- A call fails over to the next endpoint, but a write that may have been applied is never retried:
  it raises `OutcomeUnknown`.
- etcd's error messages map to exception classes. `RequestRefused` and `Unavailable` mean that the
  request had no effect.
- A watch survives failover without losing, repeating or reordering events. It raises `Compacted` if
  the revisions that it still needs have been compacted.
- The client never overestimates the time that a lease has left.

The logic does no I/O and is shared by all transports. Read it in this order: `keys`, `operations`,
`calls` (and `admin_calls`), `values`, `decoding`, `errors`, `endpoints`, `watching`, `leasing`.

There are three transports:
- `sync_*` uses grpcio, which is imported on first use. `unverified` adds TLS without verification.
- `async_*` uses our own HTTP/2 client (`http2_calls`, `async_channel`, `tls_context`).
- `direct_connection` runs `http2_calls` over a blocking socket, for short-lived processes.

tools/generate_sync_client.py generates `sync_client` and `sync_base_connection` from their `async_`
counterparts.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from kvstore.base.errors import (
    AuthenticationFailed,
    Compacted,
    FutureRevision,
    KeyNotFound,
    LeaseExists,
    LeaseNotFound,
    OutcomeUnknown,
    PermissionDenied,
    RequestRefused,
    RpcError,
    TooManyRequests,
    Unavailable,
)
from kvstore.client.endpoints import Timing, Tls
from kvstore.client.errors import WatchCanceled
from kvstore.client.keys import EVERYTHING, Keys, Text, between, from_key, prefix
from kvstore.client.operations import (
    Comparison,
    CreateRevision,
    Delete,
    Get,
    LeaseOf,
    ModRevision,
    Operation,
    Put,
    Txn,
    Value,
    Version,
)
from kvstore.client.values import (
    Alarm,
    ClusterMember,
    DeleteResult,
    Event,
    GrantedLease,
    Header,
    KeyspaceHash,
    KeyValue,
    LeaseState,
    MemberStatus,
    PutResult,
    RangeResult,
    TxnResult,
    WatchBatch,
)

if TYPE_CHECKING:
    from kvstore.client.async_client import AsyncClient
    from kvstore.client.async_lease import AsyncLease
    from kvstore.client.async_watch import AsyncWatch
    from kvstore.client.sync_client import Client
    from kvstore.client.sync_lease import Lease
    from kvstore.client.sync_watch import Watch

__all__ = [
    "EVERYTHING",
    "Alarm",
    "AsyncClient",
    "AsyncLease",
    "AsyncWatch",
    "AuthenticationFailed",
    "Client",
    "ClusterMember",
    "Compacted",
    "Comparison",
    "CreateRevision",
    "Delete",
    "DeleteResult",
    "Event",
    "FutureRevision",
    "Get",
    "GrantedLease",
    "Header",
    "KeyNotFound",
    "KeyValue",
    "Keys",
    "KeyspaceHash",
    "Lease",
    "LeaseExists",
    "LeaseNotFound",
    "LeaseOf",
    "LeaseState",
    "MemberStatus",
    "ModRevision",
    "Operation",
    "OutcomeUnknown",
    "PermissionDenied",
    "Put",
    "PutResult",
    "RangeResult",
    "RequestRefused",
    "RpcError",
    "Text",
    "Timing",
    "Tls",
    "TooManyRequests",
    "Txn",
    "TxnResult",
    "Unavailable",
    "Value",
    "Version",
    "Watch",
    "WatchBatch",
    "WatchCanceled",
    "between",
    "from_key",
    "prefix",
]

_LAZY_MODULES = {
    "AsyncClient": "async_client",
    "AsyncLease": "async_lease",
    "AsyncWatch": "async_watch",
    "Client": "sync_client",
    "Lease": "sync_lease",
    "Watch": "sync_watch",
}


def __getattr__(name: str) -> object:
    """Import a transport's classes on first use."""
    if name not in _LAZY_MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    found = globals()[name] = getattr(import_module(f"{__name__}.{_LAZY_MODULES[name]}"), name)
    return found
