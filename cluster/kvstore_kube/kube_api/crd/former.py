"""Correlates the fields of an updated object with their old values, by name and list key."""

from collections.abc import Mapping
from typing import Any

from kvstore_kube.kube_api.objects import JsonValue, compact, list_at, same

ABSENT = object()
"""There is no old value, or it cannot be correlated."""


def former_member(old: Any, name: str) -> Any:
    """Return the old value of an object's field."""
    return old.get(name, ABSENT) if isinstance(old, dict) else ABSENT


def former_elements(value: list[JsonValue], old: Any, schema: Mapping[str, Any]) -> list[Any]:
    """Return the old value of each list item. Only `map` lists can be correlated."""
    is_keyed = isinstance(old, list) and schema.get("x-kubernetes-list-type") == "map"
    keys = list_at(schema, "x-kubernetes-list-map-keys")
    by_key = {_keys_of(element, keys): element for element in old} if is_keyed else {}
    return [by_key.get(_keys_of(element, keys), ABSENT) for element in value]


def _keys_of(element: JsonValue, keys: list[str]) -> str:
    return compact([element.get(key) if isinstance(element, dict) else None for key in keys])


def is_unchanged(value: JsonValue, old: Any) -> bool:
    """Whether a value equals its old value."""
    return old is not ABSENT and same(value, old)
