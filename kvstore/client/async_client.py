"""The asyncio client."""

import os
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Self, TypeVar
from weakref import WeakKeyDictionary

from kvstore.client.async_admin import AsyncAdmin
from kvstore.client.async_recipe_client import for_recipes
from kvstore.client.endpoints import Timing
from kvstore.client.keys import Text
from kvstore.client.operations import Comparison, listed
from kvstore.client.recipes.async_barrier import AsyncBarrier, AsyncGate
from kvstore.client.recipes.async_cache import AsyncCache
from kvstore.client.recipes.async_commit import AsyncCommitter, AsyncMarkerLeases
from kvstore.client.recipes.async_counter import AsyncCounter
from kvstore.client.recipes.async_election import AsyncElection
from kvstore.client.recipes.async_lock import AsyncLock, AsyncReadWriteLock
from kvstore.client.recipes.async_retries import TIMEOUT_S, AsyncRetries
from kvstore.client.recipes.async_transaction import AsyncTransaction
from kvstore.client.recipes.async_work_queue import AsyncWorkQueue
from kvstore.client.recipes.markers import DEFAULT_PREFIX
from kvstore.client.recipes.mirror import CacheChange
from kvstore.client.recipes.per_process import PerProcess
from kvstore.client.recipes.queueing import Exclusive, Permit
from kvstore.client.recipes.work_items import Layout

Result = TypeVar("Result")

_marker_leases: WeakKeyDictionary[object, PerProcess[AsyncMarkerLeases]] = WeakKeyDictionary()
"""By connection, so that a client shares its lease with the results of `within` and `namespace`."""


class AsyncClient(AsyncAdmin):
    """A client for a kvstore or etcd cluster. Use it from one event loop only.

    Use it as a context manager, or call `close`. Connections are opened on first use.

    Args:
        endpoints: a sequence or a comma-separated string of `host:port`, `http://host:port`,
            `https://host:port`, `unix:path` or `unixs:path`.
        tls: certificates for TLS. If given, endpoints without a scheme use TLS.
        user: the user to authenticate as. The client obtains and renews tokens by itself.
        password: the password of `user`.
        token: a token that the members trust, such as a JWT. Used if there is no `user`; never
            renewed.
        timing: timeouts and keepalive intervals.
        clock: replaces the system clock, for tests.
        use_grpcio: if false, blocking calls use kvstore's own HTTP/2 transport, as asyncio calls
            always do. It starts faster, and needs no threads for a watch.

    Raises:
        ValueError: there is no endpoint, or one is malformed.

    Besides the errors that it lists, every method that sends a request can raise:
        RequestRefused: the request was rejected and had no effect. Subclasses include
            `AuthenticationFailed`, `PermissionDenied` and `TooManyRequests`.
        Unavailable: no endpoint served the request in time. It had no effect and can be retried.
        OutcomeUnknown: a write was sent, and may or may not take effect.
    """

    @classmethod
    def from_env(
        cls,
        context: str | None = None,
        *,
        environment: Mapping[str, str] | None = None,
        timing: Timing | None = None,
    ) -> Self:
        """Return a client with the endpoints, TLS files, user and timeouts that kvstorectl uses.

        They come from `ETCDCTL_*` variables and from a profile: the one that `KVSTORECTL_CONTEXT`
        or `KVSTORECTL_PROFILE` names, the local cluster of the working directory, or the current
        context. This reads files and, with `discovery-srv`, blocks on DNS queries.

        Args:
            context: a context to use instead, like `--context`. It overrides the variables.
            environment: the variables to read instead of `os.environ`.
            timing: replaces all of the configured timeouts.

        Raises:
            InvalidSettings: there is no such context, a setting or a file is invalid, or the user
                has no password.
        """
        from kvstore.client.settings import arguments_from_env  # noqa: PLC0415  # rarely needed

        arguments = arguments_from_env(context, os.environ if environment is None else environment)
        arguments["timing"] = timing or arguments["timing"]
        return cls(**arguments)

    async def close(self) -> None:
        """Cancel all calls and watches and close the connections. Your leases are left to expire.

        On the result of `within` or `namespace` it does nothing while the original client exists.
        A later call connects again, with a `ClientClosedWarning`; see also `until_closed`.
        """
        core = self.__kvstore__
        try:
            if core.is_owned_by(self) and (leases := _marker_leases.pop(core.connection, None)):
                await leases.get().revoke(for_recipes(self))
        finally:
            await super().close()

    # --- locks, elections and barriers ---

    def lock(
        self,
        name: Text,
        ttl: int = 10,
        timeout: float | None = None,
        on_lost: Callable[[], object] | None = None,
    ) -> AsyncLock:
        """Return a fair lock that also excludes `etcdctl lock`. Enter it, or call `acquire`.

        Args:
            name: the lock's keys are under `name/`.
            ttl: the seconds after which the lock of a dead holder passes on.
            timeout: the seconds to wait for other holders; 0 tries once, and None waits forever.
            on_lost: called once, in the background, if the lock is lost while it is held.
        """
        return AsyncLock(
            for_recipes(self), Exclusive(name), ttl=ttl, timeout=timeout, on_lost=on_lost
        )

    def read_write_lock(
        self,
        name: Text,
        ttl: int = 10,
        timeout: float | None = None,
        on_lost: Callable[[], object] | None = None,
    ) -> AsyncReadWriteLock:
        """Return a fair lock for many readers or one writer. The arguments are those of `lock`."""
        return AsyncReadWriteLock(
            for_recipes(self), name, ttl=ttl, timeout=timeout, on_lost=on_lost
        )

    def semaphore(
        self,
        name: Text,
        limit: int,
        ttl: int = 10,
        timeout: float | None = None,
        on_lost: Callable[[], object] | None = None,
    ) -> AsyncLock:
        """Return a lock on one of `limit` permits. The other arguments are those of `lock`."""
        return AsyncLock(
            for_recipes(self), Permit(name, limit), ttl=ttl, timeout=timeout, on_lost=on_lost
        )

    def election(
        self, name: Text, ttl: int = 10, on_lost: Callable[[], object] | None = None
    ) -> AsyncElection:
        """Return an election to campaign in or to observe. The arguments are those of `lock`."""
        return AsyncElection(for_recipes(self), name, ttl=ttl, on_lost=on_lost)

    def gate(
        self, name: Text, ttl: int = 10, on_lost: Callable[[], object] | None = None
    ) -> AsyncGate:
        """Return a barrier to `hold`, `release` and `wait` for. See `lock` for the arguments."""
        return AsyncGate(for_recipes(self), name, ttl=ttl, on_lost=on_lost)

    def barrier(
        self, name: Text, parties: int, ttl: int = 10, timeout: float | None = None
    ) -> AsyncBarrier:
        """Return a barrier that lets `parties` callers of `wait` pass together."""
        return AsyncBarrier(for_recipes(self), name, parties, ttl=ttl, timeout=timeout)

    # --- shared state ---

    async def transact(
        self,
        function: Callable[[AsyncTransaction], Awaitable[Result]],
        *,
        conditions: Sequence[Comparison] = (),
        timeout: float | None = TIMEOUT_S,
        markers: Text = DEFAULT_PREFIX,
    ) -> Result:
        """Run `function` as a serializable transaction, apply it exactly once, return its result.

        It is called again after a conflict, so it should have no other effects. If it raises,
        nothing is written. If the response to the commit is lost, the client finds out the outcome.

        Args:
            function: reads and writes through its argument, an `AsyncTransaction`.
            conditions: further comparisons that must hold at the commit, such as `lock.held`.
            timeout: no attempt starts after this many seconds; 0 tries once, None has no limit.
            markers: the prefix of the temporary keys that record outcomes. The user needs read and
                write permission on it.

        Raises:
            ConditionFailed: one of `conditions` does not hold.
            WaitTimeout: every attempt conflicted with another write.
            TooManyOperations: there are more reads or writes than the server's limit allows.
            Unavailable: the cluster was unreachable when the time was up.
            OutcomeUnknown: it was unreachable from the commit until the time was up, or for over a
                minute. This is the only error after which the writes may have been applied.
        """
        retries = AsyncRetries(self.__kvstore__.connection.clock, timeout)
        committer = _committer(self, markers)
        conditions = tuple(listed(conditions, "conditions"))
        return await AsyncTransaction.run(committer, function, conditions, retries)

    def counter(
        self,
        key: Text,
        *,
        ttl: int | None = None,
        timeout: float | None = TIMEOUT_S,
        markers: Text = DEFAULT_PREFIX,
    ) -> AsyncCounter:
        """Return the counter in `key`. `timeout` and `markers` are those of `transact`.

        With `ttl`, an addition to a key that has no lease makes it expire after that many seconds.
        """
        return AsyncCounter(_committer(self, markers), key, timeout, ttl)

    def queue(self, name: Text, ttl: int = 10) -> AsyncWorkQueue:
        """Return a FIFO work queue with at-least-once delivery.

        Args:
            name: the queue's keys are under `name/`.
            ttl: the seconds after which the item of a dead consumer is delivered again.
        """
        layout = Layout(name)
        return AsyncWorkQueue(_committer(self, layout.markers), layout, ttl)

    def cache(
        self, prefix: Text, *, on_change: Callable[[CacheChange], object] | None = None
    ) -> AsyncCache:
        """Return a read-only mapping that follows the keys under `prefix`. Enter it to load them.

        `on_change` is called in the background for each initial key and then for each change, in
        order, after the cache shows it. It must not wait for the cache. If it raises, the cache
        fails.
        """
        return AsyncCache(for_recipes(self), prefix, on_change)


def _committer(client: AsyncClient, markers: Text) -> AsyncCommitter:
    leases = _marker_leases.setdefault(client.__kvstore__.connection, PerProcess(AsyncMarkerLeases))
    return AsyncCommitter(for_recipes(client), leases, markers)
