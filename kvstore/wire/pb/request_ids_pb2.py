# Generated from kvstore/wire/server_proto/request_ids.proto by tools/generate_proto.py; do not edit.
from .pool import define as _define

DESCRIPTOR = _define(
    b'\n\x11request_ids.proto\x12\tkvstorepb"\x0f\n\rTicketRequest"(\n\x0eTicketResponse\x12\x16\n'
    b'\x06ticket\x18\x01 \x01(\x0cR\x06ticket2K\n\nRequestIds\x12=\n\x06Ticket\x12\x18.kvstorepb.Ti'
    b'cketRequest\x1a\x19.kvstorepb.TicketResponseb\x06proto3',
    globals(),
)
