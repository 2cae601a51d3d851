# Generated from proto/etcd_api/usage.proto by tools/generate_proto.py; do not edit.
from . import rpc_pb2 as _rpc_pb2  # must be defined first
from .pool import define as _define

DESCRIPTOR = _define(
    b'\n\x0busage.proto\x12\tkvstorepb\x1a\trpc.proto"p\n\x0cUsageRequest\x12\x16\n\x06prefix\x18'
    b'\x01 \x01(\x0cR\x06prefix\x12\x1c\n\tseparator\x18\x02 \x01(\x0cR\tseparator\x12\x14\n\x05dep'
    b'th\x18\x03 \x01(\rR\x05depth\x12\x14\n\x05limit\x18\x04 \x01(\rR\x05limit"\x92\x02\n\x08Usage'
    b'Row\x12,\n\x04kind\x18\x01 \x01(\x0e2\x18.kvstorepb.UsageRow.KindR\x04kind\x12\x12\n\x04name'
    b'\x18\x02 \x01(\x0cR\x04name\x12\x14\n\x05level\x18\x03 \x01(\rR\x05level\x12\x12\n\x04keys'
    b'\x18\x04 \x01(\x03R\x04keys\x12#\n\rcurrent_bytes\x18\x05 \x01(\x03R\x0ccurrentBytes\x12)\n'
    b'\x10history_versions\x18\x06 \x01(\x03R\x0fhistoryVersions\x12#\n\rhistory_bytes\x18\x07 \x01'
    b'(\x03R\x0chistoryBytes"%\n\x04Kind\x12\n\n\x06PREFIX\x10\x00\x12\x07\n\x03KEY\x10\x01\x12\x08'
    b'\n\x04REST\x10\x02"\xad\x02\n\rUsageResponse\x124\n\x06header\x18\x01 \x01(\x0b2\x1c.etcdserv'
    b'erpb.ResponseHeaderR\x06header\x12\'\n\x04rows\x18\x02 \x03(\x0b2\x13.kvstorepb.UsageRowR\x04'
    b'rows\x12\x1d\n\nused_bytes\x18\x03 \x01(\x03R\tusedBytes\x12\x1f\n\x0bquota_bytes\x18\x04 '
    b'\x01(\x03R\nquotaBytes\x12\x16\n\x06leases\x18\x05 \x01(\x03R\x06leases\x12\x1f\n\x0blease_by'
    b'tes\x18\x06 \x01(\x03R\nleaseBytes\x12\x1d\n\nauth_bytes\x18\x07 \x01(\x03R\tauthBytes\x12%\n'
    b'\x0emetadata_bytes\x18\x08 \x01(\x03R\rmetadataBytes2E\n\x05Usage\x12<\n\x07Largest\x12\x17.k'
    b'vstorepb.UsageRequest\x1a\x18.kvstorepb.UsageResponseB\nZ\x08./etcdpbb\x06proto3',
    globals(),
)
