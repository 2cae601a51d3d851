"""A CRD's schema in the form that pruning, defaulting and validation walk.

Each keyword is looked up once, and each node knows what lies below it, so that a walk skips the
parts of an object in which it has nothing to do.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import Any

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.objects import JsonValue, inner_path, list_at, object_at, string_at
from kvstore_kube.kube_api.string_formats import is_known_format, string_format

JUNCTORS = ("allOf", "anyOf", "oneOf")
_LIMITS = {
    str: ("minLength", "maxLength", "pattern"),
    list: ("minItems", "maxItems"),
    dict: ("minProperties", "maxProperties"),
}


class Node:
    """One node of a schema, compiled for the release that is being served."""

    __slots__ = (
        "default",
        "defaults",
        "fields",
        "format",
        "has_defaults",
        "has_embedded",
        "has_format",
        "has_unique_items",
        "is_embedded",
        "is_nullable",
        "items",
        "junctors",
        "keeps_unknown",
        "keys",
        "limited",
        "list_type",
        "raw",
        "types",
        "values",
    )

    def __init__(self, raw: Mapping[str, Any]) -> None:
        self.raw = raw
        kind = string_at(raw, "type")
        self.types: tuple[str, ...] = (kind,) if kind else ()
        if raw.get("x-kubernetes-int-or-string"):
            self.types = ("integer", "string")
        self.format = _enforced_format(string_at(raw, "format"), self.types)
        self.has_format: Callable[[str], bool] | None = string_format(self.format)
        self.is_nullable = bool(raw.get("nullable"))
        self.is_embedded = bool(raw.get("x-kubernetes-embedded-resource"))
        self.keeps_unknown = bool(raw.get("x-kubernetes-preserve-unknown-fields"))
        self.list_type = string_at(raw, "x-kubernetes-list-type")
        self.keys: list[str] = list_at(raw, "x-kubernetes-list-map-keys")
        self.default: JsonValue = raw.get("default")
        self.limited = [kind for kind, names in _LIMITS.items() if not raw.keys().isdisjoint(names)]
        """The Python types of the values whose size or pattern is constrained."""
        self.fields = {name: Node(child) for name, child in object_at(raw, "properties").items()}
        self.values = _child(raw.get("additionalProperties"))
        self.items = _child(raw.get("items"))
        self.junctors = {
            name: [Node(alternative) for alternative in raw[name]]
            for name in JUNCTORS
            if raw.get(name)
        }
        if isinstance(raw.get("not"), dict):
            self.junctors["not"] = [Node(raw["not"])]
        self.defaults = {
            name: child.default for name, child in self.fields.items() if child.default is not None
        }
        below = [child for child in (*self.fields.values(), self.values, self.items) if child]
        self.has_defaults: bool = any(
            child.default is not None or child.has_defaults for child in below
        )
        self.has_embedded: bool = self.is_embedded or any(child.has_embedded for child in below)
        self.has_unique_items: bool = self.list_type in ("map", "set") or any(
            child.has_unique_items for child in below
        )

    def children(self, value: JsonValue, path: str) -> Iterator[tuple[JsonValue, "Node", str]]:
        """Yield the parts of a value that have a schema, each with its schema and path."""
        if isinstance(value, dict):
            for name, child in value.items():
                if name in self.fields:
                    yield child, self.fields[name], inner_path(path, name)
                elif self.values is not None:
                    yield child, self.values, f"{path}[{name}]"
        elif isinstance(value, list) and self.items is not None:
            for index, element in enumerate(value):
                yield element, self.items, f"{path}[{index}]"


def _child(raw: object) -> Node | None:
    return Node(raw) if isinstance(raw, dict) else None


def _enforced_format(name: str, types: tuple[str, ...]) -> str:
    if not name:
        return ""
    kind = types[0] if len(types) == 1 and release.since(36) else "string"
    return name if is_known_format(name, kind) else ""


def subschemas(schema: Mapping[str, Any]) -> Iterator[Mapping[str, Any]]:
    """Yield a schema and all schemas in it, those in junctors included."""
    waiting = [schema]
    while waiting:
        subschema = waiting.pop()
        yield subschema
        below = [*object_at(subschema, "properties").values()]
        below += [subschema.get(name) for name in ("items", "additionalProperties", "not")]
        below += [part for name in JUNCTORS for part in subschema.get(name) or ()]
        waiting += [part for part in reversed(below) if isinstance(part, dict)]
