"""A job's claim holds the time at which it was made, and may be taken over after 30 s.

A slow worker then reports its result as well. The twin reports only if the claim is still its own.
Reports: https://github.com/bslatkin/dpxdt/issues/46 and
https://github.com/collectiveidea/delayed_job/issues/554
"""

import contextlib
import time
import uuid
from datetime import UTC, datetime, timedelta
from functools import partial

from kvstore.client import Client, Delete, ModRevision, Put, RpcError
from tests.simulation.bugs.waiting import run_staggered

SYMPTOM = "the job was completed twice"
PLAN = "0 pause_worker@1.2+1/60"
IS_BLOCKING = True

MAX_RUN_TIME = timedelta(seconds=30)


def is_claimed(job):
    return (
        job.value and datetime.now(UTC) < datetime.fromisoformat(job.value.decode()) + MAX_RUN_TIME
    )


def work(endpoints, is_fixed):
    with Client(endpoints) as client:
        for _ in range(10):
            with contextlib.suppress(RpcError):
                if (job := client.get("jobs/1")) is None:
                    return
                claim = Put(job.key, datetime.now(UTC).isoformat())
                is_unchanged = ModRevision(job.key) == job.mod_revision
                if not is_claimed(job) and (claimed := client.txn([is_unchanged], [claim])):
                    time.sleep(3)
                    is_mine = ModRevision(job.key) == claimed.header.revision
                    result = Put(f"results/{uuid.uuid4()}", "")
                    client.txn([is_mine] if is_fixed else [], [result, Delete(job.key)])
            time.sleep(5)


async def scenario(world, is_fixed):
    await world.client().put("jobs/1", "")
    worker = partial(work, world.endpoints, is_fixed)
    await run_staggered(world, worker, worker)
    assert len(world.contents("results/")) <= 1, SYMPTOM
