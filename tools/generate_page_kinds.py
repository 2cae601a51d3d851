"""Generate the web UI's `kubernetes.json`, which decodes the protobuf that kube-apiserver stores.

`kinds` maps each stored kind to a type. `types` lists each type's fields by number, as a name (with
`!` if it is shown even when empty) and a form. A form is a scalar's name or a type's number, with
the prefix `[]` for a list, `{}` for a map, or `?` for a union. An embedded struct has no name. Run
this after upgrading the Kubernetes release.
"""

import json
from collections.abc import Mapping
from pathlib import Path

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.catalogue import BUILT_IN
from kvstore_kube.kube_api.schema import Form, Schema, schema_of

FILE = Path(__file__).parent.parent / "kvstore" / "console" / "page" / "kubernetes.json"
_WORDS = {
    Form.STRING: "text",
    Form.BYTES: "bytes",
    Form.INTEGER: "integer",
    Form.NUMBER: "number",
    Form.BOOLEAN: "boolean",
    Form.TIME: "time",
    Form.MICRO_TIME: "time",
    Form.QUANTITY: "quantity",
    Form.INT_OR_STRING: "integer-or-text",
    Form.RAW: "json",
}

Fields = dict[int, list[str]]


class Types:
    """The types collected so far, identified by number."""

    def __init__(self) -> None:
        self.fields: list[Fields] = []
        self._numbers: dict[str, int] = {}

    def form(self, schema: Schema) -> str:
        """Return the form of a schema, and collect the types that it uses."""
        match schema.form:
            case Form.LIST:
                return f"[]{self.form(schema.items)}"
            case Form.MAP:
                return f"{{}}{self.form(schema.values)}"
            case Form.SCHEMA_OR_OTHER:
                return f"?{self.struct(schema.alternatives, f'{schema.name}?')}"
            case Form.STRUCT:
                return str(self.struct(schema, schema.name))
        return _WORDS[schema.form]

    def struct(self, schema: Schema, name: str) -> int:
        """Return a type's number; registering it by `name` first ends the recursion."""
        if name in self._numbers:
            return self._numbers[name]
        number = self._numbers[name] = self._new()
        for field in schema.go_fields.values():
            held = schema.properties.get(field.name)
            if held is None:
                continue
            place = self.fields[number]
            for outer in field.numbers[:-1]:
                embedded = place.setdefault(outer, ["", ""])
                embedded[1] = embedded[1] or str(self._new())
                place = self.fields[int(embedded[1])]
            mark = "!" if field.is_pointer or field.is_always_printed else ""
            place[field.numbers[-1]] = [field.name + mark, self.form(held)]
        return number

    def _new(self) -> int:
        self.fields.append({})
        return len(self.fields) - 1


def tables() -> Mapping[str, object]:
    """Return the content of the file."""
    types, kinds = Types(), {}
    for resource in BUILT_IN:
        with release.serve(release.Release(release.MINORS[-1])):
            schema = schema_of(resource.gvk)
        if schema is not None and "metadata" in schema.properties:
            kinds[f"{resource.gvk.api_version} {resource.kind}"] = types.struct(schema, schema.name)
    return {"kinds": kinds, "types": types.fields}


def text() -> str:
    """Return the file's text."""
    return json.dumps(tables(), separators=(",", ":")).replace('},{"', '},\n{"') + "\n"


if __name__ == "__main__":
    FILE.write_text(text())
