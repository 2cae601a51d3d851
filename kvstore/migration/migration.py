"""The stages of a migration: catch up, verify, stay in step, freeze the source, take over."""

import asyncio
import contextlib
from collections.abc import Callable, Coroutine
from dataclasses import dataclass

from kvstore.base.errors import (
    LeaseExists,
    LeaseNotFound,
    MigrationReplaced,
    RequestRefused,
    RpcError,
)
from kvstore.client import AsyncClient
from kvstore.migration.destination import (
    START_OVER,
    TRANSIENT,
    Destination,
    MigrationFailed,
    described,
    header_of,
    is_from_source,
    revision_of,
)
from kvstore.migration.follower import Follower
from kvstore.migration.freeze import LEFT_FROZEN, Freeze, is_left_frozen
from kvstore.migration.leases import LeaseCopier
from kvstore.migration.preflight import check_clusters
from kvstore.migration.users import UserCopier
from kvstore.migration.verification import verify

_IN_STEP_S = 1.0
"""The standby is in step if it reaches the source's revision within this time."""
_POLL_S = 0.2
_UPKEEP_INTERVAL_S = 1.0
_REPORT_INTERVAL_S = 10.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """How to migrate."""

    should_take_over: Callable[[], bool]
    """Asked whenever the standby is verified and in step."""
    report: Callable[[str], None]
    pause_max_s: float = 5.0
    needs_hash: bool = True


class Migration:
    """One run of the command. Create it with `start`, and `close` it."""

    def __init__(
        self,
        source: AsyncClient,
        destination: Destination,
        options: Options,
        revision: int,
        source_id: int,
    ) -> None:
        self._source_id = source_id
        self._source = source
        self._destination = destination
        self._options = options
        self._leases = LeaseCopier(source, destination)
        self._users = UserCopier(source, destination)
        self._follower = Follower(source, destination, self._leases, revision)
        self._now = source.clock.monotonic
        self._is_verified = self._are_ttls_checked = False
        self._upkeep_due = self._report_due = 0.0
        self._state = ""

    @classmethod
    async def start(
        cls, source: AsyncClient, destination: Destination, options: Options
    ) -> "Migration":
        """Check both clusters, and replace any other command that writes to the standby.

        Raises:
            MigrationFailed, RpcError: a cluster is unsuitable or unreachable.
        """
        await check_clusters(source, destination)
        source_id = await _cluster_id(source)
        if await is_left_frozen(source, await _cluster_id(destination)):
            options.report(f"warning: {LEFT_FROZEN}")
        auth, is_resumed = await source.auth_status(), await destination.claim()
        self = cls(source, destination, options, await revision_of(destination), source_id)
        if not is_resumed and await destination.auth_status() == auth:
            self._users.copied = auth
        # Finds a wrong history before any revision is added to it.
        await verify(source, destination, self._follower, needs_hash=options.needs_hash)
        options.report(f"following from revision {self._follower.revision}")
        return self

    def close(self) -> None:
        """Stop following. The destination stays a standby, unless it has taken over."""
        self._follower.close()

    async def run(self) -> None:
        """Follow the source through any outage, until the standby has taken over.

        Raises:
            MigrationFailed, RpcError: the standby has not taken over, unless the message says so.
        """
        needs_session = False
        while True:
            try:
                if needs_session:  # so that no request from before the failure arrives late
                    await self._destination.claim()
                    needs_session = False
                if await self._follow():
                    break
            except (*TRANSIENT, LeaseExists, LeaseNotFound, MigrationReplaced) as error:
                # `claim` knows whether the session was replaced, or only interrupted.
                if needs_session and isinstance(error, MigrationReplaced):
                    raise
                needs_session = True
                if is_from_source(error):  # it may come back from a backup, with another history
                    self._is_verified = False
                if not isinstance(error, MigrationReplaced):
                    self._report("retrying", described(error))
                await asyncio.sleep(_POLL_S)
        await self._take_over()

    async def _follow(self) -> bool:
        """Do about a second of work. Return whether it is time to take over."""
        follower, goal = self._follower, await self._source_revision()
        deadline = self._now() + _IN_STEP_S
        while follower.revision < goal and self._now() < deadline:
            await follower.step(_POLL_S)
        is_in_step = follower.revision >= goal
        if self._now() >= self._upkeep_due:
            await self._destination.require_session()  # an idle command would not notice
            self._is_verified &= await follower.copy_compaction()
            await self._leases.reconcile()
            self._upkeep_due = self._now() + _UPKEEP_INTERVAL_S
        if not is_in_step:
            self._report("behind", f"revision {follower.revision} of {goal}")
        elif not await self._users.is_current():
            self._options.report("copying users and roles")
            await self._users.copy()
        elif not await self._users.is_verified():
            if equal := await self._users.verify():
                self._options.report(f"equal permissions: {equal}")
        elif not self._is_verified:
            await self._verify()
        else:
            self._report("in step", f"revision {follower.revision}")
            if not self._options.should_take_over():
                await follower.step(_POLL_S)
            elif self._are_ttls_checked:
                return True
            else:
                await self._check_ttls()
        return False

    async def _source_revision(self) -> int:
        """Return the source's revision, unless its endpoints now lead to other data."""
        header = await header_of(self._source)
        if header.cluster_id != self._source_id:
            raise MigrationFailed(
                "--endpoints now leads to another cluster: name etcd's members, and switch a load"
                " balancer only after the takeover"
            )
        if header.revision < self._follower.revision:
            raise MigrationFailed(
                f"the source has gone back from revision {self._follower.revision} to"
                f" {header.revision}. {START_OVER}"
            )
        return header.revision

    async def _check_ttls(self) -> None:
        """Correct leases whose IDs were used again: as late as possible, but before the pause."""
        for lease_id in await self._leases.provide(await self._source.leases()):
            self._options.report(f"warning: lease {lease_id:x} has another TTL than at the source")
        self._are_ttls_checked = True

    async def _verify(self) -> None:
        equal = await verify(
            self._source, self._destination, self._follower, needs_hash=self._options.needs_hash
        )
        if equal:
            self._options.report(f"verified: {equal}")
            self._is_verified = True
        else:
            await self._follower.step(_POLL_S)

    async def _take_over(self) -> None:
        destination, limit_s = self._destination, self._options.pause_max_s
        freeze = Freeze(
            self._source, self._source_id, await _cluster_id(destination), destination.session
        )
        began = self._now()
        try:
            async with asyncio.timeout(limit_s):
                await freeze.begin()
                await self._finish(freeze)
        except BaseException as error:
            await _uninterrupted(freeze.undo(self._options.report))
            if isinstance(error, TimeoutError):
                raise MigrationFailed(
                    f"the takeover did not finish within {limit_s:g} s. Try again, perhaps with a"
                    " longer --max-pause."
                ) from error
            raise
        await _uninterrupted(self._release(freeze))
        self._options.report(
            f"took over at revision {self._follower.revision}, after a pause of"
            f" {self._now() - began:.2f} s. The source is frozen: switch the clients now."
        )

    async def _finish(self, freeze: Freeze) -> None:
        """Copy the rest from the frozen source."""
        final = await self._source_revision()
        while self._follower.revision < final:
            await self._follower.step(_POLL_S)
        if not await self._follower.copy_compaction():
            raise MigrationFailed("the source compacted a revision during the takeover: try again")
        if not (await self._leases.reconcile() and await self._users.is_verified()):
            raise MigrationFailed("leases or users changed during the takeover: try again")
        if not await freeze.holds() or await self._source_revision() != final:
            raise MigrationFailed("something disarmed the alarm that freezes the source: try again")
        await self._destination.require_session()
        if (reached := await revision_of(self._destination)) != final:
            raise MigrationFailed(
                f"the destination is at revision {reached}, and the source at {final}. {START_OVER}"
            )

    async def _release(self, freeze: Freeze) -> None:
        try:
            await self._destination.release()
        except RequestRefused:
            await freeze.undo(self._options.report)
            raise
        # A member that has not applied the release would reject a client's first write.
        with contextlib.suppress(RpcError):  # one that is down applies it when it returns
            await self._destination.within(_IN_STEP_S).catch_up()

    def _report(self, state: str, detail: str) -> None:
        if state != self._state or self._now() >= self._report_due:
            self._state, self._report_due = state, self._now() + _REPORT_INTERVAL_S
            self._options.report(f"{state}: {detail}")


async def _cluster_id(client: AsyncClient) -> int:
    return (await header_of(client)).cluster_id


async def _uninterrupted(step: Coroutine[None, None, None]) -> None:
    """Finish a bounded step despite cancellations, because half of it leaves nobody serving."""
    task = asyncio.ensure_future(step)
    while not task.done():
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.wait([task])
    task.result()
