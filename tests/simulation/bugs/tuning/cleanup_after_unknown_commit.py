"""A writer uploads a file, commits its name, and deletes the file if the commit raises an error.

After a timeout the commit may have happened. The twin cleans up only after a definite failure.
Report: https://github.com/matrixorigin/matrixone/issues/25591
"""

import asyncio
import uuid
from functools import partial

from kvstore.client import OutcomeUnknown, RpcError

SYMPTOM = "the catalog names a file that was deleted"
PLAN = "0 lose_response@1.1"
IS_BLOCKING = False


async def publish(client, bucket, is_fixed):
    for _ in range(3):
        name = uuid.uuid4().hex.encode()
        bucket.add(name)
        try:
            await client.put("tables/orders", name)
        except RpcError as error:
            if not (is_fixed and isinstance(error, OutcomeUnknown)):
                bucket.remove(name)
            await asyncio.sleep(5)
        else:
            return


async def scenario(world, is_fixed):
    bucket = set()
    await world.run(*(partial(publish, world.client(), bucket, is_fixed) for _ in range(2)))
    assert all(event.kv.value in bucket for event in world.history("tables/")), SYMPTOM
