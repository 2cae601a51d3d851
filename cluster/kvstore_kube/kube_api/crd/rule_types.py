"""The types that CEL rules see in a CRD's schema, and the sizes that their cost depends on.

Where a schema sets no limit, a value is taken to be as large as a request can be.
"""

import re
from collections.abc import Iterator, Mapping
from functools import lru_cache
from typing import Any, NamedTuple

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.cel import Environment, types
from kvstore_kube.kube_api.cel.types import Type
from kvstore_kube.kube_api.crd.embedded import is_embedded
from kvstore_kube.kube_api.names import SUBDOMAIN_CHARS_MAX
from kvstore_kube.kube_api.objects import integer_at, list_at, member, object_at, string_at

REQUEST_BYTES_MAX = 3 * 1024 * 1024
_CONTENT_BYTES_MAX = REQUEST_BYTES_MAX - 2
_BYTES_PER_CHARACTER = 4
_ESCAPES = {"__": "__underscores__", ".": "__dot__", "-": "__dash__", "/": "__slash__"}
_ESCAPABLE = re.compile(r"[-./A-Za-z_][-./\w]*", re.ASCII)
_TEXT: Mapping[str, Any] = {"type": "string"}
_METADATA = {"type": "object", "properties": {"name": _TEXT, "generateName": _TEXT}}
_TYPE_META: Mapping[str, Any] = {"apiVersion": _TEXT, "kind": _TEXT, "metadata": _METADATA}
"""All that rules can see of a resource's type and metadata."""


@lru_cache(maxsize=4096)
def escaped(name: str) -> str:
    """Return a field's name in CEL, or "" if it has none."""
    if name in types.RESERVED:
        return f"__{name}__"
    is_escapable = _ESCAPABLE.fullmatch(name)
    return re.sub(r"__|[-./]", lambda match: _ESCAPES[match[0]], name) if is_escapable else ""


class Shape(NamedTuple):
    """What rules can tell about a schema. Equal shapes share their compiled rules."""

    name: str
    """`object`, `map`, `list`, or the name of a CEL type."""
    size_max: int
    json_bytes_min: int
    fields: tuple[tuple[str, "Shape"], ...] = ()
    element: "Shape | None" = None


_FIXED = {
    "boolean": Shape("bool", 0, 4),
    "integer": Shape("int", 0, 1),
    "number": Shape("double", 0, 1),
}
_FORMATTED = {
    "duration": Shape(types.DURATION.name, 32, 3),
    "date": Shape(types.TIMESTAMP.name, 12, 12),
    "date-time": Shape(types.TIMESTAMP.name, 32, 21),
}


class Shapes:
    """Computes the shapes of the nodes of one schema, each once."""

    def __init__(self) -> None:
        self._known: dict[int, tuple[object, Shape | None]] = {}

    def of(self, schema: Mapping[str, Any], *, is_root: bool = False) -> Shape | None:
        """Return the shape of a schema; None if its values have no type."""
        if id(schema) not in self._known:
            self._known[id(schema)] = schema, self._computed(schema, is_root=is_root)
        return self._known[id(schema)][1]

    def _computed(self, schema: Mapping[str, Any], *, is_root: bool) -> Shape | None:
        kind = string_at(schema, "type")
        if schema.get("x-kubernetes-int-or-string"):
            size = (
                _text_size(schema, _CONTENT_BYTES_MAX) if release.since(34) else _CONTENT_BYTES_MAX
            )
            return Shape("dyn", size, 1)
        if kind == "array":
            return self._container(schema, "list", "items", "maxItems", 1)
        if kind == "object" and isinstance(schema.get("additionalProperties"), Mapping):
            return self._container(schema, "map", "additionalProperties", "maxProperties", 6)
        if kind == "object":
            return self._object(schema, is_resource=is_root or is_embedded(schema))
        return _string(schema) if kind == "string" else _FIXED.get(kind)

    def _container(
        self, schema: Mapping[str, Any], name: str, keyword: str, limit: str, overhead: int
    ) -> Shape | None:
        element = self.of(schema[keyword]) if isinstance(schema.get(keyword), Mapping) else None
        if element is None:
            return None
        most = _CONTENT_BYTES_MAX // (element.json_bytes_min + overhead)
        return Shape(name, max(integer_at(schema, limit, default=most), 0), 2, element=element)

    def _object(self, schema: Mapping[str, Any], *, is_resource: bool) -> Shape:
        properties = resource_properties(schema) if is_resource else object_at(schema, "properties")
        fields, json_bytes, required = [], 2, set(list_at(schema, "required"))
        for name, child in properties.items():
            shape = self.of(child)
            if shape is not None and escaped(name):
                fields.append((escaped(name), shape))
            if shape is not None and name in required and child.get("default") is None:
                json_bytes += len(name.encode(errors="replace")) + shape.json_bytes_min + 4
        return Shape("object", 0, json_bytes, tuple(fields))


def _text_size(
    schema: Mapping[str, Any], otherwise: int, factor: int = _BYTES_PER_CHARACTER
) -> int:
    return max(integer_at(schema, "maxLength"), 0) * factor if "maxLength" in schema else otherwise


def _string(schema: Mapping[str, Any]) -> Shape:
    form = string_at(schema, "format")
    if form == "byte":
        return Shape("bytes", _text_size(schema, _CONTENT_BYTES_MAX, 1), 2)
    choices = [
        len(choice.encode(errors="replace")) if isinstance(choice, str) else 0
        for choice in list_at(schema, "enum")
    ]
    size = _text_size(schema, max(choices, default=_CONTENT_BYTES_MAX))
    return _FORMATTED.get(form) or Shape("string", size, 2)


def resource_properties(schema: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the properties of a resource. Its own metadata counts only if it is complete."""
    properties = object_at(schema, "properties")
    names = object_at(properties, "metadata", "properties")
    declared = (
        *map(properties.get, ("apiVersion", "kind")),
        *map(names.get, _METADATA["properties"]),
    )
    if all(member(field_schema, "type") == "string" for field_schema in declared):
        return properties
    if not release.since(37):
        return {**properties, **_TYPE_META}
    bounded = {
        name: {**_TEXT, "maxLength": min(integer_at(names, name, "maxLength", default=most), most)}
        for name, most in (("name", SUBDOMAIN_CHARS_MAX), ("generateName", SUBDOMAIN_CHARS_MAX - 1))
    }
    return {**properties, **_TYPE_META, "metadata": {"type": "object", "properties": bounded}}


class _Fields(Mapping[str, Type]):
    """The fields of an object, whose types are made when a rule asks for them."""

    def __init__(self, shape: Shape, name: str) -> None:
        self._shapes = dict(shape.fields)
        self._name = name
        self._types: dict[str, Type] = {}

    def __getitem__(self, field: str) -> Type:
        if field not in self._types:
            self._types[field] = type_of(self._shapes[field], f"{self._name}.{field}")
        return self._types[field]

    def __iter__(self) -> Iterator[str]:
        return iter(self._shapes)

    def __len__(self) -> int:
        return len(self._shapes)


def type_of(shape: Shape, name: str) -> Type:
    """Return a shape's type. Objects are named by their path, so two of them never compare."""
    if shape.name == "object":
        return types.object_type(name, _Fields(shape, name))
    if shape.element is None:
        cel_type = types.NAMED.get(shape.name, types.DYN)
    elif shape.name == "list":
        cel_type = types.list_of(type_of(shape.element, f"{name}.@idx"))
    else:
        cel_type = types.map_of(types.STRING, type_of(shape.element, f"{name}.@elem"))
    return cel_type.sized(shape.size_max)


@lru_cache(maxsize=2048)
def environment_of(shape: Shape, *, is_old_optional: bool) -> Environment:
    """Return the environment of the rules on a schema."""
    own = type_of(shape, "selfType")
    old = types.optional_of(own) if is_old_optional else own
    return Environment({"self": own, "oldSelf": old}, sizes=own)
