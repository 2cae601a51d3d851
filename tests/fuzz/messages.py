"""Generates protobuf messages of any type, as seeds."""

from random import Random

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message

from kvstore.wire.pb.pool import is_repeated

_VALUES = {
    FieldDescriptor.TYPE_BYTES: (b"k", b"key\xfb\xff", b"v" * 130),
    FieldDescriptor.TYPE_STRING: ("name", 'é"\n'),
    FieldDescriptor.TYPE_BOOL: (True,),
    FieldDescriptor.TYPE_INT64: (1, 300, -1, 2**63 - 1),
    FieldDescriptor.TYPE_UINT64: (1, 2**64 - 1),
}


def filled(message: Message, random: Random, depth: int = 3) -> Message:
    """Set most fields of `message`, and return it."""
    message.SetInParent()
    for field in message.DESCRIPTOR.fields:
        if field.number > 1 and random.random() < 0.3:
            continue
        current = getattr(message, field.name)
        value = random.choice(_VALUES.get(field.type, (1, 2)))
        if field.message_type is not None:
            if depth:
                filled(current.add() if is_repeated(field) else current, random, depth - 1)
        elif is_repeated(field):
            current.append(value)
        else:
            setattr(message, field.name, value)
    return message
