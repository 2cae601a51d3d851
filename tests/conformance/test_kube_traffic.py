"""Replays a real kube-apiserver's storage requests; etcd and our server must respond alike.

The recording covers a whole run of kube-apiserver 1.33 on an empty cluster: startup, then three
ConfigMaps that are created, listed in pages, updated and deleted. It was made by
`tests/interop/peers/kube_apiserver/record.py`.
"""

import base64
import gzip
import queue
import threading
from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest
from google.protobuf.message import Message

from kvstore.wire.pb import rpc_pb2, rpc_pb2_grpc
from tests.support.clusters.process import KVSTORED, ClusterProcess, Program

pytestmark = [pytest.mark.slow, pytest.mark.etcd]

RECORDING = Path(__file__).parent / "recorded" / "kube_apiserver_1_33.txt.gz"
TIMEOUT_S = 30.0
WATCH = "/etcdserverpb.Watch/Watch"
LAST = b"~the last key of all"
"""A sentinel key under every watched prefix; once its event arrives, all earlier ones have."""


def requests() -> list[tuple[str, bytes]]:
    lines = gzip.decompress(RECORDING.read_bytes()).decode().splitlines()
    pairs = (line.partition(" ") for line in lines)
    return [(method, base64.b64decode(request)) for method, _, request in pairs]


class Store:
    """One server on which the recording is replayed."""

    def __init__(self, endpoint: str) -> None:
        self._channel = grpc.insecure_channel(endpoint)
        self._kv = rpc_pb2_grpc.KVStub(self._channel)  # type: ignore[no-untyped-call]
        self._maintenance = rpc_pb2_grpc.MaintenanceStub(self._channel)  # type: ignore[no-untyped-call]
        self._watch_stub = rpc_pb2_grpc.WatchStub(self._channel)  # type: ignore[no-untyped-call]
        self._watches: list[tuple[rpc_pb2.WatchRequest, Iterator[rpc_pb2.WatchResponse]]] = []
        self._ends: list[queue.Queue[rpc_pb2.WatchRequest | None]] = []

    def send(self, method: str, raw: bytes) -> Message | None:
        """Send a request; return its response without server-specific fields."""
        match method.rpartition("/")[2]:
            case "Range":
                return masked(self._kv.Range(rpc_pb2.RangeRequest.FromString(raw), TIMEOUT_S))
            case "Txn":
                return masked(self._kv.Txn(rpc_pb2.TxnRequest.FromString(raw), TIMEOUT_S))
            case "Status":
                status = self._maintenance.Status(rpc_pb2.StatusRequest(), TIMEOUT_S)
                assert status.dbSize > 0
                assert status.version.startswith("3.")
                return None
            case "Watch":
                self._watch(rpc_pb2.WatchRequest.FromString(raw))
                return None
            case _:
                raise AssertionError(f"{method} is not replayed")

    def _watch(self, request: rpc_pb2.WatchRequest) -> None:
        if not request.HasField("create_request"):
            return
        outgoing: queue.Queue[rpc_pb2.WatchRequest | None] = queue.Queue()
        outgoing.put(request)
        stream = self._watch_stub.Watch(
            iter(outgoing.get, None), timeout=2 * TIMEOUT_S, metadata=(("hasleader", "true"),)
        )
        assert next(stream).created
        self._ends.append(outgoing)
        self._watches.append((request, stream))

    def events(self) -> list[tuple[bytes, list[str]]]:
        """Return the events that each watch has received so far."""
        for key in sorted({request.create_request.key for request, _ in self._watches}):
            self._kv.Put(rpc_pb2.PutRequest(key=key + LAST), TIMEOUT_S)
        return [
            (request.create_request.key, list(events_of(stream)))
            for request, stream in self._watches
        ]

    def close(self) -> None:
        for end in self._ends:
            end.put(None)
        self._channel.close()


def events_of(stream: Iterator[rpc_pb2.WatchResponse]) -> Iterator[str]:
    for response in stream:
        assert not response.canceled, response
        for event in response.events:
            if event.kv.key.endswith(LAST):
                return
            yield str(event)


def masked(response: "rpc_pb2.RangeResponse | rpc_pb2.TxnResponse") -> Message:
    for field in ("cluster_id", "member_id", "raft_term"):
        response.header.ClearField(field)
    return response


@pytest.fixture
def stores(reference_etcd: Program) -> Iterator[list[Store]]:
    with ClusterProcess(KVSTORED, 1) as ours, ClusterProcess(reference_etcd, 1) as theirs:
        both = [Store(ours.endpoints[0]), Store(theirs.endpoints[0])]
        try:
            yield both
        finally:
            for store in both:
                store.close()


def test_kube_apiserver_traffic_gets_the_same_responses_as_from_etcd(stores: list[Store]) -> None:
    ours, theirs = stores
    recorded = requests()
    for number, (method, raw) in enumerate(recorded):
        assert ours.send(method, raw) == theirs.send(method, raw), (number, method)
    found: dict[str, list[tuple[bytes, list[str]]]] = {}
    threads = [
        threading.Thread(target=lambda name=name, store=store: found.update({name: store.events()}))
        for name, store in (("ours", ours), ("theirs", theirs))
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(3 * TIMEOUT_S)
    assert found["ours"] == found["theirs"]
    changed = [key for key, events in found["ours"] if len(events) > 2]
    assert b"/registry/configmaps/" in changed, "the recording shows how things change"
