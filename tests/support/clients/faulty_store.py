"""A gRPC proxy that makes a correct store faulty, to show that a check notices."""

import contextlib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc

from kvstore.wire.pb import rpc_pb2, rpc_pb2_grpc


class _Proxy(grpc.GenericRpcHandler):
    def __init__(self, channel: grpc.Channel) -> None:
        self._channel = channel
        self._kv = rpc_pb2_grpc.KVStub(channel)
        self._unanswered: set[bytes] = set()

    def service(self, handler_call_details: Any) -> Any:
        path = handler_call_details.method

        def forward(requests: Iterator[bytes], context: Any) -> Iterator[bytes]:
            if path in {"/etcdserverpb.KV/Range", "/etcdserverpb.KV/Put"}:
                request = next(requests)
                if (planted := self._planted(path, request)) is not None:
                    yield planted
                    return
                requests = iter([request])
            if path == "/etcdserverpb.KV/Txn":
                request = next(requests)
                if b"unanswered" in request and request not in self._unanswered:
                    self._unanswered.add(request)
                    self._kv.Txn(rpc_pb2.TxnRequest.FromString(request))
                    context.abort(grpc.StatusCode.UNAVAILABLE, "the response was lost")
                requests = iter([request])
            call = self._channel.stream_stream(path)(requests)
            context.add_callback(call.cancel)
            try:
                yield from call
            except grpc.RpcError:
                context.abort(call.code(), call.details())

        return grpc.stream_stream_rpc_method_handler(forward)

    def _planted(self, path: str, message: bytes) -> bytes | None:
        if path.endswith("Range"):
            read = rpc_pb2.RangeRequest.FromString(message)
            if read.key.endswith(b"stale") and (kvs := self._kv.Range(read).kvs):
                read.revision = kvs[0].create_revision  # the header's revision is the current one
                return bytes(self._kv.Range(read).SerializeToString())
            return None
        if rpc_pb2.PutRequest.FromString(message).value != b"lost":
            return None
        elsewhere = self._kv.Put(rpc_pb2.PutRequest(key=b"elsewhere"))
        return bytes(elsewhere.SerializeToString())


@contextlib.contextmanager
def faulty_store(endpoint: str) -> Iterator[str]:
    """Yield an endpoint in front of `endpoint`, with faults.

    A read of a key that ends in `stale` returns its first version. A put of the value `lost` is
    acknowledged with a new revision, but not applied. A transaction that mentions `unanswered` is
    applied but gets no response the first time, which a correct store may do as well.
    """
    with grpc.insecure_channel(endpoint) as channel, ThreadPoolExecutor(32) as threads:
        server = grpc.server(threads, handlers=[_Proxy(channel)])
        port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        try:
            yield f"127.0.0.1:{port}"
        finally:
            server.stop(None).wait()
