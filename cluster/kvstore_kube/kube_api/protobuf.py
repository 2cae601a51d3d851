"""Converts between Kubernetes' protobuf bodies and JSON, using schemas, not generated code.

A body is `k8s`, a NUL and a `runtime.Unknown`, which names the kind and holds the object. Field
numbers come from `data/go_fields.txt`, and types from the schema. Go encodes every non-pointer
scalar, even zero; `decoding.decoded` later drops what Go's JSON would omit.
"""

import base64
import json
import math
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from struct import Struct
from typing import Any

from kvstore_kube.kube_api.decoding import printed_time
from kvstore_kube.kube_api.objects import JsonObject, JsonValue, read_json
from kvstore_kube.kube_api.schema import Form, Schema

MEDIA_TYPE = "application/vnd.kubernetes.protobuf"
MAGIC = b"k8s\0"
_DEPTH_MAX = 100
_VARINT, _FIXED64, _BYTES, _FIXED32 = 0, 1, 2, 5
_SEVEN_BITS, _VARINT_SHIFT_MAX = 0x7F, 63
_KEY, _VALUE = 1, 2
_DOUBLE = Struct("<d")
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


class ProtobufError(ValueError):
    """The protobuf body is malformed."""


@dataclass(frozen=True, slots=True)
class Envelope:
    """A `runtime.Unknown`: an object's apiVersion, kind and encoded bytes."""

    api_version: str
    kind: str
    raw: bytes


def opened(body: bytes) -> Envelope:
    """Parse the envelope of a body.

    Raises:
        ProtobufError: the envelope is malformed, or its content is not protobuf.
    """
    if not body.startswith(MAGIC):
        raise ProtobufError(
            "provided data does not appear to be a protobuf message, expected prefix [107 56 115 0]"
        )
    parts = {number: value for number, _, value in _fields(body[len(MAGIC) :])}
    names = {number: value for number, _, value in _fields(_bytes(parts.get(1, b"")))}
    content_type = _text(parts.get(4, b""))
    if _text(parts.get(3, b"")) or content_type not in ("", MEDIA_TYPE):
        raise ProtobufError(f"unsupported content type {content_type!r} in a protobuf envelope")
    return Envelope(_text(names.get(1, b"")), _text(names.get(2, b"")), _bytes(parts.get(2, b"")))


def sealed(envelope: Envelope) -> bytes:
    """Encode an envelope as a body."""
    version, kind = envelope.api_version.encode(), envelope.kind.encode()
    names = encoded_field(1, version) + encoded_field(2, kind)
    rest = encoded_field(3, b"") + encoded_field(4, b"")
    return MAGIC + encoded_field(1, names) + encoded_field(2, envelope.raw) + rest


def decode(raw: bytes, schema: Schema) -> JsonObject:
    """Decode a message to JSON, including the zero values that Go encoded.

    Raises:
        ProtobufError: the bytes are truncated, or a field has the wrong wire type.
    """
    result: JsonObject = {}
    _read_message(raw, _table(schema), result, _DEPTH_MAX)
    return result


def decode_range_allocation(raw: bytes) -> JsonObject:
    """Decode a RangeAllocation. It is stored but never served, so it has no schema.

    Raises:
        ProtobufError: as for `decode`.
    """
    parts = {number: value for number, _, value in _fields(raw)}
    bitmap = _READERS[Form.BYTES](parts.get(3, b""))
    return {"metadata": {}, "range": _text(parts.get(2, b"")), "data": bitmap}


def encode(value: Mapping[str, Any], schema: Schema) -> bytes:
    """Encode an object, byte for byte as Go does."""
    return _message(value, _table(schema))


@dataclass(slots=True)
class _Field:
    """A field of a message.

    `embedded` has the fields of an embedded struct, which belong to the parent in JSON.
    """

    name: str
    schema: Schema
    is_pointer: bool = False
    embedded: "dict[int, _Field]" = field(default_factory=dict)


def _table(schema: Schema) -> dict[int, _Field]:
    """Return the fields of a struct by number."""
    table: dict[int, _Field] | None = schema.__dict__.get("_protobuf_table")
    if table is None:
        table = schema.__dict__["_protobuf_table"] = _build_table(schema)
    return table


def _build_table(schema: Schema) -> dict[int, _Field]:
    table: dict[int, _Field] = {}
    for go in schema.go_fields.values():
        held = schema.properties.get(go.name)
        if held is None:
            continue
        at = table
        for number in go.numbers[:-1]:
            at = at.setdefault(number, _Field("", held)).embedded
        at[go.numbers[-1]] = _Field(go.name, held, go.is_pointer)
    if not table and schema.properties:
        raise ProtobufError(f"{schema.name or 'an object'} has no protobuf form here")
    return table


def _fields(data: bytes) -> Iterator[tuple[int, int, int | bytes]]:
    """Return (number, wire type, value) of each field of a message."""
    at = 0
    while at < len(data):
        key, at = _varint(data, at)
        number, wire = key >> 3, key & 7
        if number == 0:
            raise ProtobufError("proto: illegal tag 0")
        if wire == _VARINT:
            value, at = _varint(data, at)
            yield number, wire, value
            continue
        if wire == _BYTES:
            size, at = _varint(data, at)
        elif wire in (_FIXED32, _FIXED64):
            size = 4 if wire == _FIXED32 else 8
        else:
            raise ProtobufError(f"proto: illegal wireType {wire}")
        if at + size > len(data):
            raise ProtobufError("unexpected EOF")
        yield number, wire, data[at : at + size]
        at += size


def _varint(data: bytes, at: int) -> tuple[int, int]:
    result = shift = 0
    while True:
        if at >= len(data):
            raise ProtobufError("unexpected EOF")
        byte = data[at]
        at += 1
        result |= (byte & _SEVEN_BITS) << shift
        if byte <= _SEVEN_BITS:
            return result & 0xFFFFFFFFFFFFFFFF, at
        shift += 7
        if shift > _VARINT_SHIFT_MAX:
            raise ProtobufError("proto: integer overflow")


def _signed(value: int) -> int:
    return value - (1 << 64) if value >= 1 << 63 else value


def _bytes(value: int | bytes) -> bytes:
    if not isinstance(value, bytes):
        raise ProtobufError("proto: wrong wireType = 0 for a field of bytes")
    return value


def _number(value: int | bytes) -> int:
    if not isinstance(value, int):
        raise ProtobufError("proto: wrong wireType = 2 for a field of integers")
    return _signed(value)


def _text(value: int | bytes) -> str:
    try:
        return _bytes(value).decode()
    except UnicodeDecodeError:
        raise ProtobufError("proto: a string field contains invalid UTF-8") from None


def _read_message(data: bytes, table: dict[int, _Field], result: JsonObject, depth: int) -> None:
    if depth == 0:
        raise ProtobufError("exceeded max depth")
    for number, _, value in _fields(data):
        declared = table.get(number)
        if declared is None:
            continue  # a field of a newer release: dropped, as in JSON
        if declared.embedded:
            _read_message(_bytes(value), declared.embedded, result, depth - 1)
        elif declared.schema.form is Form.LIST:
            items = _read_items(value, declared.schema.items, depth)
            result.setdefault(declared.name, []).extend(items)
        elif declared.schema.form is Form.MAP:
            key, item = _read_entry(_bytes(value), declared.schema.values, depth)
            result.setdefault(declared.name, {})[key] = item
        else:
            result[declared.name] = _read(value, declared.schema, depth)


def _read_items(value: int | bytes, schema: Schema, depth: int) -> list[JsonValue]:
    if schema.form is Form.INTEGER and isinstance(value, bytes):  # packed encoding
        items, at = [], 0
        while at < len(value):
            item, at = _varint(value, at)
            items.append(_signed(item))
        return items
    return [_read(value, schema, depth)]


def _read_entry(data: bytes, schema: Schema, depth: int) -> tuple[str, JsonValue]:
    key = ""
    value: int | bytes | None = None
    for number, _, part in _fields(data):
        if number == _KEY:
            key = _text(part)
        elif number == _VALUE:
            value = part
    if value is None:
        value = b"" if schema.form not in (Form.INTEGER, Form.BOOLEAN) else 0
    if schema.form is Form.LIST:  # in a map, a list is a message of its own
        items: list[JsonValue] = []
        for _, _, part in _fields(_bytes(value)):
            items += _read_items(part, schema.items, depth)
        return key, items
    return key, _read(value, schema, depth)


def _read(value: int | bytes, schema: Schema, depth: int) -> JsonValue:
    if schema.form is Form.STRUCT:
        result: JsonObject = {}
        _read_message(_bytes(value), _table(schema), result, depth - 1)
        return result
    if schema.form is Form.SCHEMA_OR_OTHER:
        held: JsonObject = {"allows": False}
        _read_message(_bytes(value), _table(schema.alternatives), held, depth - 1)
        listed = held.get("jSONSchemas") or held.get("property")
        return listed or held.get("schema", held["allows"])
    return _READERS[schema.form](value)


def _read_time(value: int | bytes) -> str | None:
    parts = {number: part for number, _, part in _fields(_bytes(value))}
    if not parts:
        return None
    seconds, nanos = _number(parts.get(1, 0)), _number(parts.get(2, 0))
    try:
        moment = _EPOCH + timedelta(seconds=seconds, microseconds=nanos // 1000)
    except OverflowError:
        raise ProtobufError(f"a time is out of range: {seconds} s") from None
    return printed_time(moment, has_fraction=True)


def _read_int_or_string(value: int | bytes) -> int | str:
    parts = {number: part for number, _, part in _fields(_bytes(value))}
    if _number(parts.get(1, 0)) == 0:
        return _number(parts.get(2, 0))
    return _text(parts.get(3, b""))


def _read_quantity(value: int | bytes) -> str:
    parts = {number: part for number, _, part in _fields(_bytes(value))}
    return _text(parts.get(1, b"")) or "0"


def _read_raw(value: int | bytes) -> JsonValue:
    parts = {number: part for number, _, part in _fields(_bytes(value))}
    raw = _bytes(parts.get(1, b""))
    try:
        return read_json(raw) if raw else None
    except (ValueError, RecursionError):
        raise ProtobufError("a raw field holds no JSON") from None


def _read_double(value: int | bytes) -> float:
    if not isinstance(value, bytes) or len(value) != _DOUBLE.size:
        raise ProtobufError("proto: wrong wireType for a field of doubles")
    number: float = _DOUBLE.unpack(value)[0]
    if not math.isfinite(number):
        raise ProtobufError(f"json: unsupported value: {number}")
    return number


_READERS: Mapping[Form, Callable[[int | bytes], JsonValue]] = {
    Form.STRING: _text,
    Form.BYTES: lambda value: base64.b64encode(_bytes(value)).decode(),
    Form.INTEGER: _number,
    Form.NUMBER: _read_double,
    Form.BOOLEAN: lambda value: bool(_number(value)),
    Form.TIME: _read_time,
    Form.MICRO_TIME: _read_time,
    Form.QUANTITY: _read_quantity,
    Form.INT_OR_STRING: _read_int_or_string,
    Form.RAW: _read_raw,
}


def _written_varint(value: int) -> bytes:
    value &= 0xFFFFFFFFFFFFFFFF
    out = bytearray()
    while value > _SEVEN_BITS:
        out.append(value & _SEVEN_BITS | 0x80)
        value >>= 7
    out.append(value)
    return bytes(out)


def encoded_field(number: int, value: int | bytes) -> bytes:
    """Encode one field: a varint, or length-delimited bytes."""
    if isinstance(value, int):
        return _written_varint(number << 3 | _VARINT) + _written_varint(value)
    return _written_varint(number << 3 | _BYTES) + _written_varint(len(value)) + value


def _message(value: Mapping[str, Any], table: dict[int, _Field]) -> bytes:
    out = []
    for number, declared in sorted(table.items()):
        if declared.embedded:
            out.append(encoded_field(number, _message(value, declared.embedded)))
            continue
        held = value.get(declared.name)
        form = declared.schema.form
        if form is Form.LIST:
            out += [_written(number, item, declared.schema.items) for item in held or ()]
        elif form is Form.MAP:
            out += [
                encoded_field(number, _entry(key, item, declared.schema.values))
                for key, item in sorted((held or {}).items())
            ]
        elif held is not None or (form not in _OMITTED_WHEN_NULL and not declared.is_pointer):
            out.append(_written(number, held, declared.schema))
    return b"".join(out)


_OMITTED_WHEN_NULL = {Form.BYTES}


def _entry(key: str, value: JsonValue, schema: Schema) -> bytes:
    if schema.form is Form.LIST:
        items = b"".join(_written(1, item, schema.items) for item in value)
        return encoded_field(1, key.encode()) + encoded_field(2, items)
    return encoded_field(1, key.encode()) + _written(2, value, schema)


def _written(number: int, value: JsonValue, schema: Schema) -> bytes:
    if schema.form is Form.NUMBER:
        return _written_varint(number << 3 | _FIXED64) + _DOUBLE.pack(value or 0)
    if schema.form is Form.STRUCT:
        return encoded_field(number, _message(value or {}, _table(schema)))
    if schema.form is Form.SCHEMA_OR_OTHER:
        return encoded_field(number, _message(_held(value), _table(schema.alternatives)))
    return encoded_field(number, _WRITERS[schema.form](value))


def _held(value: JsonValue) -> JsonObject:
    """Convert a JSONSchemaPropsOr* value to the fields of its Go struct."""
    if isinstance(value, dict):
        return {"schema": value, "allows": True}
    if isinstance(value, list):
        return {"jSONSchemas": value, "property": value}
    return {"allows": value}


def _write_time(value: JsonValue) -> bytes:
    if value is None:
        return b""
    since = datetime.fromisoformat(value) - _EPOCH
    seconds = since.days * 86400 + since.seconds
    return encoded_field(1, seconds) + encoded_field(2, since.microseconds * 1000)


def _write_int_or_string(value: JsonValue) -> bytes:
    is_text = isinstance(value, str)
    number, text = (0, value.encode()) if is_text else (value or 0, b"")
    return encoded_field(1, int(is_text)) + encoded_field(2, number) + encoded_field(3, text)


def _write_raw(value: JsonValue) -> bytes:
    if value is None:
        return b""
    return encoded_field(1, json.dumps(value, separators=(",", ":"), ensure_ascii=False).encode())


_WRITERS: Mapping[Form, Callable[[JsonValue], int | bytes]] = {
    Form.STRING: lambda value: (value or "").encode(),
    Form.BYTES: lambda value: base64.b64decode(value or ""),
    Form.INTEGER: lambda value: value or 0,
    Form.BOOLEAN: lambda value: int(value or False),
    Form.TIME: _write_time,
    Form.MICRO_TIME: _write_time,
    Form.QUANTITY: lambda value: encoded_field(1, (value or "0").encode()),
    Form.INT_OR_STRING: _write_int_or_string,
    Form.RAW: _write_raw,
}
