# Generated from proto/etcd_api/replicas.proto by tools/generate_proto.py; do not edit.
from . import rpc_pb2 as _rpc_pb2  # must be defined first
from .pool import define as _define

DESCRIPTOR = _define(
    b'\n\x0ereplicas.proto\x12\tkvstorepb\x1a\trpc.proto"3\n\x15ReadReplicaAddRequest\x12\x1a\n\x08'
    b'peerURLs\x18\x01 \x03(\tR\x08peerURLs"\x1f\n\rDemoteRequest\x12\x0e\n\x02ID\x18\x01 \x01(\x04'
    b'R\x02ID2\x9e\x01\n\x0cReadReplicas\x12H\n\x03Add\x12 .kvstorepb.ReadReplicaAddRequest\x1a\x1f'
    b'.etcdserverpb.MemberAddResponse\x12D\n\x06Demote\x12\x18.kvstorepb.DemoteRequest\x1a .etcdser'
    b'verpb.MemberListResponseB\nZ\x08./etcdpbb\x06proto3',
    globals(),
)
