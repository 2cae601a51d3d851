"""What server-side apply knows of a schema: which values fit, and how their parts are owned.

Objects and maps are granular unless their schema marks them atomic. Lists are atomic unless their
type is `map` (items identified by keys) or `set` (by value). Where there is no schema, objects are
granular and lists are atomic.
"""

from collections.abc import Mapping
from typing import Any
from weakref import WeakKeyDictionary

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.apply import paths
from kvstore_kube.kube_api.go_syntax import go_literal, go_printed, go_type
from kvstore_kube.kube_api.objects import JsonValue, quoted
from kvstore_kube.kube_api.schema import ANYTHING, Form, Schema

_SCALARS: Mapping[str, tuple[type, ...]] = {
    "boolean": (bool,),
    "numeric (int or float)": (int, float),
    "string": (str,),
    "any scalar": (str, int, float, bool),
}
_SCALAR_NAMES = {
    "boolean": "boolean",
    "integer": "numeric (int or float)",
    "number": "numeric (int or float)",
}
_KEY_DEFAULTS: Mapping[str, JsonValue] = {"protocol": "TCP", "name": ""}
"""Defaults for the list keys of built-in kinds, which their OpenAPI definitions here lack."""
_WITHOUT_KEY_DEFAULT = "io.k8s.api.core.v1.ObjectReference"
_ZEROS = {Form.STRING: "", Form.INTEGER: 0}


class StructureError(ValueError):
    """An object does not match the structure in its schema; the message names the path."""


class Shape:
    """One node of a schema. Children are built on first use, because definitions are recursive."""

    def __init__(self, schema: Schema, *, is_open: bool = False) -> None:
        raw = schema.raw
        kind = raw.get("type")
        is_opaque = bool(schema.name) and schema.form in (Form.RAW, Form.SCHEMA_OR_OTHER)
        is_any = is_opaque or not kind
        self.is_map = is_any or kind == "object"
        self.is_list = is_any or kind == "array"
        self.scalar = "any scalar" if is_any else _scalar_name(schema)
        """The name of the scalars that fit, or empty."""
        self.is_atomic = is_opaque or schema.is_atomic
        """Whether an object is owned as a whole."""
        is_merged = "merge" in schema.patch_strategies and "x-kubernetes-list-type" not in raw
        self.is_associative = is_merged or schema.list_type in ("map", "set")
        """Whether the items of a list are owned individually."""
        self.keys = (schema.merge_key,) if is_merged and schema.merge_key else schema.list_keys
        self.named = schema.properties
        # x-kubernetes-preserve-unknown-fields holds at every depth, but not in a definition.
        self._is_open = schema.keeps_unknown or (is_open and not schema.name)
        values = raw.get("additionalProperties")
        self._values = schema.values if isinstance(values, dict) else None
        self._allows_others = (self._is_open or not self.named) if values is None else bool(values)
        self._items = schema.items if "items" in raw else ANYTHING
        self._children: dict[str | int, Shape] = {}

    def field(self, name: str) -> "Shape | None":
        """Return the shape of an object's field, or None if it is not declared."""
        child = self._children.get(name)
        if child is not None:
            return child
        if name in self.named:
            return self._child(name, self.named[name])
        if self._values is not None:
            return self._child(0, self._values)
        return _ANY if self._allows_others else None

    @property
    def item(self) -> "Shape":
        """The shape of a list's items."""
        return self._child(1, self._items)

    def _child(self, key: str | int, schema: Schema) -> "Shape":
        if key not in self._children:
            self._children[key] = Shape(schema, is_open=self._is_open)
        return self._children[key]

    def element(self, item: JsonValue) -> str:
        """Return the path element of an item of an associative list.

        Raises:
            StructureError: nothing identifies the item.
        """
        if not self.keys:
            if type(item) in _UNFIT_FOR_SETS:
                raise StructureError(_UNFIT_FOR_SETS[type(item)])
            return paths.value(item)
        start = "associative list with keys"
        if not isinstance(item, dict):
            what = "a null element" if item is None else "non-map elements"
            raise StructureError(f"{start} may not have {what}")
        values = {}
        for name in self.keys:
            if name in item:
                values[name] = item[name]
            elif (default := self._key_default(name)) is not None:
                values[name] = default
            elif not release.since(34):
                why = f"omits key field {quoted(name)} (and doesn't have default value)"
                raise StructureError(f"{start} has an element that {why}")
        if not values:
            why = f"omits all key fields [{' '.join(map(quoted, self.keys))}] (and doesn't have"
            why += " default values for any key fields)"
            raise StructureError(f"{start} has an element that {why}")
        return paths.key(values)

    def _key_default(self, name: str) -> JsonValue:
        declared = self.item.named.get(name)
        if declared is None or "default" in declared.raw or declared.go is None:
            return None if declared is None else declared.raw.get("default")
        if declared.go.is_pointer or self._items.name == _WITHOUT_KEY_DEFAULT:
            return None
        zero = _ZEROS.get(declared.form) if declared.go.is_always_printed else None
        return _KEY_DEFAULTS.get(name) if zero is None else zero


_UNFIT_FOR_SETS = {
    dict: "associative list without keys has an element that's a map type",
    list: "not supported: associative list with lists as elements",
    type(None): "associative list without keys has an element that's an explicit null",
}


def _scalar_name(schema: Schema) -> str:
    kind = schema.raw.get("type")
    if kind != "string":
        return _SCALAR_NAMES.get(str(kind), "")
    is_plain = schema.raw.get("format") in (None, "byte") and schema.form is not Form.QUANTITY
    return "string" if is_plain else "any scalar"


_ANY = Shape(ANYTHING)
_shapes: WeakKeyDictionary[Schema, Shape] = WeakKeyDictionary()


def shape_of(schema: Schema) -> Shape:
    """Return the shape of a schema, which is built once."""
    if schema not in _shapes:
        _shapes[schema] = Shape(schema)
    return _shapes[schema]


def check(value: JsonValue, shape: Shape, *, allows_duplicates: bool = False) -> None:
    """Check that a value has only declared fields of the right types, and identifiable items.

    Raises:
        StructureError: it does not.
    """
    problems = [
        f"{where}: {why}" if where else why
        for where, why in _problems(value, shape, allows_duplicates=allows_duplicates)
    ]
    if problems:
        listed = "\n  ".join(["errors:", *problems])
        raise StructureError(problems[0] if len(problems) == 1 else listed)


def _problems(value: JsonValue, shape: Shape, *, allows_duplicates: bool) -> list[tuple[str, str]]:
    """Return pairs of a relative path and a message."""
    if isinstance(value, dict) and shape.is_map:
        problems: list[tuple[str, str]] = []
        for name, field_value in value.items():
            child = shape.field(name)
            if child is None:
                return [*problems, (f".{name}", "field not declared in schema")]
            if (type(field_value) is str and child.scalar == "string") or child is _ANY:
                continue
            if inner := _problems(field_value, child, allows_duplicates=allows_duplicates):
                problems += [(f".{name}{where}", why) for where, why in inner]
        return problems
    if isinstance(value, list) and shape.is_list:
        return _item_problems(value, shape, allows_duplicates=allows_duplicates)
    if value is None or type(value) in _SCALARS.get(shape.scalar, ()):
        return []
    wanted = shape.scalar or ("map" if shape.is_map else "list")
    shown = f"&{{{go_printed(value)}}}"
    if wanted == "string":
        shown = f"&value.valueUnstructured{{Value:{go_literal(value)!s}}}"
    elif wanted.startswith("numeric"):
        shown = go_type(value)
    return [("", f"expected {wanted}, got {shown}")]


def _item_problems(
    items: list[Any], shape: Shape, *, allows_duplicates: bool
) -> list[tuple[str, str]]:
    problems: list[tuple[str, str]] = []
    seen: set[str] = set()
    for index, item in enumerate(items):
        element = f"i:{index}"
        if shape.is_associative:
            try:
                element = shape.element(item)
            except StructureError as error:
                return [*problems, ("", f"element {index}: {error}")]
            if element in seen and not allows_duplicates:
                problems.append(("", f"duplicate entries for key {paths.text((element,))}"))
            seen.add(element)
        if inner := _problems(item, shape.item, allows_duplicates=allows_duplicates):
            problems += [(paths.text((element,)) + where, why) for where, why in inner]
    return problems
