"""Prunes a schema to its tagged fields, so that a walk of an object visits nothing else."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Generic, TypeVar

from kvstore_kube.kube_api.objects import JsonObject, JsonValue
from kvstore_kube.kube_api.schema import OBJECT_META, Form, Schema

Tag = TypeVar("Tag")


@dataclass(slots=True)
class Outline(Generic[Tag]):
    """A struct's tagged fields, and the fields that lead to other tagged structs."""

    schema: Schema
    tags: dict[str, Tag] = field(default_factory=dict)
    children: "dict[str, Outline[Tag]]" = field(default_factory=dict)

    def structs(self, obj: JsonValue) -> "Iterator[tuple[JsonObject, Outline[Tag]]]":
        """Yield each struct in `obj` with its outline. The caller may change what it is given."""
        if not isinstance(obj, dict):
            return
        yield obj, self
        for name, child in self.children.items():
            value = obj.get(name)
            if isinstance(value, dict) and self.schema.properties[name].form is Form.MAP:
                value = list(value.values())
            for item in value if isinstance(value, list) else [value] if value is not None else ():
                yield from child.structs(item)


class Outliner(Generic[Tag]):
    """Makes and caches outlines. `tag_of` takes `definition.field` and the field's schema."""

    def __init__(self, tag_of: Callable[[str, Schema], Tag | None]) -> None:
        self._tag_of = tag_of
        self._made: dict[str, Outline[Tag] | None] = {OBJECT_META: None}  # see `metadata`

    def of(self, schema: Schema, above: tuple[str, ...] = ()) -> Outline[Tag] | None:
        """Return the outline of a struct, or of the items of a list or map; None without tags."""
        if schema.form in (Form.LIST, Form.MAP):
            schema = schema.items if schema.form is Form.LIST else schema.values
        if schema.form is not Form.STRUCT or schema.name in above:  # recursion is not followed
            return None
        if schema.name not in self._made:
            outline = Outline[Tag](schema)
            for name, held in schema.properties.items():
                if (tag := self._tag_of(f"{schema.name}.{name}", held)) is not None:
                    outline.tags[name] = tag
                if (child := self.of(held, (*above, schema.name))) is not None:
                    outline.children[name] = child
            self._made[schema.name] = outline if outline.tags or outline.children else None
        return self._made[schema.name]
