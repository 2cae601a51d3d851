"""An election in the style of Kubernetes, whose leader steps down only if a renewal is refused.

While its renewals get no response it goes on leading, and a candidate takes over after 15 s. In the
twin, each renewal entitles the leader to 10 s from when it was sent.
Report: https://github.com/kubernetes/kubernetes/pull/65094
"""

import asyncio
import contextlib
import math
import time
from functools import partial

from kvstore.client import ModRevision, Put, RpcError
from tests.simulation.bugs.waiting import run_staggered

SYMPTOM = "a deposed leader acted"
PLAN = "0 disconnect_worker@1.4+1/30"
IS_BLOCKING = False

LEASE_S, RENEW_DEADLINE_S, RETRY_S = 15, 10, 2


class Candidate:
    def __init__(self, client, is_fixed):
        self.client, self.is_fixed = client, is_fixed
        self.term, self.leads_until = 0, -math.inf
        self.seen, self.seen_at = None, 0.0
        self.written = None

    async def acquire_or_renew(self):
        record = await self.client.get("leader")
        revision = record.mod_revision if record else 0
        if revision != self.seen:
            self.seen, self.seen_at = revision, time.monotonic()
        is_mine = revision == self.written
        if not is_mine:
            self.leads_until = -math.inf
            if record and time.monotonic() < self.seen_at + LEASE_S:
                return
        sent_at = time.monotonic()
        result = await self.client.txn([ModRevision("leader") == revision], [Put("leader", "")])
        if result:
            self.written = result.header.revision
            self.term = self.term if is_mine else self.written
            self.leads_until = sent_at + RENEW_DEADLINE_S if self.is_fixed else math.inf

    async def campaign(self):
        while True:
            with contextlib.suppress(RpcError):
                await self.acquire_or_renew()
            await asyncio.sleep(RETRY_S)


async def control(client, actions, is_fixed):
    candidate = Candidate(client, is_fixed)
    async with asyncio.TaskGroup() as tasks:
        campaign = tasks.create_task(candidate.campaign())
        for _ in range(40):
            await asyncio.sleep(1)
            if time.monotonic() < candidate.leads_until:
                actions.append(candidate.term)
        campaign.cancel()


async def scenario(world, is_fixed):
    actions = []
    await run_staggered(
        world, *(partial(control, world.client(), actions, is_fixed) for _ in range(2))
    )
    assert actions == sorted(actions), SYMPTOM
