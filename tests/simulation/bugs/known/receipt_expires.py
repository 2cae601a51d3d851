"""A payment is made idempotent by a receipt that expires after a minute.

A retry that comes later pays again. The twin keeps the receipt.
Report: https://github.com/akash-network/console/pull/3449, a review of a key that expires while the
outcome is unknown. No report of an incident was found.
"""

import time
import uuid
from functools import partial

from kvstore.client import Client, Put, RpcError, Version

SYMPTOM = "the order was paid twice"
PLAN = "0 lose_response@1.2 pause_worker@1.2/90"
IS_BLOCKING = True


def pay(endpoints, order, is_fixed):
    with Client(endpoints) as client:
        while True:
            try:
                receipt = Put(f"receipts/{order}", "", lease=0 if is_fixed else client.grant(60))
                payment = Put(f"payments/{uuid.uuid4()}", order)
                client.txn([Version(f"receipts/{order}") == 0], [receipt, payment])
            except RpcError:
                time.sleep(5)
            else:
                return


async def scenario(world, is_fixed):
    await world.run(partial(pay, world.endpoints, "order-1", is_fixed))
    assert len(world.contents("payments/")) == 1, SYMPTOM
