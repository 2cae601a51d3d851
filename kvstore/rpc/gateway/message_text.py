"""Encodes messages as compact proto3 JSON, with the original field names.

The text equals that of `protojson.dict_of`. It is several times cheaper, because the type of a
field is examined once, and base64 is not searched for characters to escape.
"""

from binascii import b2a_base64
from collections.abc import Callable
from functools import partial
from math import isfinite
from typing import Any, Final, NamedTuple

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message

from kvstore.rpc.gateway.protojson import json_text
from kvstore.wire.pb.pool import is_repeated

_Encode = Callable[[Any], str]


class Member(NamedTuple):
    """How one field appears in a JSON object."""

    name: str
    is_list: bool
    encode: _Encode
    """Returns the text of the field's value, without the brackets of a list."""
    opening: str
    closing: str


class _Members(dict[FieldDescriptor, Member]):
    def __missing__(self, field: FieldDescriptor) -> Member:
        name, encode = field.name, _encoder_of(field)
        if is_repeated(field):
            self[field] = Member(name, True, partial(_items, encode), f'"{name}":[', "]")  # noqa: FBT003
        else:
            self[field] = Member(name, False, encode, f'"{name}":', "")  # noqa: FBT003
        return self[field]


MEMBERS: Final = _Members()
"""The `Member` of any field."""


def json_of(message: Message) -> str:
    """Encode the fields that are set in `message`."""
    members = []
    for field, value in message.ListFields():
        _, _, encode, opening, closing = MEMBERS[field]
        members.append(f"{opening}{encode(value)}{closing}")
    return f"{{{','.join(members)}}}"


def _encoder_of(field: FieldDescriptor) -> _Encode:
    if field.enum_type is None:
        return _ENCODERS[field.type]
    names = {value.number: f'"{value.name}"' for value in field.enum_type.values}
    return lambda number: names.get(number) or str(number)


def _items(encode: _Encode, values: list[object]) -> str:
    return ",".join(map(encode, values))


def _base64(data: bytes) -> str:
    return f'"{b2a_base64(data, newline=False).decode()}"'


def _double(number: float) -> str:
    return repr(number) if isfinite(number) else f'"{json_text(number)}"'


def _quoted(number: int) -> str:
    return f'"{number}"'


_ENCODERS: Final[dict[int, _Encode]] = {
    FieldDescriptor.TYPE_MESSAGE: json_of,
    FieldDescriptor.TYPE_BYTES: _base64,
    FieldDescriptor.TYPE_STRING: json_text,
    FieldDescriptor.TYPE_BOOL: {False: "false", True: "true"}.__getitem__,
    FieldDescriptor.TYPE_DOUBLE: _double,
    FieldDescriptor.TYPE_INT32: str,
    FieldDescriptor.TYPE_UINT32: str,
    FieldDescriptor.TYPE_INT64: _quoted,
    FieldDescriptor.TYPE_UINT64: _quoted,
}
"""Every type that occurs in responses, apart from enums."""
