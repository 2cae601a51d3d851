"""Walks an object along its OpenAPI schema, to every field that it has or could have."""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cache
from typing import Any

from tests.conformance.kube_differential.inputs import values
from tests.conformance.kube_differential.steps import Edit

ABSENT: Any = object()
SCALARS: Mapping[str, Sequence[Any]] = {
    "Time": ("2020-01-02T03:04:05Z", "2020-01-02T03:04:05.5+01:00", "2020-01-02", None),
    "MicroTime": ("2020-01-02T03:04:05.000006Z", "2020-01-02T03:04:05Z", None),
    "Quantity": ("2", "0", "-1", "1500m", "0.5Gi", "1e3", 1.5, "0.0001", "1024Mi", "1 G"),
    "IntOrString": (1, 0, -1, "50%", "101%", "0%", "http", "1", "", 65536),
    "RawExtension": ({"a": "b"}, {}, [], "a", None),
    "JSON": ("red", 1, {"a": "b"}, [], None),
    "FieldsV1": ({"f:metadata": {}}, {}, {"a": 1}),
}
"""The types with their own JSON form: a valid value, then others that are worth trying."""
_FORMATS = {"date-time": SCALARS["Time"], "byte": ("YQ==", "YQ")}
_QUOTED_WORD = re.compile(r"""["'`]([A-Z][A-Za-z]+)["'`]""")


@dataclass(frozen=True, slots=True)
class Node:
    """A resolved schema.

    Attributes:
        name: the short name of its type; for an inline schema, that of its field.
        label: `Type.field` of the field that has it, or that has it as an item.
        key: the same for all uses of one field of one type.
    """

    schema: Mapping[str, Any]
    name: str
    full_name: str
    label: str = ""
    key: str = ""
    description: str = ""

    @property
    def type(self) -> str:
        if self.schema.get("x-kubernetes-int-or-string"):
            return "IntOrString"
        return self.name if self.name in SCALARS else self.schema.get("type", "JSON")


@dataclass(frozen=True, slots=True)
class Site:
    """A place in an object.

    Attributes:
        value: what is there after `grafts`, or `ABSENT`.
        grafts: the edits that add its missing parents, with valid values.
        displaced: the edits that remove the other members of its union.
        distance: how many of the place and its parents had to be added.
    """

    node: Node
    place: tuple[str | int, ...]
    value: Any
    grafts: tuple[Edit, ...] = ()
    displaced: tuple[Edit, ...] = ()
    distance: int = 0


class Schemas:
    """The schemas of a server's OpenAPI v3 documents."""

    def __init__(self, by_name: Mapping[str, Any]) -> None:
        self._by_name = by_name
        self._fields: dict[str, dict[str, Node]] = {}
        self._kinds = {
            (f"{gvk['group']}/{gvk['version']}".lstrip("/"), gvk["kind"]): name
            for name, schema in by_name.items()
            for gvk in schema.get("x-kubernetes-group-version-kind", ())
        }

    def of_kind(self, api_version: str, kind: str) -> Node:
        name = self._kinds[api_version, kind]
        return Node(self._by_name[name], kind, name)

    def fields(self, node: Node) -> Mapping[str, Node]:
        if node.full_name not in self._fields:
            self._fields[node.full_name] = {
                name: self._resolved(
                    schema, name, f"{node.name}.{name}", f"{node.full_name}.{name}"
                )
                for name, schema in node.schema.get("properties", {}).items()
            }
        return self._fields[node.full_name]

    def item(self, node: Node) -> Node | None:
        """Return the schema of a list's items or a map's values."""
        schema = node.schema.get("items") or node.schema.get("additionalProperties")
        if not isinstance(schema, dict):
            return None
        item = self._resolved(schema, node.name, node.label, f"{node.key}[]")
        return replace(item, description=node.description)

    def _resolved(self, schema: Mapping[str, Any], name: str, label: str, key: str) -> Node:
        description = schema.get("description", "")
        reference = schema.get("allOf", [schema])[0].get("$ref")
        if reference is None:
            return Node(schema, name, key, label, key, description)
        full_name = re.sub(r"(JSONSchemaProps)Or\w+", r"\1", reference.rpartition("/")[2])
        name = full_name.rpartition(".")[2]
        return Node(self._by_name[full_name], name, full_name, label, key, description)

    def pruned(self, node: Node, value: Any) -> Any:
        """Return `value` without the fields that this release does not have."""
        if isinstance(value, dict) and (fields := self.fields(node)):
            return {k: self.pruned(fields[k], child) for k, child in value.items() if k in fields}
        if isinstance(value, list) and (item := self.item(node)):
            return [self.pruned(item, child) for child in value]
        return value

    def sample(self, node: Node) -> Any:
        """Return a small value that is probably valid."""
        if node.name in values()["samples"]:
            return self.pruned(node, values()["samples"][node.name])
        item = self.item(node)
        if node.type == "array":
            return [self.sample(item)] if item else []
        if node.type == "object" and item:
            return {keys_of(node)[0]: self.sample(item)}
        if node.type == "object":
            fields = self.fields(node)
            required = (
                fields if node.name.endswith("Condition") else node.schema.get("required", ())
            )
            return {name: self.sample(fields[name]) for name in required}
        return known_values(node)[0]

    def sites(self, root: Node, obj: Any) -> Iterator[Site]:
        """Yield the sites of an object, parents first. A type is not added inside itself twice."""
        return self._below(Site(root, (), obj), ())

    def _below(self, site: Site, added: tuple[str, ...]) -> Iterator[Site]:
        node, value, grafts = site.node, site.value, site.grafts
        if node.type not in ("object", "array"):
            return
        if value is ABSENT:
            value = self.sample(node)
            grafts = (*grafts, *site.displaced, (site.place, value))
        if grafts:
            if node.full_name in added:
                return
            added = (*added, node.full_name)
        union = values()["unions"].get(node.name)
        members = [name for name in value if re.fullmatch(union, name)] if union else []
        for key, child, part in self._parts(node, value):
            displaces = part is ABSENT and members and re.fullmatch(union, str(key))
            displaced = tuple(((*site.place, name),) for name in members) if displaces else ()
            distance = site.distance + (part is ABSENT)
            below = Site(child, (*site.place, key), part, grafts, displaced, distance)
            yield below
            yield from self._below(below, added)

    def _parts(self, node: Node, value: Any) -> Iterator[tuple[str | int, Node, Any]]:
        if item := self.item(node):
            for key, part in value.items() if isinstance(value, dict) else enumerate(value):
                yield key, item, part
        for name, field in self.fields(node).items():
            yield name, field, value.get(name, ABSENT)


def known_values(node: Node) -> Sequence[Any]:
    """Return a valid value of a scalar, then the others that its schema or its name suggest."""
    if node.type in SCALARS:
        return SCALARS[node.type]
    if node.type == "boolean":
        return (True, False)
    if node.type != "string":
        return _hints("integers", node.label) or (2,)
    return (
        sorted(node.schema.get("enum", ()), key=lambda value: not value)
        or _hints("strings", node.label)
        or _FORMATS.get(node.schema.get("format", ""))
        or (*dict.fromkeys(_QUOTED_WORD.findall(node.description)), "abc")[:4]
    )


def keys_of(node: Node) -> Sequence[str]:
    """Return a valid key of a map, then others that are worth trying."""
    return _hints("keys", node.label) or ("abc", "example.com/b")


@cache
def _hints(table: str, label: str) -> Sequence[Any]:
    return next(
        (listed for pattern, listed in values()[table].items() if re.search(pattern, label)), ()
    )
