# Generated from kvstore/wire/server_proto/raft.proto by tools/generate_proto.py; do not edit.
from .pool import define as _define

DESCRIPTOR = _define(
    b'\n\nraft.proto\x12\tkvstorepb"\xa5\x02\n\x10MemberAttributes\x12\x12\n\x04name\x18\x01 \x01('
    b'\tR\x04name\x12\x1f\n\x0bclient_urls\x18\x02 \x03(\tR\nclientUrls\x12\x14\n\x05birth\x18\x03 '
    b'\x01(\x06R\x05birth\x12"\n\rtxn_depth_max\x18\x04 \x01(\rR\x0btxnDepthMax\x12\x1f\n\x0bversio'
    b'n_max\x18\x05 \x01(\rR\nversionMax\x12 \n\x0bincarnation\x18\x06 \x01(\x06R\x0bincarnation'
    b'\x12)\n\x10founding_version\x18\x07 \x01(\rR\x0ffoundingVersion\x12.\n\x13knows_hashed_tokens'
    b'\x18\x08 \x01(\x08R\x11knowsHashedTokensJ\x04\x08d\x10g"W\n\nNotedTimes\x12\x12\n\x04part\x18'
    b'd \x01(\x03R\x04part\x12\x17\n\x07unix_ms\x18e \x03(\x03R\x06unixMs\x12\x1c\n\trevisions\x18f'
    b' \x03(\x03R\trevisions"\x8e\x01\n\x0bAssignToken\x12\x12\n\x04user\x18\x01 \x01(\tR\x04user'
    b'\x12\x16\n\x06prefix\x18\x02 \x01(\tR\x06prefix\x12#\n\rauth_revision\x18\x03 \x01(\x04R\x0ca'
    b'uthRevision\x12.\n\x06hashed\x18\x04 \x01(\x0b2\x16.kvstorepb.HashedTokenR\x06hashed"^\n\x0bH'
    b'ashedToken\x12\x12\n\x04user\x18\x01 \x01(\tR\x04user\x12\x16\n\x06digest\x18\x02 \x01(\x0cR'
    b'\x06digest\x12#\n\rauth_revision\x18\x03 \x01(\x04R\x0cauthRevisionb\x06proto3',
    globals(),
)
