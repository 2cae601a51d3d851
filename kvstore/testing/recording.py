"""Clients that record their requests and the responses for `kvstore.check`."""

import threading
from collections.abc import Awaitable, Callable, Mapping
from typing import Self, TypeVar, overload

from kvstore.base.clock import Clock, SystemClock
from kvstore.check import History, Recorder, Watch, WatchResponse
from kvstore.check.history import NOTHING
from kvstore.check.history import Operation as Recorded
from kvstore.check.json_value import Fields, Json
from kvstore.check.recorder import Call, OpenBand
from kvstore.client import AsyncClient, Client, Lock, Text, Timing
from kvstore.testing.async_recorded_client import AsyncRecordedClient
from kvstore.testing.history_fields import options_set
from kvstore.testing.sync_recorded_client import RecordedClient

Result = TypeVar("Result")


class SharedRecorder(Recorder):
    """A thread-safe `Recorder`, by default on the machine's monotonic clock."""

    def __init__(
        self,
        clock: Clock | None = None,
        *,
        start_revision: int = 1,
        is_complete: bool = True,
    ) -> None:
        super().__init__(
            clock or SystemClock(), start_revision=start_revision, is_complete=is_complete
        )
        self._lock = threading.RLock()

    def invoke(
        self, client: str, kind: str, arguments: Fields = NOTHING, *, endpoint: str = ""
    ) -> Call:
        """Record an invocation, before the request is sent."""
        with self._lock:
            return super().invoke(client, kind, arguments, endpoint=endpoint)

    def finish(self, ended: Recorded) -> None:
        """Replace a pending operation with its completed form; called by `Call`."""
        with self._lock:
            super().finish(ended)

    def begin(self, kind: str, name: str, target: str = "") -> OpenBand:
        """Record the start of a fault or of a leader's term."""
        with self._lock:
            return super().begin(kind, name, target)

    def end(self, band: OpenBand) -> None:
        """Record the end of a fault or term."""
        with self._lock:
            super().end(band)

    def watch(self, watch: Watch) -> None:
        """Register a watch before it is requested; its name must be unique."""
        with self._lock:
            super().watch(watch)

    def told(self, watch: str, response: WatchResponse) -> None:
        """Record a watch response, in the order of arrival."""
        with self._lock:
            super().told(watch, response)

    def history(self) -> History:
        """Return what was recorded so far."""
        with self._lock:
            return super().history()


class RecordingClient(RecordedClient):
    """A `Client` that records its requests on keys and leases, and its watches, under one name.

    That includes the requests of recipes, of leases, and of the results of `within` and
    `namespace`. Threads and recipes need a `SharedRecorder`.

    If `client` is a wrapper, or a subclass that overrides a method for keys or leases, those
    methods are called on it, and each call is recorded with its result. Recipes, watches, `scan`
    and `lease` still use its connection directly.

    Args:
        client: provides the connections and settings. Its own calls are not recorded, and closing
            either client closes both.
        recorder: collects the history.
        name: the client's name in the history.
        endpoint: the member that gets all requests, if there is only one.
        has_revisions: if false, neither revisions nor watches are recorded, and the checker
            verifies keys by their values alone. For stores that others write to as well.
    """

    @classmethod
    def from_env(
        cls,
        context: str | None = None,
        *,
        environment: Mapping[str, str] | None = None,
        timing: Timing | None = None,
        recorder: Recorder | None = None,
        name: str = "client",
    ) -> Self:
        """Record the client of `Client.from_env`, by default in a new `SharedRecorder`."""
        client = Client.from_env(context, environment=environment, timing=timing)
        return cls(client, SharedRecorder() if recorder is None else recorder, name)

    @property
    def client(self) -> Self:
        """This client, which up to 0.1.1 had only some of `Client`'s methods; or the wrapper."""
        return self if isinstance(self._given, Client) else self._given

    @overload
    def lock(
        self,
        name: Text,
        ttl: int = 10,
        timeout: float | None = None,
        on_lost: Callable[[], object] | None = None,
    ) -> Lock: ...

    @overload
    def lock(self, name: str, acquire: Callable[[], int | None], *, lease: int = 0) -> bool: ...

    def lock(  # type: ignore[misc]  # noqa: PLR0913  # the second argument has two names
        self,
        name: Text,
        acquire: Callable[[], int | None] | int | None = None,
        timeout: float | None = None,
        on_lost: Callable[[], object] | None = None,
        *,
        ttl: int = 10,
        lease: int = 0,
    ) -> Lock | bool:
        """Return a lock as `Client.lock` does; or, given a function, record a lock of your own.

        `acquire` tries to take the lock `name`. It returns the fencing token (a revision, or 0 if
        there is none), or None if another client holds the lock; the result is whether it
        succeeded. `lease` is the lease that the lock is attached to, if any.
        """
        if not callable(acquire):
            return super().lock(name, ttl if acquire is None else acquire, timeout, on_lost)
        with self._taps.operation("lock", {"name": name} | options_set(lease=lease)) as call:
            token = acquire()
        if token is None:
            call.refused("held by another client")
        else:
            call.ok(options_set(revision=token))
        return token is not None

    def unlock(self, name: str, release: Callable[[], object]) -> None:
        """Call `release`, and record it as the release of your own lock `name`."""
        self.call("unlock", {"name": name}, release)

    def call(
        self,
        kind: str,
        arguments: Fields,
        make: Callable[[], Result],
        result: Callable[[Result], Json] = lambda _: None,
    ) -> Result:
        """Call `make`, and record it as an operation of any kind, such as one of your `Model`.

        `result` converts the return value of `make` into the recorded result. If `make` raises
        `RequestRefused` or `Unavailable` before it has written anything, the operation is recorded
        as refused. After any other exception its outcome is unknown.
        """
        with self._taps.operation(kind, arguments) as call:
            made = make()
        call.ok(result(made))
        return made


class AsyncRecordingClient(AsyncRecordedClient):
    """An `AsyncClient` that records its requests; see `RecordingClient`."""

    @classmethod
    def from_env(
        cls,
        context: str | None = None,
        *,
        environment: Mapping[str, str] | None = None,
        timing: Timing | None = None,
        recorder: Recorder | None = None,
        name: str = "client",
    ) -> Self:
        """Record the client of `AsyncClient.from_env`, by default in a new `SharedRecorder`."""
        client = AsyncClient.from_env(context, environment=environment, timing=timing)
        return cls(client, SharedRecorder() if recorder is None else recorder, name)

    async def call(
        self,
        kind: str,
        arguments: Fields,
        make: Callable[[], Awaitable[Result]],
        result: Callable[[Result], Json] = lambda _: None,
    ) -> Result:
        """Await `make()`, and record it as an operation, as `RecordingClient.call` does."""
        with self._taps.operation(kind, arguments) as call:
            made = await make()
        call.ok(result(made))
        return made
