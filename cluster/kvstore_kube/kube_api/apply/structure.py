"""Schema-guided operations on objects: field sets, comparison, merging and removal.

Objects and maps are granular unless their schema marks them atomic. Lists are atomic unless their
type is `map` (items identified by keys) or `set` (by value). Where there is no schema, objects are
granular and lists are atomic.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from kvstore_kube.kube_api.apply import paths
from kvstore_kube.kube_api.apply.paths import Path, PathSet
from kvstore_kube.kube_api.objects import JsonObject, JsonValue, same
from kvstore_kube.kube_api.schema import ANYTHING, Form, Schema


class StructureError(ValueError):
    """An object does not match the structure in its schema; the message names the path."""


class _Absent:
    """The sentinel for a missing field, as distinct from null."""


ABSENT = _Absent()
_KEY_DEFAULTS: Mapping[str, JsonValue] = {"protocol": "TCP"}
"""Defaults for list keys that clients may omit, which the OpenAPI schema lacks."""


def child_schema(schema: Schema, name: str) -> Schema:
    """Return the schema of a field or of a key's value."""
    if "properties" in schema.raw:
        found = schema.properties.get(name)
        if found is not None:
            return found
    return schema.values if schema.raw.get("additionalProperties") else ANYTHING


def is_granular_object(value: object, schema: Schema) -> bool:
    """Whether an object's fields are owned individually."""
    return isinstance(value, dict) and not schema.is_atomic and not _is_opaque(schema)


def _is_opaque(schema: Schema) -> bool:
    """Whether a value has no inner structure: quantities and similar scalars, and raw JSON."""
    return bool(schema.name) and schema.form in (Form.RAW, Form.SCHEMA_OR_OTHER)


def is_granular_list(value: object, schema: Schema) -> bool:
    """Whether a list's items are owned individually."""
    return isinstance(value, list) and schema.list_type in ("map", "set")


def elements(items: Iterable[JsonValue], schema: Schema, path: Path) -> Iterator[tuple[str, Any]]:
    """Return (path element, item) of a granular list.

    Raises:
        StructureError: an item lacks a key.
    """
    for index, item in enumerate(items):
        if schema.list_type == "set":
            yield paths.value(item), item
            continue
        values = {}
        for name in schema.list_keys:
            found = item.get(name) if isinstance(item, dict) else None
            if found is None:
                found = _key_default(schema, name)
            if found is None:
                raise StructureError(
                    f"{paths.text(path)}: element {index}: associative list with keys has an"
                    f' element that omits key field "{name}" (and doesn\'t have default value)'
                )
            values[name] = found
        yield paths.key(values), item


def _key_default(schema: Schema, name: str) -> JsonValue:
    declared = schema.items.properties.get(name)
    default = declared.raw.get("default") if declared is not None else None
    return default if default is not None else _KEY_DEFAULTS.get(name)


def field_set(value: JsonObject, schema: Schema) -> PathSet:
    """Return the fields that an object sets: its leaves, and the elements of its granular lists.

    Raises:
        StructureError: two elements of a list have the same keys, or one lacks a key.
    """
    found: set[Path] = set()
    _collect(value, schema, (), found)
    return frozenset(found)


def _collect(value: JsonValue, schema: Schema, path: Path, found: set[Path]) -> None:
    if is_granular_object(value, schema):
        for name, one in value.items():
            inner = (*path, paths.field(name))
            is_named = name in schema.raw.get("properties", ())
            if one is None or one == {} or not is_named:
                found.add(inner)
            _collect(one, child_schema(schema, name), inner, found)
    elif is_granular_list(value, schema):
        if not value:
            found.add(path)  # applying an empty list claims the list itself
        seen: set[str] = set()
        for element, item in elements(value, schema, path):
            if element in seen:
                keys = paths.text((element,))[1:-1].removeprefix("=")
                raise StructureError(f"{paths.text(path)}: duplicate entries for key [{keys}]")
            seen.add(element)
            inner = (*path, element)
            found.add(inner)
            _collect(item, schema.items, inner, found)
    elif path:
        found.add(path)


def check_declared(value: JsonObject, schema: Schema) -> None:
    """Reject fields that the schema does not declare.

    Raises:
        StructureError: the object has undeclared fields.
    """
    problems = [f"{where}: field not declared in schema" for where in _undeclared(value, schema)]
    if problems:
        raise StructureError(
            problems[0] if len(problems) == 1 else "\n  ".join(["errors:", *problems])
        )


def _undeclared(value: JsonValue, schema: Schema, *, is_open: bool = False) -> Iterator[str]:
    """Yield the paths of undeclared fields.

    `x-kubernetes-preserve-unknown-fields` applies at every depth, except in referenced definitions.
    """
    is_open = schema.keeps_unknown or (is_open and not schema.name)
    if isinstance(value, dict) and not _is_opaque(schema):
        known = schema.properties if _is_closed(schema) and not is_open else None
        for name, one in value.items():
            if known is not None and name not in known:
                yield f".{name}"
            elif isinstance(one, dict | list):
                inner = known[name] if known is not None else child_schema(schema, name)
                yield from (f".{name}{where}" for where in _undeclared(one, inner, is_open=is_open))
    elif isinstance(value, list):
        for index, one in enumerate(value):
            if isinstance(one, dict | list):
                for where in _undeclared(one, schema.items, is_open=is_open):
                    if is_granular_list(value, schema):
                        ((element, _),) = elements([one], schema, ())
                        yield f"{paths.text((element,))}{where}"
                    else:
                        yield f"[{index}]{where}"


def _is_closed(schema: Schema) -> bool:
    """Whether an object may have only the fields that its schema names."""
    raw = schema.raw
    return bool(raw.get("properties")) and not raw.get("additionalProperties")


@dataclass(slots=True)
class Difference:
    """The paths at which two objects differ."""

    added: set[Path] = field(default_factory=set)
    modified: set[Path] = field(default_factory=set)
    removed: set[Path] = field(default_factory=set)

    @property
    def taken(self) -> set[Path]:
        """The paths that the writer of the newer object has set."""
        return self.added | self.modified


def difference(old: JsonObject, new: JsonObject, schema: Schema) -> Difference:
    """Compare `new` with `old`. An added or removed value counts with all its parts."""
    found = Difference()
    _compare(old, new, schema, (), found)
    return found


def _compare(
    old: JsonValue | _Absent, new: JsonValue | _Absent, schema: Schema, path: Path, to: Difference
) -> None:
    is_object = is_granular_object(new, schema) or is_granular_object(old, schema)
    is_list = is_granular_list(new, schema) or is_granular_list(old, schema)
    empty: JsonValue = {} if is_object else []
    if is_object or is_list:  # null is a value here, and has no parts
        old, new = (empty if one is None else one for one in (old, new))
    fits = all(
        one is ABSENT or (isinstance(one, dict) if is_object else isinstance(one, list))
        for one in (old, new)
    )
    if not (is_object or is_list) or not fits:
        _compare_leaves(old, new, path, to)
        return
    if path:
        if old is ABSENT:
            to.added.add(path)
        elif new is ABSENT:
            to.removed.add(path)
    if is_object:
        _compare_objects(old, new, schema, path, to)
    else:
        _compare_lists(old, new, schema, path, to)


def _compare_leaves(old: object, new: object, path: Path, to: Difference) -> None:
    if old is ABSENT:
        to.added.add(path)
    elif new is ABSENT:
        to.removed.add(path)
    elif not same(old, new):
        to.modified.add(path)


def _compare_objects(old: Any, new: Any, schema: Schema, path: Path, to: Difference) -> None:
    before = {} if old is ABSENT else old
    after = {} if new is ABSENT else new
    if before is after:
        return
    for name in before.keys() | after.keys():
        left, right = before.get(name, ABSENT), after.get(name, ABSENT)
        if left is not right:
            _compare(left, right, child_schema(schema, name), (*path, paths.field(name)), to)


def _compare_lists(old: Any, new: Any, schema: Schema, path: Path, to: Difference) -> None:
    before = _by_element([] if old is ABSENT else old, schema, path)
    after = _by_element([] if new is ABSENT else new, schema, path)
    for element in before.keys() | after.keys():
        left, right = before.get(element, []), after.get(element, [])
        inner = (*path, element)
        if len(left) > 1 or len(right) > 1:  # an update may repeat an element
            _compare_leaves(left or ABSENT, right or ABSENT, inner, to)
            continue
        _compare(
            left[0] if left else ABSENT, right[0] if right else ABSENT, schema.items, inner, to
        )


def _by_element(items: list[Any], schema: Schema, path: Path) -> dict[str, list[Any]]:
    found: dict[str, list[Any]] = {}
    for index, item in enumerate(items):
        try:
            ((element, _),) = elements([item], schema, path)
        except StructureError:
            element = f"i:{index}"
        found.setdefault(element, []).append(item)
    return found


def merged(live: JsonValue, config: JsonValue, schema: Schema) -> JsonValue:
    """Return `live` merged with `config`, whose values win."""
    if isinstance(live, dict) and is_granular_object(config, schema):
        result = dict(live)
        for name, one in config.items():
            inner = child_schema(schema, name)
            result[name] = merged(live[name], one, inner) if name in live else one
        return result
    if isinstance(live, list) and is_granular_list(config, schema):
        return _merged_list(live, config, schema)
    return config


def _merged_list(live: list[Any], config: list[Any], schema: Schema) -> list[Any]:
    """Merge two lists in the order of `config`; items only in `live` keep their positions."""
    mine = list(elements(config, schema, ()))
    wanted = {element for element, _ in mine}
    present = {element: items[0] for element, items in _by_element(live, schema, ()).items()}
    result: list[Any] = []
    waiting = iter(mine)
    done: set[str] = set()
    for element, items in _by_element(live, schema, ()).items():
        if element not in wanted:
            result += items
            continue
        while element not in done:
            other, item = next(waiting)
            result.append(_joined(present.get(other, ABSENT), item, schema))
            done.add(other)
    result += [_joined(present.get(one, ABSENT), item, schema) for one, item in waiting]
    return result


def _joined(live: Any, item: Any, schema: Schema) -> Any:
    return item if live is ABSENT else merged(live, item, schema.items)


def removed(value: JsonValue, gone: set[Path], schema: Schema, path: Path = ()) -> JsonValue:
    """Return `value` without the fields and elements at `gone`."""
    if not gone:
        return value
    if is_granular_object(value, schema):
        return {
            name: removed(one, gone, child_schema(schema, name), (*path, paths.field(name)))
            for name, one in value.items()
            if (*path, paths.field(name)) not in gone
        }
    if is_granular_list(value, schema):
        kept = []
        for element, items in _by_element(value, schema, path).items():
            inner = (*path, element)
            if inner not in gone:
                kept += [removed(item, gone, schema.items, inner) for item in items]
        return kept
    return value
