"""Encodes the OpenAPI v2 document as protobuf, the only form that client-go reads.

The messages are gnostic's `openapi.v2`, limited to the fields that kubectl uses. Free-form values
(`x-kubernetes-...`, defaults) are embedded as YAML, of which JSON is a subset.
"""

import json
from collections.abc import Iterable, Mapping
from typing import Any

from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at
from kvstore_kube.kube_api.protobuf import encoded_field as _field

_OPERATIONS = {"get": 2, "put": 3, "post": 4, "delete": 5, "patch": 8}
_OPERATION_EXTENSIONS, _SCHEMA_EXTENSIONS = 13, 31


def encoded(document: JsonObject) -> bytes:
    """Encode a gnostic `Document`."""
    info = object_at(document, "info")
    paths = (
        _field(2, _named(path, _path_item(item)))
        for path, item in object_at(document, "paths").items()
    )
    definitions = (
        _field(1, _named(name, _schema(schema)))
        for name, schema in object_at(document, "definitions").items()
    )
    return b"".join(
        [
            _text(1, document["swagger"]),
            _field(2, _text(1, info["title"]) + _text(2, info["version"])),
            _field(8, b"".join(paths)),
            _field(9, b"".join(definitions)),
        ]
    )


def _path_item(item: JsonObject) -> bytes:
    return b"".join(
        _field(_OPERATIONS[name], _operation(operation)) for name, operation in item.items()
    )


def _operation(operation: JsonObject) -> bytes:
    responses = (
        _field(1, _named(code, _field(1, _response(response))))
        for code, response in object_at(operation, "responses").items()
    )
    return b"".join(
        [
            *(_text(6, media_type) for media_type in list_at(operation, "produces")),
            *(_text(7, media_type) for media_type in list_at(operation, "consumes")),
            *(
                _field(8, _field(1, _parameter(parameter)))
                for parameter in list_at(operation, "parameters")
            ),
            _field(9, b"".join(responses)),
            *_extensions(_OPERATION_EXTENSIONS, operation),
        ]
    )


def _response(response: JsonObject) -> bytes:
    return _text(1, response["description"]) + _field(2, _field(1, _schema(response["schema"])))


def _parameter(parameter: JsonObject) -> bytes:
    """Encode a body or query `Parameter`."""
    if parameter["in"] == "body":
        head = _text(2, parameter["name"]) + _text(3, "body") + _field(4, 1)
        return _field(1, head + _field(5, _schema(parameter["schema"])))
    query = _text(2, "query") + _text(4, parameter["name"]) + _text(6, parameter["type"])
    return _field(2, _field(3, query))


def _schema(schema: Mapping[str, Any]) -> bytes:
    parts = [
        _text(number, schema[name])
        for number, name in ((1, "$ref"), (2, "format"), (4, "description"))
        if name in schema
    ]
    if "default" in schema:
        parts.append(_field(5, _any(schema["default"])))
    parts += [_text(19, name) for name in list_at(schema, "required")]
    parts += [_field(20, _any(choice)) for choice in list_at(schema, "enum")]
    if isinstance(schema.get("additionalProperties"), Mapping):
        parts.append(_field(21, _field(1, _schema(schema["additionalProperties"]))))
    if "type" in schema:
        parts.append(_field(22, _text(1, schema["type"])))
    if "items" in schema:
        parts.append(_field(23, _field(1, _schema(schema["items"]))))
    if "properties" in schema:
        properties = (
            _field(1, _named(name, _schema(child))) for name, child in schema["properties"].items()
        )
        parts.append(_field(25, b"".join(properties)))
    return b"".join([*parts, *_extensions(_SCHEMA_EXTENSIONS, schema)])


def _extensions(number: int, owner: Mapping[str, Any]) -> Iterable[bytes]:
    for name, value in owner.items():
        if name.startswith("x-"):
            yield _field(number, _named(name, _any(value)))


def _any(value: Any) -> bytes:
    return _text(2, json.dumps(value) + "\n")


def _named(name: str, message: bytes) -> bytes:
    return _text(1, name) + _field(2, message)


def _text(number: int, text: str) -> bytes:
    return _field(number, text.encode())
