"""Check that floods are found and contained: `python -m tests.e2e.top_floods [FLOOD...]`.

Each flood has a user of its own, beside a polite one. First `top` must list the cause first. Then
many threads flood a member whose quota is nearly used, without and with caps and limits. With them,
no request of the polite user may fail, nor its lease lapse.
"""

import json
import sys
import threading
import urllib.request
from base64 import b64encode
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import count

import grpc

from kvstore.client import EVERYTHING, Client, Put
from kvstore.wire.pb import rpc_pb2, rpc_pb2_grpc
from tests.support.clusters.process import KVSTORED, ClusterProcess

FLOOD_S = 4.0
HEAVY_FLOOD_S = 8.0
HEAVY_THREADS = 16
HOARDED_LEASES = 16_000
"""Enough to fill the quota. A slow machine needs longer than `HEAVY_FLOOD_S` for them."""
JSON_BODY = json.dumps({"key": b64encode(b"j").decode(), "unknown": [{}] * 100_000}).encode()
"""Encoded once: that holds the GIL, which the polite user's threads need too."""
TIMEOUT_S = 3
"""The polite user's timeout, and the TTL of its lease."""
SMALL_QUOTA = ("--quota-backend-bytes=2000000", "--auto-compaction-retention=10s")
"""The keys for the lists take three quarters of it."""


class User:
    """Each method in `FLOODS` and `HOARDS` sends one round of a flood."""

    def __init__(self, endpoint: str, name: str, compares_per_txn: int = 1) -> None:
        self._endpoint = endpoint
        self._compares_per_txn = compares_per_txn
        self._numbers = count()
        self.grants_sent = 0
        self.channel = grpc.insecure_channel(endpoint, [("grpc.use_local_subchannel_pool", 1)])
        self._kv, self._auth = (
            rpc_pb2_grpc.KVStub(self.channel),
            rpc_pb2_grpc.AuthStub(self.channel),
        )
        self._leases = rpc_pb2_grpc.LeaseStub(self.channel)
        self._login = rpc_pb2.AuthenticateRequest(name=name, password="p")
        self._token = (("token", self._auth.Authenticate(self._login).token),)

    def put(self) -> None:
        self._kv.Put(rpc_pb2.PutRequest(key=b"polite"), metadata=self._token)

    def grant(self) -> int:
        request = rpc_pb2.LeaseGrantRequest(TTL=TIMEOUT_S)
        return self._leases.LeaseGrant(request, TIMEOUT_S, self._token).ID

    def renew(self, lease: int) -> bool:
        requests = iter([rpc_pb2.LeaseKeepAliveRequest(ID=lease)])
        return next(self._leases.LeaseKeepAlive(requests, TIMEOUT_S, self._token)).TTL > 0

    def use_every_service(self) -> None:
        options = {"timeout": TIMEOUT_S, "metadata": self._token}
        self._auth.Authenticate(self._login, TIMEOUT_S)
        create = rpc_pb2.WatchRequest(create_request={"key": b"polite"})
        stream = rpc_pb2_grpc.WatchStub(self.channel).Watch(iter([create]), 60, self._token)
        next(stream)
        self._kv.Put(rpc_pb2.PutRequest(key=b"polite"), **options)
        assert next(stream).events
        stream.cancel()
        self._kv.Range(rpc_pb2.RangeRequest(key=b"polite"), **options)
        self.grant()

    def leases(self) -> None:
        grant, request = self._leases.LeaseGrant.future, rpc_pb2.LeaseGrantRequest(TTL=3600)
        self.grants_sent += 20
        for call in [grant(request, metadata=self._token) for _ in range(20)]:
            call.result()

    def keys(self) -> None:
        puts = [{"request_put": {"key": b"noisy/%d" % next(self._numbers)}} for _ in range(128)]
        self._kv.Txn(rpc_pb2.TxnRequest(success=puts), metadata=self._token)

    def values(self) -> None:
        request = rpc_pb2.PutRequest(key=b"noisy/%d" % next(self._numbers), value=bytes(50_000))
        self._kv.Put(request, metadata=self._token)

    def lists(self) -> None:
        self._kv.Range(rpc_pb2.RangeRequest(key=b"k", range_end=b"l"), metadata=self._token)

    def compares(self) -> None:
        request = rpc_pb2.TxnRequest()
        for _ in range(self._compares_per_txn):
            request.compare.add(key=b"k", range_end=b"l", target="MOD", result="GREATER")
        request.success.add().request_put.key = b"noisy/done"
        self._kv.Txn(request, metadata=self._token)

    def wide_txns(self) -> None:
        request = rpc_pb2.TxnRequest()
        for number in range(128):
            request.success.add().request_put.key = b"noisy/%d" % number
        self._kv.Txn(request, metadata=self._token)

    def logins(self) -> None:
        for call in [self._auth.Authenticate.future(self._login) for _ in range(50)]:
            call.result()

    def watches(self) -> None:
        create = rpc_pb2.WatchRequest(create_request=rpc_pb2.WatchCreateRequest(key=b"quiet"))
        stream = rpc_pb2_grpc.WatchStub(self.channel).Watch(
            iter([create] * 500), metadata=self._token
        )
        for _ in range(500):
            next(stream)
        stream.cancel()

    def json_bodies(self) -> None:
        url, headers = f"http://{self._endpoint}/v3/kv/range", {"Authorization": self._token[0][1]}
        urllib.request.urlopen(urllib.request.Request(url, JSON_BODY, headers), timeout=60).close()


FLOODS = ("lists", "compares", "wide_txns", "logins", "watches", "json_bodies")
HOARDS = ("leases", "keys", "values")
"""These get no rate limit, so that the caps alone must contain them."""


def _repeat(work: Callable[[], None], pause_s: float, stop: threading.Event) -> None:
    while not stop.wait(pause_s):
        work()


def _add_users(root: Client, *names: str) -> None:
    for name in names:
        root.user_add(name, "p")
        root.user_grant_role(name, "all")


def _is_listed_first(endpoint: str, root: Client, flood: str) -> bool:
    names, stop = (flood, f"beside {flood}"), threading.Event()
    _add_users(root, *names)
    noisy, polite = (User(endpoint, name) for name in names)
    with noisy.channel, polite.channel, ThreadPoolExecutor(3) as pool:
        jobs = [pool.submit(_repeat, polite.put, 0.05, stop) for _ in range(2)]
        jobs.append(pool.submit(_repeat, getattr(noisy, flood), 0.0, stop))
        stop.wait(FLOOD_S)
        stop.set()
        for job in jobs:
            job.result()
    listed = [client for client in root.top_clients().clients if client.user in names]
    print(", ".join(f"{client.user}: {client.load.loop_share:.1%}" for client in listed))
    return listed[0].user == flood


def _count_outcomes(work: Callable[[], object], pause_s: float, stop: threading.Event) -> Counter:
    outcomes = Counter()
    while not stop.wait(pause_s):
        try:
            outcomes["lease lapsed" if work() is False else "ok"] += 1
        except grpc.RpcError as error:
            outcomes[error.details()] += 1
        except OSError as error:
            outcomes[str(error)] += 1
    return outcomes


def _does_harm(flood: str, *, is_capped: bool) -> bool:
    stop = threading.Event()
    # The member ends first, and with it the requests that still wait for their limit.
    with (
        ThreadPoolExecutor(HEAVY_THREADS + 2) as pool,
        _member(*SMALL_QUOTA, "--rate-limit-time") as (endpoint, root),
    ):
        _add_users(root, "noisy", "polite")
        if is_capped:
            root.cap_user("noisy", leases=100, watchers=100)
            root.cap_prefix("noisy/", keys=1000, size_bytes=120_000)
            if flood not in HOARDS:
                root.rate_limit_set("noisy", requests_per_s=2, bytes_per_s=1_000_000)
                stop.wait(0.5)  # a limit holds from the member's next tick on
        noisy, polite = User(endpoint, "noisy", compares_per_txn=128), User(endpoint, "polite")
        lease = polite.grant()
        floods = [
            pool.submit(_count_outcomes, getattr(noisy, flood), 0.0, stop)
            for _ in range(HEAVY_THREADS)
        ]
        works = polite.use_every_service, lambda: polite.renew(lease)
        jobs = [pool.submit(_count_outcomes, work, 0.1, stop) for work in works]
        stop.wait(HEAVY_FLOOD_S)
        while flood == "leases" and noisy.grants_sent < HOARDED_LEASES:
            stop.wait(1.0)
        stop.set()
        outcomes = sum((job.result() for job in jobs), Counter())
    noisy.channel.close()
    polite.channel.close()
    rounds = sum((job.result() for job in floods), Counter())
    served = f"{rounds['ok']} of {rounds.total()} rounds served"
    print(f"{flood}, {'capped' if is_capped else 'uncapped'}: {served}; polite: {dict(outcomes)}")
    return set(outcomes) != {"ok"}


@contextmanager
def _member(*flags: str) -> Iterator[tuple[str, Client]]:
    with ClusterProcess(KVSTORED, flags=["--bcrypt-cost=4", *flags]) as cluster:
        (endpoint,) = cluster.endpoints
        with Client(endpoint) as client:
            for first in range(0, 10_000, 125):
                client.txn(success=[Put(f"k{first + number}", "v" * 100) for number in range(125)])
            client.role_add("all")
            client.role_grant_permission("all", EVERYTHING, "readwrite")
            client.user_add("root", "p")
            client.user_grant_role("root", "root")
            client.auth_enable()
        with Client(endpoint, user="root", password="p") as root:
            yield endpoint, root


def main(floods: list[str]) -> int:
    with _member() as (endpoint, root):
        failures = sum(not _is_listed_first(endpoint, root, flood) for flood in floods)
    harmful = [flood for flood in floods if _does_harm(flood, is_capped=False)]
    print(f"harmful without caps and limits: {', '.join(harmful) or 'none, which proves nothing'}")
    return failures + (not harmful) + sum(_does_harm(flood, is_capped=True) for flood in floods)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:] or [*FLOODS, *HOARDS]))
