"""An agent that starts frees the addresses that no pod's status lists. A status is reported late.

The twin also keeps the addresses of the node's interfaces, which outlast the agent.
Report: https://github.com/antrea-io/antrea/issues/8239
"""

import itertools
import time
from functools import partial

from kvstore.client import Client, Delete, Get, ModRevision, Put, Version, prefix
from tests.simulation.bugs.unseen import retried_blocking

SYMPTOM = "two pods have the same address"
PLAN = "0 kill_worker@2.3+1/2"
IS_BLOCKING = True
PODS = (b"web", b"db", b"mail")


def sweep(client, interfaces, is_fixed):
    in_use = {status.value for status in retried_blocking(client.range, prefix("status/"))}
    if is_fixed:
        in_use.update(interfaces.values())
    for address in retried_blocking(client.range, prefix("addresses/")):
        if address.key not in in_use:
            is_same = ModRevision(address.key) == address.mod_revision
            retried_blocking(client.txn, [is_same], [Delete(address.key)])


def allocate(client, pod):
    hosts = itertools.count(1)
    while True:
        key = b"addresses/10.0.0.%d" % next(hosts)
        result = retried_blocking(client.txn, [Version(key) == 0], [Put(key, pod)], [Get(key)])
        if result.succeeded or result[0][0].value == pod:
            return key


def run_agent(endpoints, interfaces, is_fixed):
    with Client(endpoints) as client:
        sweep(client, interfaces, is_fixed)
        for pod in PODS:
            if pod not in interfaces:
                time.sleep(13)  # Until the pod is scheduled.
                interfaces[pod] = allocate(client, pod)


def report_status(endpoints, interfaces):
    reported = set()
    with Client(endpoints) as client:
        while True:
            for pod in sorted(interfaces.keys() - reported):
                retried_blocking(client.put, b"status/" + pod, interfaces[pod])
                reported.add(pod)
            time.sleep(10)


async def scenario(world, is_fixed):
    interfaces = {}
    world.start(partial(report_status, world.endpoints, interfaces))
    await world.run(partial(run_agent, world.endpoints, interfaces, is_fixed))
    assert len(set(interfaces.values())) == len(PODS), SYMPTOM
