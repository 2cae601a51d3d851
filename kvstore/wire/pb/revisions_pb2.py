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
    b'\x0b2\x17.kvstorepb.RevisionTimeR\trevisions"9\n\tKeyChange\x12\x10\n\x03key\x18\x01 \x01('
    b'\x0cR\x03key\x12\x1a\n\x08revision\x18\x02 \x01(\x03R\x08revision"@\n\x0eAuthorsRequest\x12.'
    b'\n\x07changes\x18\x01 \x03(\x0b2\x14.kvstorepb.KeyChangeR\x07changes"\x86\x01\n\x06Author\x12'
    b'*\n\x04kind\x18\x01 \x01(\x0e2\x16.kvstorepb.Author.KindR\x04kind\x12\x12\n\x04name\x18\x02 '
    b'\x01(\tR\x04name"<\n\x04Kind\x12\x0b\n\x07UNKNOWN\x10\x00\x12\x08\n\x04USER\x10\x01\x12\x0b\n'
    b'\x07ADDRESS\x10\x02\x12\x10\n\x0cLEASE_EXPIRY\x10\x03"t\n\x0fAuthorsResponse\x124\n\x06header'
    b'\x18\x01 \x01(\x0b2\x1c.etcdserverpb.ResponseHeaderR\x06header\x12+\n\x07authors\x18\x02 \x03'
    b'(\x0b2\x11.kvstorepb.AuthorR\x07authors2\x89\x01\n\tRevisions\x12:\n\x05Times\x12\x17.kvstore'
    b'pb.TimesRequest\x1a\x18.kvstorepb.TimesResponse\x12@\n\x07Authors\x12\x19.kvstorepb.AuthorsRe'
    b'quest\x1a\x1a.kvstorepb.AuthorsResponseB\nZ\x08./etcdpbb\x06proto3',
    globals(),
)
