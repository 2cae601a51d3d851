"""A candidate compares the time in the leader's record with its own wall clock.

If its clock is ahead, it takes over from a leader that is still entitled to act. The twin measures
for how long it has seen the same record.
Report: https://github.com/kubernetes/client-go/issues/448, where the maintainers refuse this design
"""

import asyncio
import contextlib
import time
from functools import partial

from kvstore.client import ModRevision, Put, RpcError
from tests.simulation.bugs.waiting import run_staggered

SYMPTOM = "two leaders at once"
PLAN = "0 clock_ahead@2.2/20"
IS_BLOCKING = False

LEASE_S, RENEW_DEADLINE_S, RETRY_S = 15, 10, 2


async def campaign(client, name, terms, is_fixed):
    written, first_seen = None, {}
    for _ in range(12):
        with contextlib.suppress(RpcError):
            record = await client.get("leader")
            revision = record.mod_revision if record else 0
            if is_fixed:
                age_s = time.monotonic() - first_seen.setdefault(revision, time.monotonic())
            else:
                age_s = time.time() - float(record.value) if record else 0
            if not record or revision == written or age_s > LEASE_S:
                sent_at, renewal = time.monotonic(), Put("leader", str(time.time()))
                if result := await client.txn([ModRevision("leader") == revision], [renewal]):
                    written = result.header.revision
                    terms.add(name, for_s=sent_at + RENEW_DEADLINE_S - time.monotonic())
        await asyncio.sleep(RETRY_S)


class Terms:
    """When each candidate considered itself the leader, in the test's time."""

    def __init__(self, world):
        self.world, self.spans = world, []

    def add(self, name, for_s):
        if for_s > 0:
            self.spans.append((name, self.world.now, self.world.now + for_s))

    def overlap(self):
        return any(
            name != other and start <= other_start < end
            for name, start, end in self.spans
            for other, other_start, _ in self.spans
        )


async def scenario(world, is_fixed):
    terms = Terms(world)
    await run_staggered(
        world, *(partial(campaign, world.client(), name, terms, is_fixed) for name in "ab")
    )
    assert not terms.overlap(), SYMPTOM
