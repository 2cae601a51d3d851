# Generated from kvstore/wire/server_proto/raft.proto by tools/generate_proto.py; do not edit.
from .pool import define as _define

DESCRIPTOR = _define(
    b'\n\nraft.proto\x12\tkvstorepb"\xf5\x01\n\x10MemberAttributes\x12\x12\n\x04name\x18\x01 \x01('
    b'\tR\x04name\x12\x1f\n\x0bclient_urls\x18\x02 \x03(\tR\nclientUrls\x12\x14\n\x05birth\x18\x03 '
    b'\x01(\x06R\x05birth\x12"\n\rtxn_depth_max\x18\x04 \x01(\rR\x0btxnDepthMax\x12\x1f\n\x0bversio'
    b'n_max\x18\x05 \x01(\rR\nversionMax\x12 \n\x0bincarnation\x18\x06 \x01(\x06R\x0bincarnation'
    b'\x12)\n\x10founding_version\x18\x07 \x01(\rR\x0ffoundingVersionJ\x04\x08d\x10g"W\n\nNotedTime'
    b's\x12\x12\n\x04part\x18d \x01(\x03R\x04part\x12\x17\n\x07unix_ms\x18e \x03(\x03R\x06unixMs'
    b'\x12\x1c\n\trevisions\x18f \x03(\x03R\trevisions"^\n\x0bAssignToken\x12\x12\n\x04user\x18\x01'
    b' \x01(\tR\x04user\x12\x16\n\x06prefix\x18\x02 \x01(\tR\x06prefix\x12#\n\rauth_revision\x18'
    b'\x03 \x01(\x04R\x0cauthRevisionb\x06proto3',
    globals(),
)
