"""Check that `top` lists the cause of each kind of flood first: `python -m tests.e2e.top_floods`.

Each flood has a user of its own, beside a polite one who sends many small puts.
"""

import json
import sys
import threading
import urllib.request
from base64 import b64encode
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import grpc

from kvstore.client import EVERYTHING, Client, Put
from kvstore.wire.pb import rpc_pb2, rpc_pb2_grpc
from tests.support.clusters.process import KVSTORED, ClusterProcess

FLOOD_S = 4.0


class User:
    """Each method in `FLOODS` sends one round of a flood."""

    def __init__(self, endpoint: str, name: str) -> None:
        self._endpoint = endpoint
        self.channel = grpc.insecure_channel(endpoint, [("grpc.use_local_subchannel_pool", 1)])
        self._kv, self._auth = (
            rpc_pb2_grpc.KVStub(self.channel),
            rpc_pb2_grpc.AuthStub(self.channel),
        )
        self._login = rpc_pb2.AuthenticateRequest(name=name, password="p")
        self._token = (("token", self._auth.Authenticate(self._login).token),)

    def put(self) -> None:
        self._kv.Put(rpc_pb2.PutRequest(key=b"polite"), metadata=self._token)

    def lists(self) -> None:
        self._kv.Range(rpc_pb2.RangeRequest(key=b"k", range_end=b"l"), metadata=self._token)

    def compares(self) -> None:
        request = rpc_pb2.TxnRequest()
        request.compare.add(key=b"k", range_end=b"l", target="MOD", result="GREATER")
        request.success.add().request_put.key = b"done"
        self._kv.Txn(request, metadata=self._token)

    def wide_txns(self) -> None:
        request = rpc_pb2.TxnRequest()
        for number in range(128):
            request.success.add().request_put.key = b"w%d" % number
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
        body = json.dumps({"key": b64encode(b"j").decode(), "unknown": [{}] * 100_000}).encode()
        url, headers = f"http://{self._endpoint}/v3/kv/range", {"Authorization": self._token[0][1]}
        urllib.request.urlopen(urllib.request.Request(url, body, headers), timeout=60).close()


FLOODS = ("lists", "compares", "wide_txns", "logins", "watches", "json_bodies")


def _repeat(work: Callable[[], None], pause_s: float, stop: threading.Event) -> None:
    while not stop.wait(pause_s):
        work()


def _is_listed_first(endpoint: str, root: Client, flood: str) -> bool:
    names, stop = (flood, f"beside {flood}"), threading.Event()
    for name in names:
        root.user_add(name, "p")
        root.user_grant_role(name, "all")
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


def main() -> int:
    with ClusterProcess(KVSTORED, flags=["--bcrypt-cost=4"]) as cluster:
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
            return sum(not _is_listed_first(endpoint, root, flood) for flood in FLOODS)


if __name__ == "__main__":
    sys.exit(main())
