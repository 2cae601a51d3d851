# Generated from proto/etcd_api/rate_limits.proto by tools/generate_proto.py; do not edit.
from . import rpc_pb2 as _rpc_pb2  # must be defined first
from .pool import define as _define

DESCRIPTOR = _define(
    b'\n\x11rate_limits.proto\x12\tkvstorepb\x1a\trpc.proto"y\n\tRateLimit\x12\x12\n\x04user\x18'
    b'\x01 \x01(\tR\x04user\x12.\n\x13requests_per_second\x18\x02 \x01(\x04R\x11requestsPerSecond'
    b'\x12(\n\x10bytes_per_second\x18\x03 \x01(\x04R\x0ebytesPerSecond"L\n\x14RateLimitSetResponse'
    b'\x124\n\x06header\x18\x01 \x01(\x0b2\x1c.etcdserverpb.ResponseHeaderR\x06header"\x16\n\x14Rat'
    b'eLimitListRequest"{\n\x15RateLimitListResponse\x124\n\x06header\x18\x01 \x01(\x0b2\x1c.etcdse'
    b'rverpb.ResponseHeaderR\x06header\x12,\n\x06limits\x18\x02 \x03(\x0b2\x14.kvstorepb.RateLimitR'
    b'\x06limits2\x95\x01\n\nRateLimits\x12<\n\x03Set\x12\x14.kvstorepb.RateLimit\x1a\x1f.kvstorepb'
    b'.RateLimitSetResponse\x12I\n\x04List\x12\x1f.kvstorepb.RateLimitListRequest\x1a .kvstorepb.Ra'
    b'teLimitListResponseB\nZ\x08./etcdpbb\x06proto3',
    globals(),
)
