"""Decodes objects of built-in kinds, and normalizes them as a Go round trip would.

kube-apiserver unmarshals JSON into Go structs and marshals them again. Clients therefore see
unknown fields dropped (`fieldValidation` reports them), null treated as absent, and empty fields
omitted or added. Times and quantities are canonicalized, and a type mismatch is rejected with Go's
message. Objects are normalized here once, when they arrive.
"""

import base64
import binascii
import dataclasses
import json
import re
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from itertools import islice
from typing import Any

from kvstore_kube.kube_api.empties import Empties, forget_shared
from kvstore_kube.kube_api.errors import Undecodable, unrecognized
from kvstore_kube.kube_api.objects import (
    JsonObject,
    JsonValue,
    inner_path,
    member,
    read_json,
    without_member,
)
from kvstore_kube.kube_api.quantity import QuantityError, canonical
from kvstore_kube.kube_api.resource import Kind
from kvstore_kube.kube_api.schema import OBJECT_META, Form, Schema

DEPTH_MAX = 500
"""How deeply an object may be nested; the recursive functions of this package rely on it."""
MANAGED_DEPTH_MAX = DEPTH_MAX + 5
"""The same with its managedFields, which mirror it four levels down, with `{}` for a scalar."""
RECURSION_LIMIT = 10 * DEPTH_MAX
"""What `sys.setrecursionlimit` needs for objects of that depth."""
_TOTAL_DEPTH_MAX = 10_000_000
"""The limit on the sum of all values' depths, which is what their field paths take in memory."""
_DUPLICATES_MAX = 100


class _Duplicated(dict[str, Any]):
    """A JSON object that had duplicate keys."""

    duplicates: tuple[str, ...] = ()


def parse_json(body: bytes, kind: str) -> tuple[JsonObject, list[str]]:
    """Parse a JSON body, and return the object and the paths of its duplicate fields.

    Raises:
        ApiError: 400; it is not a JSON object, or is nested too deeply.
    """
    try:
        parsed = read_json(body, object_of=_object)
    except (ValueError, RecursionError) as error:
        raise unrecognized(kind, json_problem(body, error)) from None
    if not isinstance(parsed, dict):
        raise unrecognized(kind, f"json: cannot unmarshal {json_type(parsed)} into Go value")
    check_depth(parsed, kind)
    return parsed, list(islice(_duplicates(parsed, []), _DUPLICATES_MAX))


def _object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    obj = dict(pairs)
    if len(obj) == len(pairs):
        return obj
    marked = _Duplicated(obj)
    counts = Counter(name for name, _ in pairs)
    marked.duplicates = tuple(name for name, count in counts.items() if count > 1)
    return marked


def json_problem(body: bytes, error: Exception) -> str:
    """Return Go's error for a malformed JSON body; `error` is Python's."""
    if isinstance(error, RecursionError):
        return "exceeded max depth"
    if not body.strip():
        return "unexpected end of JSON input"
    if isinstance(error, json.JSONDecodeError):
        if error.pos >= len(error.doc.rstrip()):
            return "unexpected end of JSON input"
        return f"invalid character {error.doc[error.pos]!r} at offset {error.pos}"
    return "invalid UTF-8" if isinstance(error, UnicodeDecodeError) else str(error)


def _duplicates(value: JsonValue, parents: list[str | int]) -> Iterator[str]:
    """Yield the paths of the fields that the parser marked as duplicates."""
    if isinstance(value, _Duplicated):
        path = "".join(
            f"[{parent}]" if isinstance(parent, int) else f".{parent}" for parent in parents
        )
        yield from (inner_path(path.removeprefix("."), name) for name in value.duplicates)
    for step, child in value.items() if isinstance(value, dict) else enumerate(value):
        if child and isinstance(child, dict | list):
            parents.append(step)
            yield from _duplicates(child, parents)
            parents.pop()


def check_depth(value: JsonValue, kind: str) -> None:
    """Reject an object that is nested too deeply for the recursive functions of this package.

    Its managedFields are measured apart: the server adds them, and the object must stay updatable.

    Raises:
        ApiError: 400.
    """
    if managed := member(value, "metadata", "managedFields"):
        _check_levels({"metadata": {"managedFields": managed}}, kind, MANAGED_DEPTH_MAX)
        value = without_member(value, ("metadata", "managedFields"))
    _check_levels(value, kind, DEPTH_MAX)


def _check_levels(value: JsonValue, kind: str, depth_max: int) -> None:
    level: list[Any] = [value]
    total = 0
    for depth in range(1, depth_max + 1):
        total += depth * sum(len(node) for node in level if isinstance(node, dict | list))
        if total > _TOTAL_DEPTH_MAX:
            break
        inner: list[Any] = []
        for node in level:
            if isinstance(node, dict):
                inner += [item for item in node.values() if isinstance(item, dict | list)]
            elif isinstance(node, list):
                inner += [item for item in node if isinstance(item, dict | list)]
        if not inner:
            return
        level = inner
    raise unrecognized(kind, "exceeded max depth")


class _Mistyped(Exception):
    """A value has the wrong type for its field; `text` is Go's error message.

    `in_patch` is the message after a strategic merge patch, whose result Go converts differently.
    """

    def __init__(self, text: str, in_patch: str = "") -> None:
        super().__init__(text)
        self.text = text
        self.in_patch = in_patch or text


# The path to a value: the path to its parent, then a field's name, a map's key or an index.
_Path = tuple[Any, "str | int | _Key"] | None


class _Key(str):
    """A map key in a path; Go's type errors omit map keys."""

    __slots__ = ()


@dataclass(slots=True)
class Reading:
    """How a body is decoded, and what decoding finds in it."""

    empties: Empties = dataclasses.field(default_factory=dict)
    wraps_integers: bool = False
    """Whether an int32 overflows, as in the result of a strategic merge patch or an apply."""
    unknown: list[str] = dataclasses.field(default_factory=list)


def decoded(
    body: Mapping[str, Any], schema: Schema, kind: Kind, reading: Reading | None = None
) -> tuple[JsonObject, list[str]]:
    """Normalize `body` as an object of `kind`; return it and the paths of unknown fields.

    apiVersion and kind are filled in, because clients may omit them when the URL implies them.

    Raises:
        ApiError: 400; a field has a value of the wrong type.
    """
    reading = replace(reading, unknown=[]) if reading else Reading()
    reading.empties.clear()  # a patch is decoded again after a conflict
    try:
        result = _struct(dict(body), schema, None, reading)
    except _Mistyped as error:
        raise Undecodable(kind.kind, kind.version, error.text, in_patch=error.in_patch) from None
    if kind.kind == "CustomResourceDefinition":
        forget_shared(result, reading.empties)
    return {"kind": kind.kind, "apiVersion": kind.api_version} | result | {
        "kind": kind.kind,
        "apiVersion": kind.api_version,
    }, reading.unknown


def _struct(value: JsonValue, schema: Schema, way: _Path, reading: Reading) -> JsonObject:
    if not isinstance(value, dict):
        raise _mistyped(value, schema, way)
    result: JsonObject = {}
    properties = schema.properties
    for name, field_value in value.items():
        field = properties.get(name)
        if field is None:
            reading.unknown.append(_path((way, name)))
        elif field_value is not None:
            try:
                read = _READERS[field.form](field_value, field, (way, name), reading)
            except _Mistyped as error:
                raise _in_struct(error, schema) from None
            if read or _is_kept_empty(schema, name, way) or not _is_dropped(read, field):
                result[name] = read
            if not read and field.form in _COLLECTIONS:
                reading.empties[tuple(_steps((way, name)))] = read
    for name, field in _always_printed(schema):
        if name not in result:
            result[name] = _zero(field)
    return result


_COLLECTIONS = frozenset({Form.LIST, Form.MAP, Form.BYTES})


def _is_kept_empty(schema: Schema, name: str, way: _Path) -> bool:
    """Whether this is an object's own managedFields, which a client clears with an empty list."""
    is_own_metadata = schema.name == OBJECT_META and way in (None, (None, "metadata"))
    return is_own_metadata and name == "managedFields"


def _in_struct(error: _Mistyped, schema: Schema) -> _Mistyped:
    """Replace the NUL marker with the name of the innermost struct, as Go reports it."""
    text = error.text.replace("\0", schema.go_name.rpartition(".")[2], 1)
    return _Mistyped(text, error.in_patch)


def _is_dropped(value: JsonValue, field: Schema) -> bool:
    """Whether Go's `omitempty` drops this value of the field."""
    if value is None:
        return True
    go = field.go
    if go is None or go.is_pointer or go.is_always_printed or field.form in _NEVER_EMPTY:
        return False
    return value in (0, "", False) or value in ([], {})


_NEVER_EMPTY = {
    Form.STRUCT,
    Form.TIME,
    Form.MICRO_TIME,
    Form.QUANTITY,
    Form.INT_OR_STRING,
    Form.SCHEMA_OR_OTHER,
    Form.RAW,
}


def _always_printed(schema: Schema) -> list[tuple[str, Schema]]:
    fields: list[tuple[str, Schema]] | None = schema.__dict__.get("_always_printed")
    if fields is None:
        fields = [
            (name, field)
            for name, field in schema.properties.items()
            if field.go is not None
            and not (field.go.is_pointer or field.go.omits_zero)
            and (
                field.go.is_always_printed
                or field.form in _NEVER_EMPTY - {Form.RAW, Form.SCHEMA_OR_OTHER}
            )
        ]
        schema.__dict__["_always_printed"] = fields
    return fields


def _zero(field: Schema) -> JsonValue:
    if field.form is Form.STRUCT:
        return _struct({}, field, None, Reading())
    return _ZEROS.get(field.form)


_ZEROS = {
    Form.STRING: "",
    Form.INTEGER: 0,
    Form.NUMBER: 0,
    Form.BOOLEAN: False,
    Form.QUANTITY: "0",
    Form.INT_OR_STRING: 0,
}


def _map(value: JsonValue, schema: Schema, way: _Path, reading: Reading) -> JsonObject:
    if not isinstance(value, dict):
        raise _mistyped(value, schema, way)
    values = schema.values
    read = _READERS[values.form]
    return {
        name: _zero(values) if child is None else read(child, values, (way, _Key(name)), reading)
        for name, child in value.items()
    }


def _list(value: JsonValue, schema: Schema, way: _Path, reading: Reading) -> list[JsonValue]:
    if not isinstance(value, list):
        raise _mistyped(value, schema, way)
    items = schema.items
    read = _READERS[items.form]
    return [
        _zero(items) if element is None else read(element, items, (way, index), reading)
        for index, element in enumerate(value)
    ]


def _string(value: JsonValue, schema: Schema, way: _Path, _: Reading) -> str:
    if not isinstance(value, str):
        raise _mistyped(value, schema, way)
    return value


def _boolean(value: JsonValue, schema: Schema, way: _Path, _: Reading) -> bool:
    if not isinstance(value, bool):
        raise _mistyped(value, schema, way)
    return value


def _integer(value: JsonValue, schema: Schema, way: _Path, reading: Reading) -> int:
    bits = 31 if schema.raw.get("format") == "int32" else 63
    if isinstance(value, float) and value.is_integer():
        value = int(value)
    if not isinstance(value, int) or isinstance(value, bool):
        shown = f" {value}" if isinstance(value, float) else ""
        raise _mistyped(value, schema, way, shown)
    if reading.wraps_integers and -(1 << 63) <= value < 1 << 63:
        return (value + (1 << bits)) % (2 << bits) - (1 << bits)
    if not -(1 << bits) <= value < 1 << bits:
        raise _mistyped(value, schema, way, f" {value}")
    return value


def _number(value: JsonValue, schema: Schema, way: _Path, _: Reading) -> float:
    if not isinstance(value, int | float) or isinstance(value, bool):
        raise _mistyped(value, schema, way)
    is_whole = isinstance(value, float) and value.is_integer() and abs(value) < _EXPONENT_FROM
    return int(value) if is_whole else value


_EXPONENT_FROM = 1e21
"""Go uses exponent notation from this value up. Smaller whole numbers have no decimal point."""


def _bytes(value: JsonValue, schema: Schema, way: _Path, _: Reading) -> str:
    if not isinstance(value, str):
        raise _mistyped(value, schema, way)
    text = value.replace("\n", "").replace("\r", "")
    try:
        base64.b64decode(text, validate=True)
    except (binascii.Error, ValueError):
        at = re.match(r"[A-Za-z0-9+/]*", text)
        why = f"illegal base64 data at input byte {at.end() if at else 0}"
        raise _Mistyped(why, f"error decoding from json: {why}") from None
    return text


def printed_time(moment: datetime, *, has_fraction: bool = False) -> str | None:
    """Format a time as Go marshals it to JSON; the zero time is null."""
    naive = moment.replace(tzinfo=None)
    if naive == datetime.min:  # noqa: DTZ901 - neither has a zone
        return None
    return f"{naive.isoformat(timespec='microseconds' if has_fraction else 'seconds')}Z"


def _time(value: JsonValue, _: Schema, __: _Path, ___: Reading) -> str | None:
    return printed_time(_moment(value))


def _micro_time(value: JsonValue, _: Schema, __: _Path, ___: Reading) -> str | None:
    moment = _moment(value)
    if len(digits := re.findall(r"[.,](\d+)", value)) != 1 or len(digits[0]) != len("000000"):
        layout, rest = "2006-01-02T15:04:05.000000Z07:00", value[len("2006-01-02T15:04:05") :]
        raise _Mistyped(f'parsing time "{value}" as "{layout}": cannot parse "{rest}" as ".000000"')
    return printed_time(moment, has_fraction=True)


_RFC3339 = re.compile(
    r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:[.,](\d{1,9}))?(Z|[+-]\d\d:\d\d)", re.ASCII
)


def _moment(value: JsonValue) -> datetime:
    match = _RFC3339.fullmatch(value) if isinstance(value, str) else None
    if match is not None:
        zone = "+00:00" if match[3] == "Z" else match[3]
        fraction = (match[2] or "0")[:6].ljust(6, "0")
        try:
            return datetime.fromisoformat(f"{match[1]}.{fraction}{zone}").astimezone(UTC)
        except (ValueError, OverflowError):
            pass  # not a calendar date: rejected below, like any other malformed time
    if not isinstance(value, str):
        raise _Mistyped(f"json: cannot unmarshal {json_type(value)} into Go value of type string")
    layout = "2006-01-02T15:04:05Z07:00"
    raise _Mistyped(f'parsing time "{value}" as "{layout}": cannot parse "{value}" as "2006"')


def _quantity(value: JsonValue, _: Schema, __: _Path, ___: Reading) -> str:
    try:
        return canonical(value)
    except QuantityError as error:
        raise _Mistyped(str(error)) from None


def _int_or_string(value: JsonValue, _: Schema, __: _Path, ___: Reading) -> int | str:
    if isinstance(value, str):
        return value
    if isinstance(value, bool) or not isinstance(value, int):
        kind = json_type(value)
        raise _Mistyped(f"json: cannot unmarshal {kind} into Go value of type int32")
    return value


def _schema_or_other(value: JsonValue, schema: Schema, way: _Path, reading: Reading) -> JsonValue:
    """Decode a JSONSchemaPropsOr* union: a schema, or a boolean or list in its place.

    Go decodes these types with custom unmarshalers, which do not report unknown fields.
    """
    fields = schema.alternatives.properties
    if isinstance(value, dict):
        return _struct(value, fields["schema"], way, replace(reading, unknown=[]))
    if "allows" in fields:
        if not isinstance(value, bool):
            raise _Mistyped("boolean or JSON schema expected")
        return value
    listed = next(field for field in fields.values() if field.form is Form.LIST)
    return (_list(value, listed, None, Reading()) or None) if isinstance(value, list) else None


def _raw(value: JsonValue, _: Schema, __: _Path, ___: Reading) -> JsonValue:
    return value


_READERS: Mapping[Form, Callable[[JsonValue, Schema, _Path, Reading], JsonValue]] = {
    Form.STRUCT: _struct,
    Form.MAP: _map,
    Form.LIST: _list,
    Form.STRING: _string,
    Form.BYTES: _bytes,
    Form.INTEGER: _integer,
    Form.NUMBER: _number,
    Form.BOOLEAN: _boolean,
    Form.TIME: _time,
    Form.MICRO_TIME: _micro_time,
    Form.QUANTITY: _quantity,
    Form.INT_OR_STRING: _int_or_string,
    Form.SCHEMA_OR_OTHER: _schema_or_other,
    Form.RAW: _raw,
}


def json_type(value: JsonValue) -> str:
    """Return Go's name for the type of a value."""
    match value:
        case None:
            return "null"
        case bool():
            return "bool"
        case str():
            return "string"
        case int() | float():
            return "number"
        case list():
            return "array"
        case _:
            return "object"


def _mistyped(value: JsonValue, schema: Schema, way: _Path, shown: str = "") -> _Mistyped:
    """Build Go's type error, with a NUL as the placeholder for the struct's name."""
    fields = [step for step in _steps(way) if type(step) is str]
    return _Mistyped(
        f"json: cannot unmarshal {json_type(value)}{shown} into Go struct field"
        f" \0.{'.'.join(fields)} of type {schema.go_name}",
        _unconverted(value, schema),
    )


def _unconverted(value: JsonValue, schema: Schema) -> str:
    """Return the type error of Go's unstructured converter."""
    kinds = {dict: "map", list: "slice", str: "string", int: "int64", float: "float64"}
    kind = kinds.get(type(value), "bool")
    if schema.form in _RESTORED:
        return f"cannot restore {_RESTORED[schema.form]} {kind}"
    if (kind, schema.form) in _ALIKE:
        return f"cannot convert {kind} to {schema.go_name}"
    return f"unrecognized type: {schema.go_name}"


_RESTORED = {
    Form.STRUCT: "struct from:",
    Form.MAP: "map from",
    Form.LIST: "slice from",
    Form.BYTES: "slice from",
}
_ALIKE = {("int64", Form.STRING), ("float64", Form.INTEGER)}
"""Type pairs that Go's reflection could convert, but that the converter rejects."""


def _steps(way: _Path) -> list[Any]:
    steps: list[Any] = []
    while way is not None:
        way, step = way
        steps.append(step)
    return steps[::-1]


def _path(way: _Path) -> str:
    path = ""
    for step in _steps(way):
        path = f"{path}[{step}]" if isinstance(step, int) else inner_path(path, step)
    return path


def field_problems(unknown: list[str], duplicates: list[str]) -> list[str]:
    """Return the messages of `fieldValidation`, for an error or for warnings."""
    messages = [f'unknown field "{path}"' for path in unknown]
    return messages + [f'duplicate field "{path}"' for path in duplicates]
