"""The client of the standby cluster, and the session that lets it write."""

import asyncio
import contextlib
from collections.abc import Awaitable, Iterable
from dataclasses import replace
from typing import TypeVar

from google.protobuf.message import Message

from kvstore.base.entropy import SystemEntropy
from kvstore.base.errors import (
    KvstoreError,
    LearnerRefused,
    LeaseNotFound,
    MigrationReplaced,
    NotStandby,
    OutcomeUnknown,
    RequestRefused,
    RpcError,
    TooManyRequests,
    Unavailable,
)
from kvstore.client import AsyncClient, calls
from kvstore.client.calls import Call
from kvstore.client.values import Header
from kvstore.lease.standby import (
    MARKER,
    MARKER_TTL_S,
    NO_SESSION,
    SESSION,
    SESSION_HEADER,
)

Reply = TypeVar("Reply", bound=Message)
Result = TypeVar("Result")

TRANSIENT = (Unavailable, OutcomeUnknown, TooManyRequests, LearnerRefused)
ANY_KEY = b"\0"
START_OVER = "Restore the standby again, from a new snapshot of the source."
_AT_DESTINATION = "at the destination"
_SESSION_BITS = 31
_RELEASE_ATTEMPTS = 5
_RETRY_S = 0.2


class MigrationFailed(KvstoreError):
    """The migration cannot continue. The message has the cause and the next step."""


class Destination(AsyncClient):
    """A client whose calls carry the migration's session."""

    session = 0
    """0 before `claim`."""
    _former_session = 0

    async def exchange(self, call: Call[Reply, Result]) -> Reply:
        """Send a call, and note in its error which cluster failed."""
        header = (SESSION_HEADER, str(self.session or NO_SESSION))
        try:
            return await super().exchange(replace(call, metadata=(header,)))
        except RpcError as error:
            error.add_note(_AT_DESTINATION)
            raise

    async def require_standby(self) -> None:
        """Raise MigrationFailed unless the cluster is a standby."""
        if not await is_standby(self):
            raise MigrationFailed(
                "the destination is not a standby: it has already taken over, or was not created"
                " with `kvstorectl snapshot restore --standby`"
            )

    async def claim(self) -> bool:
        """Start a session, which invalidates all earlier ones. Return whether there was one.

        Raises:
            MigrationReplaced: another command has taken the place of this one.
        """
        current = (await self.time_to_live(SESSION)).granted_ttl_s
        if self.session and current not in {0, self.session, self._former_session}:
            raise MigrationReplaced
        # Both are remembered, because the outcome of the next two calls may be unknown.
        self._former_session = current
        self.session = 1 << _SESSION_BITS | SystemEntropy().bits(_SESSION_BITS)
        if current:
            await self._without_session().revoke(SESSION)
        await self._without_session().grant(self.session, lease_id=SESSION)
        return bool(current)

    async def require_session(self) -> None:
        """Raise MigrationReplaced or NotStandby, as a write would, if the session has ended."""
        if (await self.time_to_live(SESSION)).granted_ttl_s != self.session:
            raise MigrationReplaced if await is_standby(self) else NotStandby

    async def catch_up(self) -> None:
        """Wait until every listed member has applied what is committed."""
        read = calls.get(ANY_KEY, revision=0, serializable=False)
        await together(self.exchange(replace(read, endpoint=url)) for url in self.endpoints)

    async def release(self) -> None:
        """Turn the standby into an ordinary cluster.

        Raises:
            RequestRefused: it is still a standby.
            MigrationFailed: it is unknown whether it is.
        """
        failure = ""
        for attempt in range(_RELEASE_ATTEMPTS):
            try:
                for lease_id in (SESSION, MARKER):
                    with contextlib.suppress(LeaseNotFound, NotStandby):  # an earlier attempt's
                        await self._without_session().revoke(lease_id)
            except RpcError as error:
                if not attempt and isinstance(error, RequestRefused):
                    raise
                failure = described(error)
                await asyncio.sleep(_RETRY_S)
            else:
                return
        raise MigrationFailed(
            f"the takeover was not confirmed ({failure}), so the source stays frozen. Run the"
            " command again: it finishes, or reports that the destination is no longer a standby."
        )

    def _without_session(self) -> "Destination":
        other = self.within(self.timeout_s)
        other.session = 0
        return other


async def is_standby(client: AsyncClient) -> bool:
    """Whether a cluster, which may be etcd, is a standby."""
    return (await client.time_to_live(MARKER)).granted_ttl_s == MARKER_TTL_S


def is_from_source(error: RpcError) -> bool:
    """Whether an error came from the source, and not from the destination."""
    is_own = isinstance(error, MigrationReplaced | NotStandby)
    return not is_own and _AT_DESTINATION not in getattr(error, "__notes__", ())


def described(error: RpcError) -> str:
    """Return the message of an error, with the cluster that it came from."""
    return f"{'source' if is_from_source(error) else 'destination'}: {error.message}"


async def header_of(client: AsyncClient) -> Header:
    """Return the header of a linearizable read."""
    return (await client.range(ANY_KEY, count_only=True)).header


async def revision_of(client: AsyncClient) -> int:
    """Return a cluster's revision, by a linearizable read."""
    return (await header_of(client)).revision


async def together(calls: Iterable[Awaitable[Result]]) -> list[Result]:
    """Run calls concurrently, and raise the first one's error only after all have ended."""
    results = []
    for outcome in await asyncio.gather(*calls, return_exceptions=True):
        if isinstance(outcome, BaseException):
            raise outcome
        results.append(outcome)
    return results
