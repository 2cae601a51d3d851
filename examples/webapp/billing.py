"""The scheduler: it turns each order into one invoice, and numbers the invoices without gaps.

Every worker of every replica runs it, and the one that is elected does the work. `schedule` is for
threads and greenlets, and `schedule_async` is the same for asyncio.
"""

import json
import logging
import os
from collections.abc import Mapping
from contextlib import aclosing

from kvstore.client import (
    AsyncClient,
    Client,
    Delete,
    Election,
    KeyValue,
    OutcomeUnknown,
    Put,
    TooManyRequests,
    Unavailable,
    prefix,
)

ELECTION = "elections/billing"
ORDERS, INVOICES = prefix("orders/"), prefix("invoices/")
OUTAGES = (Unavailable, OutcomeUnknown, TooManyRequests)
INTERVAL_S = 1.0
logger = logging.getLogger(__name__)


def is_paused(config: Mapping[bytes, bytes]) -> bool:
    """Whether an operator has paused billing. Reading a cache sends no request."""
    return config.get(b"config/billing") == b"paused"


def bill(order: KeyValue, *, number: int, token: int) -> list[Put | Delete]:
    """Return the writes that replace an order with its invoice."""
    invoice = {"order": json.loads(order.value), "term": token}
    return [Put(f"invoices/{number:08}", json.dumps(invoice)), Delete(order.key)]


def schedule(client: Client, election: Election, config: Mapping[bytes, bytes]) -> None:
    """Bill the orders whenever this worker leads, until `election.cancel()`."""
    for term in election.terms(str(os.getpid())):
        try:
            # Only the leader writes invoices, so it can keep their number in memory.
            number = client.range(INVOICES, count_only=True).count
            while not term.wait_lost(INTERVAL_S):
                if is_paused(config):
                    continue
                for order in client.range(ORDERS, limit=100):
                    number += 1
                    # `term.held` is the fence: the store refuses the writes of a former leader.
                    client.txn([term.held], bill(order, number=number, token=term.token))
        except OUTAGES as error:
            # The last write may still arrive. Ending the term fences it too.
            logger.warning("giving up the term: %s", error)


async def schedule_async(client: AsyncClient, config: Mapping[bytes, bytes]) -> None:
    """Do what `schedule` does, until the task is canceled."""
    async with aclosing(client.election(ELECTION).terms(str(os.getpid()))) as terms:
        async for term in terms:
            try:
                number = (await client.range(INVOICES, count_only=True)).count
                while not await term.wait_lost(INTERVAL_S):
                    if is_paused(config):
                        continue
                    for order in await client.range(ORDERS, limit=100):
                        number += 1
                        await client.txn([term.held], bill(order, number=number, token=term.token))
            except OUTAGES as error:
                logger.warning("giving up the term: %s", error)
