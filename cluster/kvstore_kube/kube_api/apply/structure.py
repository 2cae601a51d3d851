"""Schema-guided operations on objects: field sets, comparison, merging and removal.

All raise StructureError for a list item that nothing identifies; `shapes.check` finds these first.
"""

from collections import Counter, deque
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any

from kvstore_kube.kube_api.apply.paths import Path, PathSet
from kvstore_kube.kube_api.apply.shapes import Shape, shape_of
from kvstore_kube.kube_api.objects import JsonObject, JsonValue, same
from kvstore_kube.kube_api.schema import ANYTHING

ABSENT: Any = object()
"""Stands for a missing field, as distinct from null."""
_ANY = shape_of(ANYTHING)


def _fields(value: JsonValue, shape: Shape) -> JsonObject:
    """Return the parts of an object that are owned individually."""
    return value if isinstance(value, dict) and shape.is_map and not shape.is_atomic else {}


def _items(value: JsonValue, shape: Shape) -> list[Any]:
    """Return the items of a list that are owned individually."""
    return value if isinstance(value, list) and shape.is_associative else []


def _by_element(items: list[Any], shape: Shape) -> dict[str, list[Any]]:
    groups: dict[str, list[Any]] = {}
    for item in items:
        groups.setdefault(shape.element(item), []).append(item)
    return groups


def field_set(value: JsonObject, shape: Shape) -> PathSet:
    """Return the fields that an object sets: its leaves, map keys and associative items."""
    paths: set[Path] = set()
    _collect(value, shape, (), paths)
    return frozenset(paths)


def _collect(value: JsonValue, shape: Shape, path: Path, paths: set[Path]) -> None:
    if fields := _fields(value, shape):
        for name, child in fields.items():
            inner = (*path, f"f:{name}")
            if name not in shape.named:
                paths.add(inner)
            _collect(child, shape.field(name) or _ANY, inner, paths)
    elif isinstance(value, list) and shape.is_associative:
        for element, items in _by_element(value, shape).items():
            paths.add((*path, element))
            if len(items) == 1:  # duplicates are owned together, as one value
                _collect(items[0], shape.item, (*path, element), paths)
    elif path:
        paths.add(path)


def with_named_parents(paths: Iterable[Path], shape: Shape) -> set[Path]:
    """Return `paths` and those of their ancestors that are fields which the schema names."""
    extended = set(paths)
    shapes: dict[Path, Shape] = {(): shape}
    for path in sorted(_ancestors(extended), key=len):
        if not path:
            continue
        parent, name = shapes[path[:-1]], path[-1][2:]
        is_field = path[-1].startswith("f:")
        shapes[path] = (parent.field(name) or _ANY) if is_field else parent.item
        if is_field and name in parent.named:
            extended.add(path)
    return extended


def _ancestors(paths: Iterable[Path]) -> set[Path]:
    ancestors: set[Path] = set()
    for path in paths:
        parent = path[:-1]
        while parent not in ancestors:
            ancestors.add(parent)
            parent = parent[:-1]
    return ancestors


def reconciled(paths: PathSet, shape: Shape) -> PathSet:
    """Return `paths`, with the parts of values that are now atomic replaced by these values."""
    result = set()
    for path in paths:
        at: Shape | None = shape
        for length, element in enumerate(path):
            if at is None or at is _ANY:
                continue
            if at.is_atomic if at.is_map else at.is_list and not at.is_associative:
                result.add(path[:length])
                break
            at = at.field(element[2:]) if element.startswith("f:") else at.item
        else:
            result.add(path)
    return frozenset(result)


@dataclass(slots=True)
class Difference:
    """The paths at which two objects differ."""

    taken: set[Path] = field(default_factory=set)
    """Those that the writer of the newer object has added or modified."""
    removed: set[Path] = field(default_factory=set)


def difference(old: JsonObject, new: JsonObject, shape: Shape) -> Difference:
    """Compare `new` with `old`. An added or removed value counts with all its parts."""
    change = Difference()
    _compare(old, new, shape, (), change)
    return change


def _compare(old: JsonValue, new: JsonValue, shape: Shape, path: Path, to: Difference) -> None:
    if old is new or (old == new and same(old, new)):
        return
    before, after = _fields(old, shape), _fields(new, shape)
    for name in (before | after) if before else after:
        left, right = before.get(name, ABSENT), after.get(name, ABSENT)
        _compare(left, right, shape.field(name) or _ANY, (*path, f"f:{name}"), to)
    has_parts = bool(before or after)
    if shape.is_associative and (_items(old, shape) or _items(new, shape)):
        _compare_items(_items(old, shape), _items(new, shape), shape, path, to)
        has_parts = True
    if new is ABSENT:
        to.removed.add(path)
    elif old is ABSENT or not has_parts or _changes_type(old, new):
        to.taken.add(path)


def _changes_type(old: JsonValue, new: JsonValue) -> bool:
    return old is not None and new is not None and isinstance(old, dict) != isinstance(new, dict)


def _compare_items(
    old: list[Any], new: list[Any], shape: Shape, path: Path, to: Difference
) -> None:
    before, after = _by_element(old, shape), _by_element(new, shape)
    for element in before | after:
        left, right, inner = before.get(element, []), after.get(element, []), (*path, element)
        # An update may repeat an item. The duplicates then count as one value.
        if len(left) > 1 and len(right) <= 1:
            to.removed.add(inner)
        elif len(right) > 1 and not same(left, right):
            to.taken.add(inner)
        sides = [items[0] if len(items) == 1 else ABSENT for items in (left, right)]
        _compare(sides[0], sides[1], shape.item, inner, to)


def merged(live: JsonValue, config: JsonValue, shape: Shape) -> JsonValue:
    """Return `live` merged with `config`, whose values win. Null empties no granular value."""
    if (fields := _fields(live, shape)) and isinstance(config, dict | None):
        return fields | {
            name: merged(fields.get(name), child, shape.field(name) or _ANY)
            for name, child in (config or {}).items()
        }
    if (items := _items(live, shape)) and isinstance(config, list | None):
        return _merged_items(items, config or [], shape)
    return config


def _merged_items(live: list[Any], config: list[Any], shape: Shape) -> list[Any]:
    """Merge two lists in the order of `config`; items only in `live` keep their positions."""
    present = deque((shape.element(item), item) for item in live)
    counts = Counter(element for element, _ in present)
    single = {element: item for element, item in present if counts[element] == 1}
    wanted = {shape.element(item): item for item in config}
    waiting, shared = deque(wanted), deque(element for element in wanted if element in counts)
    result = []
    while present or waiting:
        if present and present[0][0] not in wanted:
            result.append(present.popleft()[1])
        elif present and not (shared and shared[0] == present[0][0]):
            present.popleft()  # it is merged in its turn, or was already
        else:
            element = waiting.popleft()
            result.append(merged(single.get(element), wanted[element], shape.item))
            if shared and shared[0] == element:
                shared.popleft()
    return result


def removed(value: JsonObject, gone: set[Path], shape: Shape) -> JsonObject:
    """Return an object without the fields and items at `gone`.

    As in Kubernetes, a map or a list that loses all its parts becomes null.
    """
    if not gone:
        return value
    return _removed(value, shape, (), gone, _ancestors(gone)) or {}


def _removed(value: JsonValue, shape: Shape, path: Path, gone: set[Path], above: set[Path]) -> Any:
    if path not in above or not isinstance(value, dict | list):
        return value
    if isinstance(value, dict):
        fields = (
            (name, (*path, f"f:{name}"), child) for name, child in _fields(value, shape).items()
        )
        return {
            name: _removed(child, shape.field(name) or _ANY, inner, gone, above)
            for name, inner, child in fields
            if inner not in gone
        } or None
    items = (((*path, shape.element(item)), item) for item in _items(value, shape))
    return [
        _removed(item, shape.item, inner, gone, above) for inner, item in items if inner not in gone
    ] or None
