"""Sets the defaults that upstream declares with `+default`."""

import json
from functools import cache

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.objects import JsonObject, JsonValue
from kvstore_kube.kube_api.resource import Kind
from kvstore_kube.kube_api.schema import Schema, schema_of
from kvstore_kube.kube_api.tags.outline import Outliner


def set_defaults(kind: Kind, obj: JsonObject) -> None:
    """Set the missing fields of a decoded object in place."""
    schema = schema_of(kind)
    outline = None if schema is None else _outliner(schema.minor).of(schema)
    for struct, part in () if outline is None else outline.structs(obj):
        for name, (value, is_pointer) in part.tags.items():
            if struct.get(name) is None or not (is_pointer or struct[name]):
                struct[name] = value


@cache
def _outliner(minor: int) -> Outliner[tuple[JsonValue, bool]]:
    texts = release.table("field_defaults", minor)

    def default_of(key: str, field: Schema) -> tuple[JsonValue, bool] | None:
        if key not in texts:
            return None
        value, is_pointer = json.loads(texts[key]), field.go is not None and field.go.is_pointer
        assert not isinstance(value, dict | list), "objects can share the value"
        return (value, is_pointer) if value or is_pointer else None  # Go omits a zero value

    return Outliner(default_of)
