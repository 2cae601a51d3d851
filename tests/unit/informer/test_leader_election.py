"""A lease expires by the observer's own clock, and never has two holders."""

import asyncio

import pytest

from kvstore.base.clock import SystemClock
from kvstore_kube.informer.api import Ref, Unreachable
from kvstore_kube.informer.leader_election import (
    Candidate,
    Election,
    ElectionTimes,
    LeadershipLost,
    lead,
)
from kvstore_kube.informer.resources import LEASES
from kvstore_kube.kube_api.objects import JsonObject, string_at
from kvstore_kube.kube_api.resource import Resource
from tests.support.controllers.fake_api import FakeApi, SettableClock

TIMES = ElectionTimes(lease_s=15, renew_within_s=10, retry_s=2)


def test_a_free_lease_is_acquired() -> None:
    spec = Election("me", TIMES).next_spec(now=0, unix=0)
    assert spec is not None
    assert spec["holderIdentity"] == "me"
    assert spec["leaseTransitions"] == 0


def test_a_held_lease_is_acquired_only_after_it_expires() -> None:
    me, other = Election("me", TIMES), Election("other", TIMES)
    held = other.next_spec(now=0, unix=0)
    assert held is not None
    me.observe(held, now=100)
    assert me.next_spec(now=114.9, unix=1e9) is None
    taken = me.next_spec(now=115, unix=1e9)
    assert taken is not None
    assert (taken["holderIdentity"], taken["leaseTransitions"]) == ("me", 1)


def test_a_renewal_restarts_the_wait_regardless_of_its_timestamps() -> None:
    me, other = Election("me", TIMES), Election("other", TIMES)
    held = other.next_spec(now=0, unix=0)
    assert held is not None
    me.observe(held, now=100)
    other.observe(held, now=0)
    renewed = other.next_spec(now=5, unix=5)
    assert renewed is not None
    me.observe(renewed, now=110)
    assert me.next_spec(now=124, unix=1e9) is None


def test_the_lease_of_an_exited_process_is_acquired_immediately() -> None:
    other = Election("other", TIMES)
    held = other.next_spec(now=0, unix=0)
    assert held is not None
    me = Election("me", TIMES, has_ended=lambda identity: identity == "other")
    me.observe(held, now=100)
    taken = me.next_spec(now=100, unix=1e9)
    assert taken is not None
    assert (taken["holderIdentity"], taken["leaseTransitions"]) == ("me", 1)


async def test_a_leader_works_and_releases_the_lease() -> None:
    clock = SettableClock()
    candidate = Candidate(FakeApi(clock), clock, "me", "controller", times=TIMES)
    holders = []

    async def work() -> None:
        lease = await candidate.api.get(candidate.ref)
        holders.append(string_at(lease, "spec", "holderIdentity"))

    await lead(candidate, work)
    assert holders == ["me"]
    lease = await candidate.api.get(candidate.ref)
    assert string_at(lease, "spec", "holderIdentity") == ""


async def test_a_leader_that_cannot_renew_stops_working() -> None:
    clock = SettableClock()
    api = FakeApi(clock)
    times = ElectionTimes(lease_s=0.3, renew_within_s=0.02, retry_s=0.01)
    candidate = Candidate(api, clock, "me", "controller", times=times)
    cancelled = asyncio.Event()

    async def work() -> None:
        api.fault = lambda _verb, _resource: "refuse"
        try:
            while True:
                clock.now += 0.01
                await asyncio.sleep(0.005)
        except asyncio.CancelledError:
            cancelled.set()
            raise

    with pytest.raises(LeadershipLost):
        await lead(candidate, work)
    assert cancelled.is_set()
    assert api.objects(LEASES)


class _HangingApi(FakeApi):
    """Rejects the first renewal, and hangs on later ones."""

    renewals = 0

    async def update(
        self, resource: Resource, body: JsonObject, *, subresource: str = ""
    ) -> JsonObject:
        self.renewals += 1
        if self.renewals > 1:
            await asyncio.Event().wait()
        raise Unreachable("refused")


@pytest.mark.slow
async def test_a_hanging_renewal_is_abandoned_at_the_deadline() -> None:
    clock = SystemClock()
    times = ElectionTimes(lease_s=2, renew_within_s=0.5, retry_s=0.45)
    candidate = Candidate(_HangingApi(SettableClock()), clock, "me", "controller", times=times)
    began = clock.monotonic()
    with pytest.raises(LeadershipLost):
        async with asyncio.timeout(10):
            await lead(candidate, asyncio.Event().wait)
    assert clock.monotonic() - began < 0.45 + 0.45 + 0.3


async def test_the_lease_is_released_despite_a_concurrent_renewal() -> None:
    clock = SettableClock()
    candidate = Candidate(FakeApi(clock), clock, "me", "controller", times=TIMES)
    update = candidate.api.update

    async def late(resource: Resource, body: JsonObject) -> JsonObject:
        """Let another write of ours arrive first."""
        candidate.api.update = update  # type: ignore[method-assign]
        lease = await candidate.api.get(candidate.ref)
        await update(resource, {**lease, "spec": {**lease["spec"], "renewTime": "later"}})
        return await update(resource, body)

    async def work() -> None:
        candidate.api.update = late  # type: ignore[method-assign,assignment]

    await lead(candidate, work)
    lease = await candidate.api.get(candidate.ref)
    assert string_at(lease, "spec", "holderIdentity") == ""


class _EditedApi(FakeApi):
    """Logs requests, and lets another client edit the lease after its second renewal."""

    def __init__(self, clock: SettableClock, edit: JsonObject) -> None:
        super().__init__(clock)
        self.edit = edit
        self.verbs: list[str] = []

    async def get(self, ref: Ref, subresource: str = "") -> JsonObject:
        self.verbs.append("get")
        return await super().get(ref, subresource)

    async def update(
        self, resource: Resource, body: JsonObject, *, subresource: str = ""
    ) -> JsonObject:
        self.verbs.append("update")
        self.clock.now += 1
        written = await super().update(resource, body)
        if self.verbs.count("update") == 2:
            self.put(resource, {**written, "spec": written["spec"] | self.edit})
        return written


@pytest.mark.parametrize(
    ("edit", "then"),
    [({"preferredHolder": "me"}, ["update", "update"]), ({"holderIdentity": "other"}, ["get"] * 2)],
)
async def test_a_renewal_reads_the_lease_only_after_a_conflict(
    edit: JsonObject, then: list[str]
) -> None:
    api = _EditedApi(SettableClock(), edit)
    candidate = Candidate(api, api.clock, "me", "controller", times=ElectionTimes(retry_s=0))

    async def work() -> None:
        while len(api.verbs) < 7:  # noqa: ASYNC110 - each turn of the loop is one renewal
            await asyncio.sleep(0)

    await lead(candidate, work)
    assert api.verbs[:7] == ["get", "update", "update", "update", "get", *then]
