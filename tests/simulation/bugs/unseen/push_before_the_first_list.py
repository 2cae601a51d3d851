"""A controller gives its cache 5 s to fill, and then pushes whatever routes it has to a proxy.

The twin waits until the first list has arrived.
Report: https://github.com/Kong/kubernetes-ingress-controller/pull/5483
"""

import asyncio
import threading
import time
from functools import partial

from kvstore.client import Client, prefix
from tests.simulation.bugs.unseen import retried_blocking
from tests.simulation.bugs.waiting import eventually

SYMPTOM = "the proxy lost a route that nobody deleted"
PLAN = "0 disconnect_worker@1.0/12"
IS_BLOCKING = True


def control(endpoints, push, is_fixed):
    routes, listed = {}, threading.Event()

    def refresh(client):
        nonlocal routes
        while True:
            found = retried_blocking(client.range, prefix("routes/"))
            routes = {route.key: route.value for route in found}
            listed.set()
            time.sleep(10)

    with Client(endpoints) as client:
        threading.Thread(target=refresh, args=(client,), daemon=True).start()
        if is_fixed:
            listed.wait()
        else:
            time.sleep(5)
        while True:
            push(routes)
            time.sleep(3)


async def scenario(world, is_fixed):
    configurations = []
    await world.client().put("routes/shop", "10.0.0.1")
    world.start(partial(control, world.endpoints, configurations.append, is_fixed))
    await asyncio.sleep(45)
    await world.heal()
    assert await eventually(lambda: configurations)
    assert all(b"routes/shop" in routes for routes in configurations), SYMPTOM
