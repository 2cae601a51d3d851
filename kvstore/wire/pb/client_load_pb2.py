# Generated from proto/etcd_api/client_load.proto by tools/generate_proto.py; do not edit.
from . import rpc_pb2 as _rpc_pb2  # must be defined first
from .pool import define as _define

DESCRIPTOR = _define(
    b'\n\x11client_load.proto\x12\tkvstorepb\x1a\trpc.proto"\x0c\n\nTopRequest"\xce\x04\n\x04Load'
    b'\x12.\n\x13requests_per_second\x18\x01 \x01(\x01R\x11requestsPerSecond\x129\n\x19received_byt'
    b'es_per_second\x18\x02 \x01(\x01R\x16receivedBytesPerSecond\x121\n\x15sent_bytes_per_second'
    b'\x18\x03 \x01(\x01R\x12sentBytesPerSecond\x12\x1d\n\nloop_share\x18\x04 \x01(\x01R\tloopShare'
    b'\x12\x1a\n\x08watchers\x18\x05 \x01(\x04R\x08watchers\x12%\n\x0etotal_requests\x18\x06 \x01('
    b'\x04R\rtotalRequests\x120\n\x14total_received_bytes\x18\x07 \x01(\x04R\x12totalReceivedBytes'
    b'\x12(\n\x10total_sent_bytes\x18\x08 \x01(\x04R\x0etotalSentBytes\x12,\n\x12total_loop_seconds'
    b'\x18\t \x01(\x01R\x10totalLoopSeconds\x12\x16\n\x06method\x18\n \x01(\tR\x06method\x12!\n\x0c'
    b'method_share\x18\x0b \x01(\x01R\x0bmethodShare\x12\x16\n\x06prefix\x18\x0c \x01(\x0cR\x06pref'
    b'ix\x12!\n\x0cprefix_share\x18\r \x01(\x01R\x0bprefixShare\x12!\n\x0ctotal_slowed\x18\x0e \x01'
    b'(\x04R\x0btotalSlowed\x12#\n\rtotal_refused\x18\x0f \x01(\x04R\x0ctotalRefused"O\n\x0eConnect'
    b'ionLoad\x12\x18\n\x07address\x18\x01 \x01(\tR\x07address\x12#\n\x04load\x18\x02 \x01(\x0b2'
    b'\x0f.kvstorepb.LoadR\x04load"\xd6\x01\n\x0cLoadOfClient\x12\x12\n\x04user\x18\x01 \x01(\tR'
    b'\x04user\x12\x12\n\x04host\x18\x02 \x01(\tR\x04host\x12#\n\x04load\x18\x03 \x01(\x0b2\x0f.kvs'
    b'torepb.LoadR\x04load\x12;\n\x0bconnections\x18\x04 \x03(\x0b2\x19.kvstorepb.ConnectionLoadR'
    b'\x0bconnections\x12<\n\x11other_connections\x18\x05 \x01(\x0b2\x0f.kvstorepb.LoadR\x10otherCo'
    b'nnections"O\n\x0fReportingMember\x12\x0e\n\x02ID\x18\x01 \x01(\x04R\x02ID\x12\x12\n\x04name'
    b'\x18\x02 \x01(\tR\x04name\x12\x18\n\x07problem\x18\x03 \x01(\tR\x07problem"\xab\x02\n\x0bTopR'
    b'esponse\x124\n\x06header\x18\x01 \x01(\x0b2\x1c.etcdserverpb.ResponseHeaderR\x06header\x121\n'
    b'\x07clients\x18\x02 \x03(\x0b2\x17.kvstorepb.LoadOfClientR\x07clients\x124\n\x07members\x18'
    b'\x03 \x03(\x0b2\x1a.kvstorepb.ReportingMemberR\x07members\x12\'\n\x06others\x18\x04 \x01(\x0b'
    b'2\x0f.kvstorepb.LoadR\x06others\x12\'\n\x0fomitted_clients\x18\x05 \x01(\x04R\x0eomittedClien'
    b'ts\x12+\n\x11forgotten_clients\x18\x06 \x01(\x04R\x10forgottenClients2B\n\nClientLoad\x124\n'
    b'\x03Top\x12\x15.kvstorepb.TopRequest\x1a\x16.kvstorepb.TopResponseB\nZ\x08./etcdpbb\x06proto3',
    globals(),
)
