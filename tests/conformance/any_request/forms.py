"""Encodes generated fields as protobuf or JSON, occasionally malformed."""

import base64
import json
from copy import deepcopy
from typing import Final

from google.protobuf.descriptor import FieldDescriptor

from kvstore.wire.protobuf import encode_varint
from tests.conformance.any_request.values import Field, FieldSampler, Value

_VARINT, _BYTES = 0, 2
_UNKNOWN_FIELDS: Final = (
    b"\xa0\x06\x01",  # field 100, a number
    b"\xa2\x06\x03abc",  # field 100, bytes
    b"\xa1\x06" + b"\x01" * 8,
    b"\xa5\x06" + b"\x01" * 4,
    b"\xa3\x06\xa4\x06",  # a group, which proto3 does not use
)
_BROKEN: Final = (
    b"\x00",  # field 0
    b"\x0f",  # a wire type that does not exist
    b"\x0a\x7f",  # shorter than its length prefix
    b"\x08" + b"\xff" * 11,  # a number of more than ten bytes
    b"\x0d\x01\x01\x01\x01",  # field 1 with a wire type that no message uses
    b"\x0c",  # the end of a group that never began
)
_ODD_JSON: Final = (None, True, -1.5, "x", [], {}, [1], 1e400, "1e3", "0x10", " 1")


def wire_form(rng: FieldSampler, fields: list[Field]) -> bytes:
    """Encode fields as protobuf; one message in fifty gets unknown or malformed data."""
    parts = [_encoded(rng, *field) for field in fields]
    if rng.chance(0.02):
        parts.insert(rng.below(len(parts) + 1), rng.one_of(_UNKNOWN_FIELDS))
    if rng.chance(0.01):
        parts.insert(rng.below(len(parts) + 1), rng.one_of(_BROKEN))
    return b"".join(parts)


def _encoded(rng: FieldSampler, field: FieldDescriptor, value: Value) -> bytes:
    if isinstance(value, int):
        return encode_varint(field.number << 3 | _VARINT) + encode_varint(value)
    if isinstance(value, list):
        value = wire_form(rng, value)
    elif isinstance(value, str):
        value = b"\xff\xfe" if rng.chance(0.01) else value.encode()
    return encode_varint(field.number << 3 | _BYTES) + encode_varint(len(value)) + value


def json_form(rng: FieldSampler, fields: list[Field]) -> str:
    """Encode fields as JSON; a few messages get wrong types or are truncated."""
    text = json.dumps(_object(rng, fields), ensure_ascii=rng.chance(0.5))
    if rng.chance(0.01):
        return text[: rng.below(len(text))]
    return text


def _object(rng: FieldSampler, fields: list[Field]) -> dict[str, object]:
    found: dict[str, object] = {}
    for field, value in fields:
        name = field.name if rng.chance(0.7) else field.json_name
        shown = _shown(rng, field, value)
        if field.is_repeated:
            so_far = found.setdefault(name, [])
            if isinstance(so_far, list):
                so_far.append(shown)
        else:
            found[name] = shown
        if rng.chance(0.01):
            found[name] = deepcopy(rng.one_of(_ODD_JSON))
    if rng.chance(0.02):
        found["unknown"] = deepcopy(rng.one_of(_ODD_JSON))
    return found


def _shown(rng: FieldSampler, field: FieldDescriptor, value: Value) -> object:
    if isinstance(value, list):
        return _object(rng, value)
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    if isinstance(value, str):
        return value
    if field.type == FieldDescriptor.TYPE_BOOL:
        return bool(value)
    if field.type == FieldDescriptor.TYPE_ENUM:
        known = field.enum_type.values_by_number.get(value)
        return value if known is None or rng.chance(0.3) else known.name
    return str(value) if rng.chance(0.6) else value
