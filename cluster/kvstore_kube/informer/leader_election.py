"""Leader election with a Lease (coordination.k8s.io): only the holder does the work.

`Election` is the pure decision logic, and `lead` is the loop around it. A lease expires when a
candidate has observed no renewal for its duration, by the candidate's own clock: clocks of
different machines are never compared. A holder that cannot renew in time stops before another may
start. If the holder's process is known to have exited, the lease is free immediately.
"""

import asyncio
import logging
import socket
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Self

from kvstore.base.clock import Clock, SystemClock
from kvstore.base.entropy import SystemEntropy
from kvstore_kube.informer.api import (
    Api,
    ApiError,
    Ignoring,
    Ref,
    Unreachable,
    is_already_exists,
    is_conflict,
    is_not_found,
)
from kvstore_kube.informer.resources import LEASES
from kvstore_kube.kube_api.objects import JsonObject, integer_at, object_at, string_at
from kvstore_kube.kube_api.times import micro_timestamp

logger = logging.getLogger(__name__)

_RELEASE_TIMEOUT_S = 5.0


@dataclass(frozen=True, slots=True, kw_only=True)
class ElectionTimes:
    """Election timing. `renew_within_s` must be less than `lease_s`, or two leaders may overlap."""

    lease_s: float = 15.0
    renew_within_s: float = 10.0
    retry_s: float = 2.0


class LeadershipLost(Exception):
    """The lease could not be renewed in time; another candidate may now be the leader."""


class Election:
    """A candidate's view of the lease, which determines its next write. Pure."""

    def __init__(
        self,
        identity: str,
        times: ElectionTimes,
        has_ended: Callable[[str], bool] = lambda _identity: False,
    ) -> None:
        self._identity = identity
        self._times = times
        self._has_ended = has_ended
        self._seen: JsonObject = {}
        self._seen_at = 0.0
        self.written: JsonObject | None = None
        """The Lease as this candidate's last attempt wrote it; None if that failed."""

    def observe(self, spec: JsonObject, now: float) -> None:
        """Record the lease's current spec. Expiry is measured from the last observed change."""
        if spec != self._seen:
            self._seen, self._seen_at = spec, now

    def next_spec(self, now: float, unix: float) -> JsonObject | None:
        """Return the spec that acquires or renews the lease; None if another candidate holds it."""
        holder = string_at(self._seen, "holderIdentity")
        stamp = micro_timestamp(unix)
        if holder == self._identity:
            return {**self._seen, "renewTime": stamp}
        ends_at = self._seen_at + integer_at(self._seen, "leaseDurationSeconds")
        if holder and now < ends_at and not self._has_ended(holder):
            return None
        return {
            "holderIdentity": self._identity,
            "leaseDurationSeconds": int(self._times.lease_s),
            "acquireTime": stamp,
            "renewTime": stamp,
            "leaseTransitions": integer_at(self._seen, "leaseTransitions") + bool(holder),
        }


@dataclass(frozen=True, slots=True)
class Candidate:
    """A process that competes for a lease."""

    api: Api
    clock: Clock
    identity: str
    lease_name: str
    namespace: str = "kube-system"
    times: ElectionTimes = ElectionTimes()
    has_ended: Callable[[str], bool] = lambda _identity: False
    """Returns whether the process with the given identity has definitely exited."""

    @classmethod
    def of(cls, api: Api, lease_name: str, *, namespace: str) -> Self:
        """Return a candidate with a new identity, which begins with the host's or pod's name."""
        identity = f"{socket.gethostname()}_{SystemEntropy().bits(64):016x}"
        return cls(api, SystemClock(), identity, lease_name, namespace)

    @property
    def ref(self) -> Ref:
        """The reference to the Lease object."""
        return Ref(LEASES, self.namespace, self.lease_name)


async def lead(candidate: Candidate, work: Callable[[], Awaitable[None]]) -> None:
    """Acquire the lease, run `work` while holding it, and release it afterwards.

    Raises:
        LeadershipLost: the lease could not be renewed; `work` has been cancelled.
    """
    election = Election(candidate.identity, candidate.times, candidate.has_ended)
    sent_at = candidate.clock.monotonic()
    while not await _try_once(candidate, election):
        await asyncio.sleep(candidate.times.retry_s)
        sent_at = candidate.clock.monotonic()
    logger.info("became leader of %s/%s", candidate.namespace, candidate.lease_name)
    is_lost = False
    try:
        async with asyncio.TaskGroup() as tasks:
            working = tasks.create_task(_do(work))
            renewing = tasks.create_task(_renew(candidate, election, sent_at))
            working.add_done_callback(lambda _: renewing.cancel())
    except* LeadershipLost:
        is_lost = True
    finally:
        if not is_lost:
            await _release(candidate)
    if is_lost:  # `except*` would wrap an exception raised inside it in a group
        raise LeadershipLost(f"the lease {candidate.lease_name} could not be renewed in time")


async def _do(work: Callable[[], Awaitable[None]]) -> None:
    await work()


async def _renew(candidate: Candidate, election: Election, renewed_at: float) -> None:
    """Keep renewing; raise `LeadershipLost` once the last successful renewal is too old."""
    clock, times = candidate.clock, candidate.times
    sent_at = renewed_at
    while (left_s := renewed_at + times.renew_within_s - clock.monotonic()) > 0:
        # The period includes the last attempt, so that a slow server leaves the next one more time.
        await asyncio.sleep(min(max(sent_at + times.retry_s - clock.monotonic(), 0.0), left_s))
        sent_at = clock.monotonic()
        try:
            async with asyncio.timeout(renewed_at + times.renew_within_s - sent_at):
                if await _try_once(candidate, election):
                    renewed_at = sent_at
        except TimeoutError:
            break
    raise LeadershipLost(candidate.lease_name)


async def _try_once(candidate: Candidate, election: Election) -> bool:
    try:
        return await _write(candidate, election)
    except (ApiError, Unreachable) as error:
        is_race = isinstance(error, ApiError) and (is_conflict(error) or is_already_exists(error))
        level = logging.INFO if is_race else logging.WARNING
        logger.log(level, "lease %s not written: %s", candidate.lease_name, error)
        return False


async def _write(candidate: Candidate, election: Election) -> bool:
    """Acquire or renew the lease. A renewal takes one request, unless another client wrote it."""
    api, clock = candidate.api, candidate.clock
    lease, election.written = election.written, None
    if lease is not None:
        with Ignoring(is_conflict, is_not_found):
            return await _update(candidate, election, lease)
    try:
        lease = await api.get(candidate.ref)
    except ApiError as error:
        if not is_not_found(error):
            raise
        spec = election.next_spec(clock.monotonic(), clock.unix())
        metadata = {"name": candidate.lease_name, "namespace": candidate.namespace}
        lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata}
        election.written = await api.create(LEASES, {**lease, "spec": spec})
        election.observe(object_at(election.written, "spec"), clock.monotonic())
        return True
    election.observe(object_at(lease, "spec"), clock.monotonic())
    return await _update(candidate, election, lease)


async def _update(candidate: Candidate, election: Election, lease: JsonObject) -> bool:
    clock = candidate.clock
    spec = election.next_spec(clock.monotonic(), clock.unix())
    if spec is None:
        return False
    election.written = await candidate.api.update(LEASES, {**lease, "spec": spec})
    election.observe(object_at(election.written, "spec"), clock.monotonic())
    return True


async def _release(candidate: Candidate) -> None:
    """Release the lease if we still hold it, so that the next candidate need not wait."""
    try:
        async with asyncio.timeout(_RELEASE_TIMEOUT_S):
            while not await _try_release(candidate):
                pass  # conflict with our own last renewal: retry
    except (ApiError, Unreachable, TimeoutError) as error:
        logger.info("lease %s not released: %s", candidate.lease_name, error)


async def _try_release(candidate: Candidate) -> bool:
    lease = await candidate.api.get(candidate.ref)
    if string_at(lease, "spec", "holderIdentity") != candidate.identity:
        return True
    spec = {**lease["spec"], "holderIdentity": "", "leaseDurationSeconds": 1}
    with Ignoring(is_conflict):
        await candidate.api.update(LEASES, {**lease, "spec": spec})
        return True
    return False
