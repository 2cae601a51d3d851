# Generated from async_keyspace.py by tools/generate_sync_client.py; do not edit.
"""Keys, transactions, watches and leases for the blocking client."""

import copy
from collections.abc import Callable, Sequence
from functools import partial
from types import TracebackType
from typing import NoReturn, Self, TypeVar

from google.protobuf.message import Message

from kvstore.base.clock import Clock, SystemClock
from kvstore.base.errors import RequestRefused, Unavailable
from kvstore.base.key_range import KeyRange
from kvstore.client import calls, values
from kvstore.client.calls import Call
from kvstore.client.compatibility import Overridable, warn_caller
from kvstore.client.endpoints import DEFAULT_TIMING, Timing, Tls, require_seconds, split_endpoints
from kvstore.client.keys import Keys, Text, encoded
from kvstore.client.operations import (
    Comparison,
    Get,
    LeaseId,
    Operation,
    Put,
    SortTarget,
    Txn,
    integer,
    lease_id_of,
    put_request,
    txn_request,
)
from kvstore.client.paging import Pager
from kvstore.client.sync_connection import Connection
from kvstore.client.sync_core import Core
from kvstore.client.sync_lease import Lease, grant, revoke_or_leave
from kvstore.client.sync_runtime import finish
from kvstore.client.sync_scan import Scan
from kvstore.client.sync_watch import Watch
from kvstore.client.watching import WatchOptions

Reply = TypeVar("Reply", bound=Message)
Result = TypeVar("Result")
AnyClient = TypeVar("AnyClient", bound="Keyspace")


class Keyspace:
    """The keys, transactions, watches and leases of a cluster: the base class of `Client`.

    Recipes need nothing more, so they take this class. See `Client` for the arguments.
    """

    def __init__(  # noqa: PLR0913  # keyword-only options
        self,
        endpoints: str | Sequence[str] = "127.0.0.1:2379",
        *,
        tls: Tls | None = None,
        user: str | None = None,
        password: str = "",
        token: str | None = None,
        timing: Timing | None = None,
        clock: Clock | None = None,
        use_grpcio: bool = True,
    ) -> None:
        timing = timing or DEFAULT_TIMING
        connection = Connection(
            split_endpoints(endpoints),
            tls=tls,
            credentials=token if user is None else (user, password),
            timing=timing,
            clock=clock or SystemClock(),
            use_grpcio=use_grpcio,
        )
        self.__kvstore__ = Core(connection, self)

    def __copy__(self) -> Self:
        """Return a client that shares these connections."""
        other = object.__new__(type(self))
        vars(other).update(vars(self))
        if isinstance(state := object.__getstate__(self), tuple):  # a subclass has slots
            for name, value in state[1].items():
                object.__setattr__(other, name, value)
        return other

    def __reduce__(self) -> NoReturn:
        """Reject pickling, as for an argument of a process pool's task."""
        raise TypeError("a client cannot be pickled: create a client in the other process")

    def __enter__(self) -> Self:
        """Return the client, without connecting. A closed client is usable again."""
        if self.__kvstore__.is_owned_by(self):
            self.__kvstore__.connection.reopen()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        """Close the client."""
        self.close()

    def close(self) -> None:
        """Cancel all calls and watches and close the connections. Leases are left to expire.

        Callers that wait for a lock or another recipe are taken out of their queues first.
        On the result of `within` or `namespace` it does nothing while the original client exists.
        A later call connects again, with a `ClientClosedWarning`; see also `until_closed`.
        """
        if self.__kvstore__.is_owned_by(self):
            self.__kvstore__.close()

    @Overridable
    def endpoints(self) -> tuple[str, ...]:
        """The endpoints that the client fails over between."""
        return self.__kvstore__.connection.rotation.names

    @Overridable
    def key_prefix(self) -> bytes:
        """The prefix of this client's namespace; empty outside of one."""
        return self.__kvstore__.key_prefix

    @Overridable
    def clock(self) -> Clock:
        """The clock that timeouts and leases are measured with."""
        return self.__kvstore__.connection.clock

    @Overridable
    def timeout_s(self) -> float:
        """The timeout of one call, including its retries."""
        return self.__kvstore__.timeout_s

    def within(self, timeout_s: float) -> Self:
        """Return a client that shares these connections but times out after `timeout_s` seconds.

        With 0 or less, its calls raise `Unavailable` and send nothing.
        """
        require_seconds(timeout_s, "a timeout")
        other = _derived(self)
        other.__kvstore__.timeout_s = timeout_s
        return other

    def namespace(self, prefix: Text) -> Self:
        """Return a client that shares these connections but sees only the keys under `prefix`.

        It adds `prefix` to the keys that it sends, and removes it from those that it returns.
        Namespaces nest. Revisions, leases, compaction, users and roles remain the cluster's.
        """
        other = _derived(self)
        other.__kvstore__.key_prefix += encoded(prefix)
        return other

    def until_closed(self) -> Self:
        """Return a client that shares these connections, and raises `ClientClosed` after `close`.

        Give it to threads or tasks that should end when this client is closed.
        """
        other = _derived(self)
        other.__kvstore__.reconnects = False
        return other

    def reusing_leases(self) -> Self:
        """Return a client that shares these connections, and whose short locks share leases.

        An uncontended lock then takes two requests instead of four, and no thread. In return, a
        lock's key or lease ID that was read from the store may later belong to another hold.
        """
        other = _derived(self)
        other.__kvstore__.reuses_leases = True
        return other

    def sync_endpoints(self) -> tuple[str, ...]:
        """Add the voting members' client URLs to the given endpoints, and return `endpoints`.

        `Timing(member_list_interval_s=...)` does this in the background.
        """
        connection = self.__kvstore__.usable_connection()
        connection.sync_endpoints(self.__kvstore__.timeout_s)
        return connection.rotation.names

    def exchange(self, call: Call[Reply, Result]) -> Reply:
        """Send a call built by `kvstore.client.calls`, and return the raw protobuf response."""
        core = self.__kvstore__
        return core.exchange(calls.prefixed(call, core.key_prefix) if core.key_prefix else call)

    # --- keys ---

    def get(
        self, key: Text, *, revision: int = 0, serializable: bool = False
    ) -> values.KeyValue | None:
        """Return one key with its value and metadata, or None if it does not exist.

        Args:
            key: the key to read.
            revision: the revision to read at; 0 for the latest.
            serializable: read the member's local state, which is faster but may be stale. By
                default reads are linearizable.

        Raises:
            Compacted: `revision` has been compacted.
            FutureRevision: `revision` is greater than the current revision.
        """
        _warn_of_range(key)
        return result_of(self, calls.get(key, revision=revision, serializable=serializable))

    def range(  # noqa: PLR0913  # keyword-only options
        self,
        keys: Keys,
        *,
        limit: int = 0,
        revision: int = 0,
        keys_only: bool = False,
        count_only: bool = False,
        serializable: bool = False,
        sort_by: SortTarget | None = None,
        descending: bool = False,
        min_create_revision: int = 0,
        max_create_revision: int = 0,
        min_mod_revision: int = 0,
        max_mod_revision: int = 0,
    ) -> values.RangeResult:
        """Return the keys in a range, ordered by key unless `sort_by` is given.

        Args:
            keys: one key, `prefix(...)`, `between(...)`, `from_key(...)` or `EVERYTHING`.
            limit: the maximum number of keys to return; 0 for no limit.
            revision: the revision to read at; 0 for the latest.
            keys_only: omit the values.
            count_only: return only the number of keys.
            serializable: read the member's local state, which is faster but may be stale.
            sort_by: "key", "version", "create" (revision), "mod" (revision) or "value".
            descending: reverse the order.
            min_create_revision: omit the keys created before this revision.
            max_create_revision: omit the keys created after this revision; 0 for none.
            min_mod_revision: omit the keys last modified before this revision.
            max_mod_revision: omit the keys last modified after this revision; 0 for none.

        Raises:
            Compacted: `revision` has been compacted.
            FutureRevision: `revision` is greater than the current revision.
        """
        get = Get(
            keys,
            limit=limit,
            revision=revision,
            keys_only=keys_only,
            count_only=count_only,
            sort_by=sort_by,
            descending=descending,
            min_create_revision=min_create_revision,
            max_create_revision=max_create_revision,
            min_mod_revision=min_mod_revision,
            max_mod_revision=max_mod_revision,
        )
        return _read(self, get, serializable=serializable)

    def scan(
        self, keys: Keys, *, page_size: int = 1000, revision: int = 0, keys_only: bool = False
    ) -> Scan:
        """Return an iterator over a range of any size, which reads it in pages at one revision.

        The timeout applies to each page. If the revision is compacted before the last page, the
        iteration raises `Compacted`.

        Args:
            keys: a range, as for `range`.
            page_size: the maximum number of keys in a page. Pages of large values have fewer.
            revision: the revision to read at; 0 for the latest when the iteration starts.
            keys_only: omit the values.
        """
        pager = Pager(keys, page_size=page_size, revision=revision, keys_only=keys_only)
        return Scan(partial(_read, self), pager)

    def put(
        self,
        key: Text,
        value: Text,
        *,
        lease: LeaseId = 0,
        ttl: int | None = None,
        previous: bool = False,
    ) -> values.PutResult:
        """Create or overwrite a key. The result's `header.revision` is the revision of the write.

        Args:
            key: the key to write; must not be empty.
            value: the new value.
            lease: the lease to attach the key to, or its ID. 0 detaches it from its current lease.
            ttl: delete the key after this many seconds, by attaching it to a new lease. The server
                may raise it to its minimum.
            previous: return the overwritten key-value pair in the result's `previous`.

        Raises:
            LeaseNotFound: `lease` does not exist or has expired.
            ValueError: both `lease` and `ttl` are given, or `ttl` is not positive.
        """
        request = put_request(Put(key, value, lease=lease, previous=previous))
        if ttl is None:
            return result_of(self, calls.put_call(request))
        if request.lease:
            raise ValueError("put takes either lease or ttl, not both")
        if integer(ttl, "ttl") < 1:
            raise ValueError(f"ttl must be at least 1 second, not {ttl}; None keeps the key")
        connection = self.__kvstore__.usable_connection()
        request.lease = (grant(connection, ttl, 0, self.__kvstore__.timeout_s)).lease_id
        try:
            return result_of(self, calls.put_call(request))
        except (RequestRefused, Unavailable):
            # After any other failure the key may have been written, and revoking would delete it.
            finish(lambda: revoke_or_leave(connection, request.lease, self.__kvstore__.timeout_s))
            raise

    def delete(self, keys: Keys, *, previous: bool = False) -> values.DeleteResult:
        """Delete keys atomically. The result's `deleted` is their number, which may be 0.

        Args:
            keys: one key or a range, as for `range`.
            previous: return the deleted key-value pairs in the result's `previous`.
        """
        return result_of(self, calls.delete(keys, previous=previous))

    def txn(
        self,
        compare: Sequence[Comparison] = (),
        success: Sequence[Operation] = (),
        failure: Sequence[Operation] = (),
        *,
        idempotent: bool = False,
    ) -> values.TxnResult:
        """Run a transaction atomically. All of its writes get the same revision.

        As in etcd, one that has only comparisons is a serializable read, so it may be stale. A
        `Get` in either branch makes it linearizable.

        Args:
            compare: conditions such as `Version("k") == 0` or `Value("k") != "v"`.
            success: the `Put`, `Get`, `Delete` and `Txn` operations to run if all conditions hold.
            failure: the operations to run otherwise.
            idempotent: running it twice does no harm, so retry it after an unknown outcome. The
                result, or the refusal, is then that of the last run. An earlier copy may still run
                after this returns, so `compare` should keep it from undoing later writes.

        Returns:
            One result per operation of the branch that ran. It is true if `success` ran.

        Raises:
            RequestRefused: a branch writes a key twice or has too many operations, or an operation
                fails as the method of the same name would. Nothing is written.
        """
        # Prefixed part by part, because a fence such as `lock.held` has a namespace of its own.
        call = calls.txn_call(
            txn_request(Txn(compare, success, failure), self.__kvstore__.key_prefix)
        )
        if idempotent:
            call = calls.idempotent(call)
        return call.decode(self.__kvstore__.exchange(call))

    def compact(self, revision: int, *, physical: bool = False) -> values.Header:
        """Discard the history before a revision, and return the response header.

        Args:
            revision: the oldest revision that remains readable and watchable.
            physical: wait until the old versions have been removed from the backend.

        Raises:
            Compacted: the store is already compacted to `revision` or beyond.
            FutureRevision: `revision` is greater than the current revision.
        """
        return result_of(self, calls.compact(revision, physical=physical))

    def watch(  # noqa: PLR0913  # keyword-only options
        self,
        keys: Keys,
        *,
        start_revision: int = 0,
        previous: bool = False,
        progress_notify: bool = False,
        no_puts: bool = False,
        no_deletes: bool = False,
        timeout: float | None = None,
    ) -> Watch:
        """Return a watch. Enter it as a context manager, then iterate over its events.

        Once entered, it misses no change, even across reconnects and failover. See `Watch` for
        its errors.

        Args:
            keys: one key or a range, as for `range`.
            start_revision: the first revision to report; 0 for the changes after it is entered.
            previous: include the previous key-value pair in each event.
            progress_notify: have the server send periodic empty batches (see `batches`).
            no_puts: filter out put events.
            no_deletes: filter out delete events.
            timeout: an iteration raises `TimeoutError` after waiting this many seconds for an item.
        """
        if timeout is not None:
            require_seconds(timeout, "timeout")
        options = WatchOptions(
            start_revision=integer(start_revision, "start_revision"),
            previous=previous,
            progress_notify=progress_notify,
            no_puts=no_puts,
            no_deletes=no_deletes,
            timeout_s=timeout,
            key_prefix=self.__kvstore__.key_prefix,
        )
        return Watch(
            self.__kvstore__.usable_connection(),
            keys,
            options,
            open_timeout_s=self.__kvstore__.timeout_s,
        )

    # --- leases ---

    def lease(
        self, ttl_s: int, *, lease_id: int = 0, on_lost: Callable[[], object] | None = None
    ) -> Lease:
        """Return a context manager that grants a lease, keeps it alive, and revokes it on exit.

        `on_lost` is passed to `Lease.on_lost`. The other arguments, and the errors raised on
        entry, are those of `grant`.
        """
        lease = Lease(
            self.__kvstore__.usable_connection(),
            integer(ttl_s, "a TTL in seconds"),
            lease_id=lease_id_of(lease_id),
            timeout_s=self.__kvstore__.timeout_s,
        )
        if on_lost is not None:
            lease.on_lost(on_lost)
        return lease

    def grant(self, ttl_s: int, *, lease_id: int = 0) -> values.GrantedLease:
        """Create a lease and return its ID and TTL. The caller has to keep it alive.

        Args:
            ttl_s: the time to live in seconds. The server may raise it to its minimum.
            lease_id: the ID to use; 0 lets the server choose.

        Raises:
            LeaseExists: `lease_id` is in use.
        """
        return result_of(self, calls.grant(ttl_s, lease_id=lease_id))

    def revoke(self, lease_id: LeaseId) -> values.Header:
        """Revoke a lease, delete the keys attached to it, and return the response header.

        Raises:
            LeaseNotFound: the lease does not exist or has expired.
        """
        return result_of(self, calls.revoke(lease_id))

    def keep_alive_once(self, lease_id: LeaseId) -> int:
        """Renew a lease once. Return its new TTL in seconds, or 0 if it does not exist."""
        return result_of(self, calls.keep_alive(lease_id))

    def time_to_live(self, lease_id: LeaseId, *, keys: bool = False) -> values.LeaseState:
        """Return a lease's granted and remaining TTL; `ttl_s` is -1 if it does not exist.

        Args:
            lease_id: the lease to inspect.
            keys: also list the keys attached to it.
        """
        return result_of(self, calls.time_to_live(lease_id, keys=keys))

    def leases(self) -> tuple[int, ...]:
        """Return the IDs of all leases."""
        return result_of(self, calls.leases())


def result_of(client: Keyspace, call: Call[Reply, Result]) -> Result:
    """Send a call through `exchange`, which a subclass may override, and decode the response."""
    return call.decode(client.exchange(call))


def _read(client: Keyspace, get: Get, *, serializable: bool = False) -> values.RangeResult:
    request = calls.range_request(get, serializable=serializable)
    return result_of(client, calls.range_call(request))


def _derived(client: AnyClient) -> AnyClient:
    other = copy.copy(client)
    other.__kvstore__ = client.__kvstore__.copy()
    return other


def _warn_of_range(key: Keys) -> None:
    if isinstance(key, KeyRange) and not key.is_single:
        warn_caller(RuntimeWarning("get returns only the first key: use range() or scan() for all"))
