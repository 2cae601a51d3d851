"""A database's primary keeps its role when the store does not respond to its renewals.

A watchdog bounds each cycle, but the loop goes on feeding it. The twin demotes itself.
Report: https://github.com/patroni/patroni/issues/308
"""

import time
from functools import partial

from kvstore.client import Client, Get, Put, RpcError, Version
from tests.simulation.bugs.waiting import run_staggered

SYMPTOM = "a former primary acknowledged a write"
PLAN = "0 disconnect_worker@1.2+1/70"
IS_BLOCKING = True

TTL_S, LOOP_WAIT_S, WATCHDOG_S = 30, 10, 25


class Node:
    def __init__(self, client):
        self.client, self.lease_id = client, 0

    def lead(self):
        """Renew or take the leader key. Return the epoch, or 0 if another node has it."""
        if not self.lease_id or not self.client.keep_alive_once(self.lease_id):
            self.lease_id = self.client.grant(TTL_S).lease_id
        take = [Put("leader", "", lease=self.lease_id), Get("leader")]
        leader = self.client.txn([Version("leader") == 0], take, [Get("leader")])[-1][0]
        return leader.create_revision if leader.lease == self.lease_id else 0


def run_node(endpoints, acknowledged, is_fixed):
    with Client(endpoints) as client:
        node, epoch = Node(client), 0
        for _ in range(6):
            deadline = time.monotonic() + WATCHDOG_S
            try:
                epoch = node.lead()
            except RpcError:
                if is_fixed:
                    epoch = 0
            if epoch and time.monotonic() < deadline:
                acknowledged.append(epoch)
            time.sleep(LOOP_WAIT_S)


async def scenario(world, is_fixed):
    acknowledged = []
    node = partial(run_node, world.endpoints, acknowledged, is_fixed)
    await run_staggered(world, node, node)
    assert acknowledged == sorted(acknowledged), SYMPTOM
