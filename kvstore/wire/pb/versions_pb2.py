# Generated from proto/etcd_api/versions.proto by tools/generate_proto.py; do not edit.
from . import rpc_pb2 as _rpc_pb2  # must be defined first
from .pool import define as _define

DESCRIPTOR = _define(
    b'\n\x0eversions.proto\x12\tkvstorepb\x1a\trpc.proto"\x1d\n\x1bClusterVersionStatusRequest"6\n'
    b'\x1aClusterVersionRaiseRequest\x12\x18\n\x07version\x18\x01 \x01(\rR\x07version"s\n\rMemberVe'
    b'rsion\x12\x0e\n\x02ID\x18\x01 \x01(\x04R\x02ID\x12\x12\n\x04name\x18\x02 \x01(\tR\x04name\x12'
    b'\x1f\n\x0bversion_max\x18\x03 \x01(\rR\nversionMax\x12\x1d\n\nis_joining\x18\x04 \x01(\x08R\t'
    b'isJoining"\xb7\x01\n\x16ClusterVersionResponse\x124\n\x06header\x18\x01 \x01(\x0b2\x1c.etcdse'
    b'rverpb.ResponseHeaderR\x06header\x12\x18\n\x07version\x18\x02 \x01(\rR\x07version\x122\n\x07m'
    b'embers\x18\x03 \x03(\x0b2\x18.kvstorepb.MemberVersionR\x07members\x12\x19\n\x08rises_in\x18'
    b'\x04 \x01(\x03R\x07risesIn2\xb8\x01\n\x0eClusterVersion\x12S\n\x06Status\x12&.kvstorepb.Clust'
    b'erVersionStatusRequest\x1a!.kvstorepb.ClusterVersionResponse\x12Q\n\x05Raise\x12%.kvstorepb.C'
    b'lusterVersionRaiseRequest\x1a!.kvstorepb.ClusterVersionResponseB\nZ\x08./etcdpbb\x06proto3',
    globals(),
)
