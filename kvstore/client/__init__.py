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
- A call leaves a member that is down, frozen or cut off. But a write that may have been applied is
  sent again only if it is declared idempotent, or has a request ID, which kvstore applies once and
  etcd lacks. Otherwise it raises `OutcomeUnknown`.
- etcd's error messages map to exception classes. `RequestRefused` and `Unavailable` mean that the
  request had no effect.
- A watch survives failover without losing, repeating or reordering events. It raises `Compacted` if
  the revisions that it still needs have been compacted, or if the cluster was replaced.
- The client never overestimates the time that a lease has left.

The logic does no I/O and is shared by both clients. Read it in this order: `keys`, `operations`,
`calls` (and `admin_calls`), `values`, `decoding`, `errors`, `endpoints`, `liveness`, `watching`,
`leasing`, `paging`, `namespacing`. `http2_calls` is the client side of gRPC over HTTP/2.

The I/O is written for asyncio: `async_keyspace` is extended by `async_admin`, and `async_client`
adds the `recipes`, which see it through `async_recipe_client`. Users extend these classes, so their
state is in `async_core`. Below them are `async_watch`, `async_lease`, `async_scan` and
`async_connection`. tools/generate_sync_client.py generates each `sync_` module from its `async_`
counterpart, except for two pairs that are written by hand: `*_channel` (sockets) and `*_runtime`
(tasks or threads). `sync_channel` chooses between `grpcio_channel` and `socket_channel`, and
`greenlets` adapts the latter to gevent and eventlet.

`past` and `async_history` read the history. `settings` finds the cluster for `from_env` and for
kvstorectl, in flags, variables, `profiles` and `contexts`. `compatibility` warns of calls that
are accepted only for the sake of older programs.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from kvstore.base.errors import (
    AuthenticationFailed,
    BadLeaderTransferee,
    BadMemberUrls,
    CapExceeded,
    ClusterVersionTooLow,
    Compacted,
    FutureRevision,
    InvalidAuthManagement,
    InvalidCap,
    KeyNotFound,
    KvstoreError,
    LearnerNotReady,
    LeaseExists,
    LeaseNotFound,
    MemberNotFound,
    MemberNotLearner,
    MemberNotVoter,
    NoLeader,
    NotEnoughStartedMembers,
    NotLeader,
    OutcomeUnknown,
    PeerUrlExists,
    PermissionDenied,
    PermissionNotGranted,
    RequestRefused,
    RoleExists,
    RoleNotFound,
    RoleNotGranted,
    RootNotLimited,
    RootRoleMissing,
    RootUserMissing,
    RpcError,
    TooManyCaps,
    TooManyLearners,
    TooManyOperations,
    TooManyReadReplicas,
    TooManyRequests,
    Unavailable,
    Unhealthy,
    UserExists,
    UserNotFound,
)
from kvstore.client.errors import (
    AuthorsNotRecorded,
    ClientClosed,
    ClientClosedWarning,
    ClusterReplaced,
    ConnectionFailed,
    TimeNotInHistory,
    TimesNotRecorded,
    WatchCanceled,
    WatchTimeout,
)
from kvstore.client.keys import EVERYTHING, Keys, Text, between, from_key, prefix

if TYPE_CHECKING:
    from kvstore.client.admin_values import (
        Access,
        AuthStatus,
        Membership,
        Permission,
        PrefixCap,
        RateLimit,
        Role,
        User,
        UserCap,
    )
    from kvstore.client.async_client import AsyncClient
    from kvstore.client.async_lease import AsyncLease
    from kvstore.client.async_scan import AsyncScan
    from kvstore.client.async_watch import AsyncWatch
    from kvstore.client.client_load import ClientLoad, Load, TopClients
    from kvstore.client.endpoints import Timing, Tls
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
    from kvstore.client.past import Author, Change
    from kvstore.client.profiles import InvalidSettings
    from kvstore.client.recipes.async_barrier import AsyncBarrier, AsyncGate
    from kvstore.client.recipes.async_cache import AsyncCache, AsyncCacheChanges
    from kvstore.client.recipes.async_counter import AsyncCounter
    from kvstore.client.recipes.async_election import AsyncElection, AsyncTerm
    from kvstore.client.recipes.async_lock import AsyncLock, AsyncReadWriteLock
    from kvstore.client.recipes.async_transaction import AsyncTransaction
    from kvstore.client.recipes.async_work_queue import AsyncJob, AsyncWorkQueue
    from kvstore.client.recipes.lock_errors import (
        LockLost,
        RecipeConflict,
        WaitCanceled,
        WaitTimeout,
    )
    from kvstore.client.recipes.mirror import CacheChange, CacheSnapshot
    from kvstore.client.recipes.state_errors import CacheFailed, ClaimLost, ConditionFailed
    from kvstore.client.recipes.sync_barrier import Barrier, Gate
    from kvstore.client.recipes.sync_cache import Cache, CacheChanges
    from kvstore.client.recipes.sync_counter import Counter
    from kvstore.client.recipes.sync_election import Election, Term
    from kvstore.client.recipes.sync_lock import Lock, ReadWriteLock
    from kvstore.client.recipes.sync_transaction import Transaction
    from kvstore.client.recipes.sync_work_queue import Job, WorkQueue
    from kvstore.client.sync_client import Client
    from kvstore.client.sync_lease import Lease
    from kvstore.client.sync_scan import Scan
    from kvstore.client.sync_watch import Watch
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

__all__ = [
    "EVERYTHING",
    "Access",
    "Alarm",
    "AsyncBarrier",
    "AsyncCache",
    "AsyncCacheChanges",
    "AsyncClient",
    "AsyncCounter",
    "AsyncElection",
    "AsyncGate",
    "AsyncJob",
    "AsyncLease",
    "AsyncLock",
    "AsyncReadWriteLock",
    "AsyncScan",
    "AsyncTerm",
    "AsyncTransaction",
    "AsyncWatch",
    "AsyncWorkQueue",
    "AuthStatus",
    "AuthenticationFailed",
    "Author",
    "AuthorsNotRecorded",
    "BadLeaderTransferee",
    "BadMemberUrls",
    "Barrier",
    "Cache",
    "CacheChange",
    "CacheChanges",
    "CacheFailed",
    "CacheSnapshot",
    "CapExceeded",
    "Change",
    "ClaimLost",
    "Client",
    "ClientClosed",
    "ClientClosedWarning",
    "ClientLoad",
    "ClusterMember",
    "ClusterReplaced",
    "ClusterVersionTooLow",
    "Compacted",
    "Comparison",
    "ConditionFailed",
    "ConnectionFailed",
    "Counter",
    "CreateRevision",
    "Delete",
    "DeleteResult",
    "Election",
    "Event",
    "FutureRevision",
    "Gate",
    "Get",
    "GrantedLease",
    "Header",
    "InvalidAuthManagement",
    "InvalidCap",
    "InvalidSettings",
    "Job",
    "KeyNotFound",
    "KeyValue",
    "Keys",
    "KeyspaceHash",
    "KvstoreError",
    "LearnerNotReady",
    "Lease",
    "LeaseExists",
    "LeaseNotFound",
    "LeaseOf",
    "LeaseState",
    "Load",
    "Lock",
    "LockLost",
    "MemberNotFound",
    "MemberNotLearner",
    "MemberNotVoter",
    "MemberStatus",
    "Membership",
    "ModRevision",
    "NoLeader",
    "NotEnoughStartedMembers",
    "NotLeader",
    "Operation",
    "OutcomeUnknown",
    "PeerUrlExists",
    "Permission",
    "PermissionDenied",
    "PermissionNotGranted",
    "PrefixCap",
    "Put",
    "PutResult",
    "RangeResult",
    "RateLimit",
    "ReadWriteLock",
    "RecipeConflict",
    "RequestRefused",
    "Role",
    "RoleExists",
    "RoleNotFound",
    "RoleNotGranted",
    "RootNotLimited",
    "RootRoleMissing",
    "RootUserMissing",
    "RpcError",
    "Scan",
    "Term",
    "Text",
    "TimeNotInHistory",
    "TimesNotRecorded",
    "Timing",
    "Tls",
    "TooManyCaps",
    "TooManyLearners",
    "TooManyOperations",
    "TooManyReadReplicas",
    "TooManyRequests",
    "TopClients",
    "Transaction",
    "Txn",
    "TxnResult",
    "Unavailable",
    "Unhealthy",
    "User",
    "UserCap",
    "UserExists",
    "UserNotFound",
    "Value",
    "Version",
    "WaitCanceled",
    "WaitTimeout",
    "Watch",
    "WatchBatch",
    "WatchCanceled",
    "WatchTimeout",
    "WorkQueue",
    "between",
    "from_key",
    "prefix",
]

_LAZY_NAMES = {
    "admin_values": (
        "Access",
        "AuthStatus",
        "Membership",
        "Permission",
        "PrefixCap",
        "RateLimit",
        "Role",
        "User",
        "UserCap",
    ),
    "client_load": ("ClientLoad", "Load", "TopClients"),
    "async_client": ("AsyncClient",),
    "async_lease": ("AsyncLease",),
    "async_scan": ("AsyncScan",),
    "async_watch": ("AsyncWatch",),
    "endpoints": ("Timing", "Tls"),
    "operations": (
        "Comparison",
        "CreateRevision",
        "Delete",
        "Get",
        "LeaseOf",
        "ModRevision",
        "Operation",
        "Put",
        "Txn",
        "Value",
        "Version",
    ),
    "past": ("Author", "Change"),
    "profiles": ("InvalidSettings",),
    "recipes.async_barrier": ("AsyncBarrier", "AsyncGate"),
    "recipes.async_cache": ("AsyncCache", "AsyncCacheChanges"),
    "recipes.async_counter": ("AsyncCounter",),
    "recipes.async_election": ("AsyncElection", "AsyncTerm"),
    "recipes.async_lock": ("AsyncLock", "AsyncReadWriteLock"),
    "recipes.async_transaction": ("AsyncTransaction",),
    "recipes.async_work_queue": ("AsyncJob", "AsyncWorkQueue"),
    "recipes.lock_errors": ("LockLost", "RecipeConflict", "WaitCanceled", "WaitTimeout"),
    "recipes.mirror": ("CacheChange", "CacheSnapshot"),
    "recipes.state_errors": ("CacheFailed", "ClaimLost", "ConditionFailed"),
    "recipes.sync_barrier": ("Barrier", "Gate"),
    "recipes.sync_cache": ("Cache", "CacheChanges"),
    "recipes.sync_counter": ("Counter",),
    "recipes.sync_election": ("Election", "Term"),
    "recipes.sync_lock": ("Lock", "ReadWriteLock"),
    "recipes.sync_transaction": ("Transaction",),
    "recipes.sync_work_queue": ("Job", "WorkQueue"),
    "sync_client": ("Client",),
    "sync_lease": ("Lease",),
    "sync_scan": ("Scan",),
    "sync_watch": ("Watch",),
    "values": (
        "Alarm",
        "ClusterMember",
        "DeleteResult",
        "Event",
        "GrantedLease",
        "Header",
        "KeyspaceHash",
        "KeyValue",
        "LeaseState",
        "MemberStatus",
        "PutResult",
        "RangeResult",
        "TxnResult",
        "WatchBatch",
    ),
}
"""By module. Loading these on first use keeps protobuf and the transports out of commands that
import only a part of this package, such as `contexts`."""


def __dir__() -> list[str]:
    """List the public names, including those that are not loaded yet."""
    return sorted({*globals(), *__all__})


if not TYPE_CHECKING:  # or type checkers would accept any misspelled name

    def __getattr__(name: str) -> object:
        """Import a class on first use."""
        for module, names in _LAZY_NAMES.items():
            if name in names:
                attribute = globals()[name] = getattr(import_module(f"{__name__}.{module}"), name)
                return attribute
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
