"""A put, a read and a watch with plain gRPC. The argument is a member's address."""

import sys

import grpc

from kvstore.wire.pb import rpc_pb2, rpc_pb2_grpc

address = sys.argv[1].removeprefix("http://") if len(sys.argv) > 1 else "127.0.0.1:2379"
with grpc.insecure_channel(address, [("grpc.enable_http_proxy", 0)]) as channel:
    kv = rpc_pb2_grpc.KVStub(channel)
    put = kv.Put(rpc_pb2.PutRequest(key=b"language", value=b"python"))
    print("read:", kv.Range(rpc_pb2.RangeRequest(key=b"language")).kvs[0].value.decode())

    create = rpc_pb2.WatchCreateRequest(key=b"language", start_revision=put.header.revision)
    watch = rpc_pb2_grpc.WatchStub(channel)
    responses = watch.Watch(iter([rpc_pb2.WatchRequest(create_request=create)]))
    changes = next(response for response in responses if response.events)
    print("watched:", changes.events[0].kv.value.decode())
