# Generated from proto/etcd_api/revisions.proto by tools/generate_proto.py; do not edit.
from . import rpc_pb2 as _rpc_pb2  # must be defined first
from .pool import define as _define

DESCRIPTOR = _define(
    b'\n\x0frevisions.proto\x12\tkvstorepb\x1a\trpc.proto"F\n\x0cTimesRequest\x12\x18\n\x07moments'
    b'\x18\x01 \x03(\x03R\x07moments\x12\x1c\n\trevisions\x18\x02 \x03(\x03R\trevisions"C\n\x0cRevi'
    b'sionTime\x12\x1a\n\x08revision\x18\x01 \x01(\x03R\x08revision\x12\x17\n\x07unix_ms\x18\x02 '
    b'\x01(\x03R\x06unixMs"\x8b\x02\n\rTimesResponse\x124\n\x06header\x18\x01 \x01(\x0b2\x1c.etcdse'
    b'rverpb.ResponseHeaderR\x06header\x12)\n\x10compact_revision\x18\x02 \x01(\x03R\x0fcompactRevi'
    b'sion\x12/\n\x06oldest\x18\x03 \x01(\x0b2\x17.kvstorepb.RevisionTimeR\x06oldest\x121\n\x07mome'
    b'nts\x18\x04 \x03(\x0b2\x17.kvstorepb.RevisionTimeR\x07moments\x125\n\trevisions\x18\x05 \x03('
    b'\x0b2\x17.kvstorepb.RevisionTimeR\trevisions2G\n\tRevisions\x12:\n\x05Times\x12\x17.kvstorepb'
    b'.TimesRequest\x1a\x18.kvstorepb.TimesResponseB\nZ\x08./etcdpbb\x06proto3',
    globals(),
)
