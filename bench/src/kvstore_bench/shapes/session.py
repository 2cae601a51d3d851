"""A client of one server, over gRPC and the JSON gateway, that knows what it has stored there."""

import hashlib
import http.client
import json
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import closing
from itertools import count
from typing import Any

import grpc
from google.protobuf.json_format import MessageToDict
from google.protobuf.message import Message

from kvstore.wire.pb import rpc_pb2, rpc_pb2_grpc
from kvstore_bench.drivers import LoadFailed
from kvstore_bench.shapes.dataset import DIRECTORY_KEYS, Dataset, Prefix

TIMEOUT_S = 600.0
LARGE_KEY, LARGE_VALUE = b"/large", bytes(range(250)) * 4000
LEASE_OF_KEYS, LEASE_OF_SESSION = 1, 2
_LEASE_TTL_S = 24 * 3600
_OF_THE_MEMBER = ("cluster_id", "member_id", "raft_term")
"""The fields of a response's header in which two servers differ."""

Response = Message | dict[str, Any] | bytes | int
"""A message, a JSON object, the text of one, or what is comparable of another response."""


class Session:
    """The connections to one server."""

    def __init__(self, endpoint: str, dataset: Dataset) -> None:
        self.dataset = dataset
        self.created_at = self.first_version_at = self.second_version_at = 0
        """The revisions of the first object, and of the last one in each of its versions."""
        self.filled_at = 0
        self._endpoint = endpoint
        self._channel = grpc.insecure_channel(
            endpoint, [("grpc.max_receive_message_length", -1), ("grpc.enable_http_proxy", 0)]
        )
        self._http = http.client.HTTPConnection(endpoint, timeout=TIMEOUT_S)
        self._ranges = count()
        self.kv = rpc_pb2_grpc.KVStub(self._channel)
        self.leases = rpc_pb2_grpc.LeaseStub(self._channel)
        self.maintenance = rpc_pb2_grpc.MaintenanceStub(self._channel)

    def close(self) -> None:
        """Close the connections."""
        self._channel.close()
        self._http.close()

    def fill(self, prefixes: Collection[Prefix]) -> None:
        """Write the keys of these prefixes."""
        for lease in (LEASE_OF_KEYS, LEASE_OF_SESSION):
            self.leases.LeaseGrant(rpc_pb2.LeaseGrantRequest(ID=lease, TTL=_LEASE_TTL_S), TIMEOUT_S)
        if Prefix.OBJECTS in prefixes:
            first = self.write(self.dataset.writes(Prefix.OBJECTS))
            second = self.write(self.dataset.writes(Prefix.OBJECTS, version=2))
            self.created_at, self.first_version_at = first[0], first[-1]
            self.second_version_at = second[-1]
        if Prefix.QUEUE in prefixes:
            self.write(self.dataset.writes(Prefix.QUEUE))
            kept = Prefix.QUEUE.key(self.dataset.keys - DIRECTORY_KEYS)
            taken = rpc_pb2.DeleteRangeRequest(key=Prefix.QUEUE.value, range_end=kept)
            self.kv.DeleteRange(taken, TIMEOUT_S)
        if Prefix.LEASED in prefixes:
            self.write(self.dataset.writes(Prefix.LEASED, lease=LEASE_OF_KEYS))
        large = rpc_pb2.PutRequest(key=LARGE_KEY, value=LARGE_VALUE)
        self.filled_at = self.kv.Put(large, TIMEOUT_S).header.revision

    def write(self, txns: Iterable[rpc_pb2.TxnRequest]) -> list[int]:
        """Send transactions one at a time, and return their revisions."""
        return [self.kv.Txn(txn, TIMEOUT_S).header.revision for txn in txns]

    def under(self, prefix: bytes) -> rpc_pb2.RangeRequest:
        """Return a range of all keys with a prefix.

        Its end differs each time, or repetitions would only measure a cache of counts.
        """
        return rpc_pb2.RangeRequest(key=prefix, range_end=prefix + b"~%d" % next(self._ranges))

    def watch(
        self, watchers: Sequence[rpc_pb2.WatchCreateRequest], *, events: int
    ) -> list[Response]:
        """Create watchers on one stream, and return their events, a watcher after the other.

        Raises:
            LoadFailed: a watcher was canceled.
        """
        requests = (rpc_pb2.WatchRequest(create_request=watcher) for watcher in watchers)
        stream = rpc_pb2_grpc.WatchStub(self._channel).Watch(requests, TIMEOUT_S)
        received: dict[int, list[Response]] = {}
        try:
            for response in stream:
                if response.canceled:
                    raise LoadFailed(f"a watcher was canceled: {response}")
                received.setdefault(response.watch_id, []).extend(response.events)
                events -= len(response.events)
                if events <= 0 and len(received) == len(watchers):
                    break
        finally:
            stream.cancel()
        return [event for watch_id in sorted(received) for event in received[watch_id]]

    def http(self, path: str, request: Message | None = None) -> bytes:
        """Post a request as JSON, or get a page, and return the body of the response."""
        return _sent(self._http, path, request).read()

    def http_lines(self, path: str, request: Message) -> Iterator[bytes]:
        """Yield the lines of a streamed response, on a connection of its own."""
        with closing(http.client.HTTPConnection(self._endpoint, timeout=TIMEOUT_S)) as connection:
            yield from _sent(connection, path, request)


def _sent(
    connection: http.client.HTTPConnection, path: str, request: Message | None
) -> http.client.HTTPResponse:
    if request is None:
        connection.request("GET", path)
    else:
        fields = MessageToDict(request, preserving_proto_field_name=True)
        connection.request("POST", path, json.dumps(fields).encode())
    response = connection.getresponse()
    if response.status != http.HTTPStatus.OK:
        raise LoadFailed(f"{path}: status {response.status}, {response.read(500)!r}")
    return response


def digest(responses: Iterable[Response]) -> str:
    """Hash responses, after removing from them what identifies the member."""
    total = hashlib.sha256()
    for response in responses:
        if isinstance(response, Message):
            _mask_message(response)
            total.update(response.SerializeToString(deterministic=True))
        else:
            fields = json.loads(response) if isinstance(response, bytes) else response
            _mask_json(fields)
            total.update(json.dumps(fields, sort_keys=True).encode())
        total.update(b"\n")
    return total.hexdigest()[:16]


def _mask_message(response: Any) -> None:
    if "header" in response.DESCRIPTOR.fields_by_name:
        for name in _OF_THE_MEMBER:
            response.header.ClearField(name)


def _mask_json(response: object) -> None:
    if isinstance(response, dict):
        for name in _OF_THE_MEMBER:
            response.get("header", {}).pop(name, None)
