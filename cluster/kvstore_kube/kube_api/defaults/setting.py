"""Sets defaults in place, where a value is missing."""

from collections.abc import Callable, Iterator

from kvstore_kube.kube_api.objects import JsonObject, JsonValue

Setter = Callable[[JsonObject], None]


def default(obj: JsonObject, **values: JsonValue) -> None:
    """Set the fields that are absent or null."""
    for name, value in values.items():
        if obj.get(name) is None:
            obj[name] = value


def struct(obj: JsonObject, name: str) -> JsonObject:
    """Return the struct `name` of `obj`, creating it if it is absent."""
    found = obj.get(name)
    if not isinstance(found, dict):
        found = obj[name] = {}
    return found


def each(obj: JsonObject, name: str) -> Iterator[JsonObject]:
    """Return the structs in the list `name`, which may be missing."""
    yield from (one for one in obj.get(name) or () if isinstance(one, dict))
