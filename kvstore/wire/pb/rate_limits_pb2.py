# Generated from proto/etcd_api/rate_limits.proto by tools/generate_proto.py; do not edit.
from . import rpc_pb2 as _rpc_pb2  # must be defined first
from .pool import define as _define

DESCRIPTOR = _define(
    b'\n\x11rate_limits.proto\x12\tkvstorepb\x1a\trpc.proto"y\n\tRateLimit\x12\x12\n\x04user\x18'
    b'\x01 \x01(\tR\x04user\x12.\n\x13requests_per_second\x18\x02 \x01(\x04R\x11requestsPerSecond'
    b'\x12(\n\x10bytes_per_second\x18\x03 \x01(\x04R\x0ebytesPerSecond"\xa7\x01\n\x03Cap\x12\x14\n'
    b'\x04user\x18\x01 \x01(\tH\x00R\x04user\x12\x18\n\x06prefix\x18\x02 \x01(\x0cH\x00R\x06prefix'
    b'\x12\x16\n\x06leases\x18\x03 \x01(\x04R\x06leases\x12\x1a\n\x08watchers\x18\x04 \x01(\x04R'
    b'\x08watchers\x12\x12\n\x04keys\x18\x05 \x01(\x04R\x04keys\x12\x1d\n\nsize_bytes\x18\x06 \x01('
    b'\x04R\tsizeBytesB\t\n\x07subject"\xb4\x01\n\x08CapUsage\x12 \n\x03cap\x18\x01 \x01(\x0b2\x0e.'
    b'kvstorepb.CapR\x03cap\x12\x1f\n\x0bis_counting\x18\x02 \x01(\x08R\nisCounting\x12\x16\n\x06le'
    b'ases\x18\x03 \x01(\x04R\x06leases\x12\x1a\n\x08watchers\x18\x04 \x01(\x04R\x08watchers\x12'
    b'\x12\n\x04keys\x18\x05 \x01(\x04R\x04keys\x12\x1d\n\nsize_bytes\x18\x06 \x01(\x04R\tsizeBytes'
    b'"L\n\x14RateLimitSetResponse\x124\n\x06header\x18\x01 \x01(\x0b2\x1c.etcdserverpb.ResponseHea'
    b'derR\x06header"\x16\n\x14RateLimitListRequest"\xa4\x01\n\x15RateLimitListResponse\x124\n\x06h'
    b'eader\x18\x01 \x01(\x0b2\x1c.etcdserverpb.ResponseHeaderR\x06header\x12,\n\x06limits\x18\x02 '
    b'\x03(\x0b2\x14.kvstorepb.RateLimitR\x06limits\x12\'\n\x04caps\x18\x03 \x03(\x0b2\x13.kvstorep'
    b'b.CapUsageR\x04caps2\xd0\x01\n\nRateLimits\x12<\n\x03Set\x12\x14.kvstorepb.RateLimit\x1a\x1f.'
    b'kvstorepb.RateLimitSetResponse\x12I\n\x04List\x12\x1f.kvstorepb.RateLimitListRequest\x1a .kvs'
    b'torepb.RateLimitListResponse\x129\n\x06SetCap\x12\x0e.kvstorepb.Cap\x1a\x1f.kvstorepb.RateLim'
    b'itSetResponseB\nZ\x08./etcdpbb\x06proto3',
    globals(),
)
