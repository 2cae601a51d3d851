"""The load generator for kvstore's own client; `history` describes its input and output.

This client stays with one member, so each holder begins at another, and sends one request at a
time. It is a process of its own, so that it shares no GIL with the proxy between the members.
"""

import itertools
import json
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import asdict

from kvstore.client import Client, KvstoreError, Timing, Tls, prefix
from kvstore_bench.drivers.go_client import Access
from kvstore_bench.failover.history import END, History, Plan, Request

_POLL_S = 0.1


def _connect(access: Access, plan: Plan, number: int) -> Client:
    first = number % len(access.endpoints)
    return Client(
        [*access.endpoints[first:], *access.endpoints[:first]],
        tls=Tls.from_files(ca=access.ca, certificate=access.certificate, key=access.key),
        user=access.user,
        password=access.password,
        timing=Timing(timeout_s=plan.timeout_s),
    )


def _send(client: Client, number: int, plan: Plan, stop: threading.Event) -> list[Request]:
    requests: list[Request] = []
    while not stop.wait(plan.holders / plan.requests_per_s):
        key = "" if len(requests) % 4 == 3 else f"{plan.prefix}{number}-{len(requests)}"
        sent_at, revision, error = time.time(), 0, ""
        try:
            revision = (client.put(key, key) if key else client.range(plan.prefix)).header.revision
        except KvstoreError as failure:
            error = type(failure).__name__
        requests.append(
            Request(
                sent_at=sent_at,
                ended_at=time.time(),
                client=number,
                key=key,
                revision=revision,
                error=error,
            )
        )
    return requests


def _hold(client: Client, plan: Plan, stop: threading.Event) -> list[float]:
    """Keep a lease, and return the times at which it had to be replaced."""
    lost_at = []
    while not stop.wait(_POLL_S):
        try:
            with client.lease(plan.lease_ttl_s) as lease:
                while not stop.wait(_POLL_S):
                    if lease.is_lost:
                        lost_at.append(time.time())
                        break
        except KvstoreError as failure:  # the fault that cost the last lease may go on
            print(f"no lease: {failure}", file=sys.stderr)
    return lost_at


def _watch(client: Client, plan: Plan) -> list[tuple[str, int]]:
    events = []
    with client.watch(prefix(plan.prefix), start_revision=1) as watch:
        for event in watch:
            key = event.kv.key.decode()
            events.append((key, event.kv.mod_revision))
            if key == plan.prefix + END:
                break
    return events


def main() -> None:
    """Run the plan on standard input."""
    fields = json.loads(sys.stdin.readline())
    plan, stop = Plan(**fields.pop("failover")), threading.Event()
    with ThreadPoolExecutor(3 * plan.holders) as pool, ExitStack() as stack:
        stack.callback(stop.set)
        clients = [
            stack.enter_context(_connect(Access(**fields), plan, number))
            for number in range(plan.holders)
        ]
        for client in clients:
            client.get(plan.prefix)
        senders = [pool.submit(_send, client, at, plan, stop) for at, client in enumerate(clients)]
        holders = [pool.submit(_hold, client, plan, stop) for client in clients]
        watches = [pool.submit(_watch, client, plan) for client in clients]
        print("{}", flush=True)
        sys.stdin.read()
        stop.set()
        requests = list(itertools.chain.from_iterable(sender.result() for sender in senders))
        lost = list(itertools.chain.from_iterable(holder.result() for holder in holders))
        clients[0].put(plan.prefix + END, "")
        print(json.dumps(asdict(History(requests, [watch.result() for watch in watches], lost))))


if __name__ == "__main__":
    main()
