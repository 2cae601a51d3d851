"""Field paths, and sets of them.

Path elements use the FieldsV1 notation: `f:NAME` is a field or a map key, `k:{...}` a list item
identified by its keys, and `v:VALUE` an item of a set-typed list.
"""

import json
from collections.abc import Iterable, Mapping
from typing import Any

from kvstore_kube.kube_api.objects import JsonObject, JsonValue

Path = tuple[str, ...]
PathSet = frozenset[Path]

_SELF = "."
_LEVELS_MAX = 200


def field(name: str) -> str:
    """Return the path element for a named field."""
    return f"f:{name}"


def key(values: Mapping[str, JsonValue]) -> str:
    """Return the path element for an item of an associative list."""
    return f"k:{json.dumps(dict(sorted(values.items())), separators=(',', ':'))}"


def value(item: JsonValue) -> str:
    """Return the path element for an item of a set-typed list."""
    return f"v:{json.dumps(item, separators=(',', ':'))}"


def fields_v1(paths: Iterable[Path]) -> JsonObject:
    """Encode a set of paths as FieldsV1."""
    root: JsonObject = {}
    for path in sorted(paths):
        node = root
        for element in path:
            node = node.setdefault(element, {})
        node[_SELF] = {}
    return {name: _trimmed(child) for name, child in root.items() if name != _SELF}


def _trimmed(node: JsonObject) -> JsonObject:
    """Drop the `.` marker from leaf nodes, where it is redundant."""
    if node.keys() == {_SELF}:
        return {}
    return {name: child if name == _SELF else _trimmed(child) for name, child in node.items()}


def paths_of(fields: object) -> PathSet:
    """Decode a FieldsV1 object.

    Raises:
        ValueError: it is malformed.
    """
    found: set[Path] = set()
    _collect(fields, (), found)
    return frozenset(found)


def _collect(node: object, path: Path, found: set[Path]) -> None:
    if not isinstance(node, dict) or len(path) > _LEVELS_MAX:
        raise ValueError("not a FieldsV1 object")
    if not node and path:
        found.add(path)
    for name, child in node.items():
        if name == _SELF:
            found.add(path)
        elif name[:2] in ("f:", "k:", "v:", "i:"):
            _collect(child, (*path, name), found)
        else:
            raise ValueError(f"invalid path element: {name!r}")


def text(path: Path) -> str:
    """Return a path as messages show it: `.spec.containers[name="c"].image`."""
    return "".join(map(_element_text, path))


def _element_text(element: str) -> str:
    kind, rest = element[:2], element[2:]
    if kind == "f:":
        return f".{rest}"
    if kind == "k:":
        keys: dict[str, Any] = json.loads(rest)
        pairs = (f"{name}={json.dumps(one, ensure_ascii=False)}" for name, one in keys.items())
        return f"[{','.join(pairs)}]"
    return f"[={rest}]" if kind == "v:" else f"[{rest}]"


def with_named_parents(paths: Iterable[Path]) -> set[Path]:
    """Return `paths` plus those of their ancestors that are named fields."""
    found: set[Path] = set()
    for path in paths:
        found.add(path)
        for length in range(1, len(path)):
            if path[length - 1].startswith("f:"):
                found.add(path[:length])
    return found


def with_all_parents(paths: Iterable[Path]) -> set[Path]:
    """Return `paths` plus all their ancestors."""
    return {path[:length] for path in paths for length in range(1, len(path) + 1)}


def without(paths: PathSet, removed: PathSet) -> PathSet:
    """Return `paths` without those that are in `removed`, or below one of them."""
    return frozenset(
        path
        for path in paths
        if not any(path[:length] in removed for length in range(1, len(path) + 1))
    )
