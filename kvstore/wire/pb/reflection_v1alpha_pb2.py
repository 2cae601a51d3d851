# Generated from kvstore/wire/server_proto/reflection_v1alpha.proto by tools/generate_proto.py; do not edit.
from . import reflection_pb2 as _reflection_pb2  # must be defined first
from .pool import define as _define

DESCRIPTOR = _define(
    b'\n\x18reflection_v1alpha.proto\x12\x17grpc.reflection.v1alpha\x1a\x10reflection.proto2\x89'
    b'\x01\n\x10ServerReflection\x12u\n\x14ServerReflectionInfo\x12+.grpc.reflection.v1.ServerRefle'
    b'ctionRequest\x1a,.grpc.reflection.v1.ServerReflectionResponse(\x010\x01b\x06proto3',
    globals(),
)
