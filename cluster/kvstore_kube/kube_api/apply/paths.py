"""Field paths, and sets of them.

Path elements use the FieldsV1 notation: `f:NAME` is a field or a map key, `k:{...}` a list item
identified by its keys, and `v:VALUE` an item of a set-typed list.
"""

import json
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Any

from kvstore_kube.kube_api.decoding import DEPTH_MAX
from kvstore_kube.kube_api.field_errors import ESCAPED_BY_GO
from kvstore_kube.kube_api.objects import JsonObject, JsonValue, compact, read_json

Path = tuple[str, ...]
PathSet = frozenset[Path]

_SELF = "."
_encode = json.JSONEncoder(separators=(",", ":"), sort_keys=True, ensure_ascii=False).encode


def go_json(item: JsonValue) -> str:
    """Encode a value as Go does: with sorted keys, and escapes for what is special in HTML."""
    return _encode(item).translate(ESCAPED_BY_GO)


def key(values: Mapping[str, JsonValue]) -> str:
    """Return the path element for an item of an associative list."""
    return f"k:{go_json(values)}"


def value(item: JsonValue) -> str:
    """Return the path element for an item of a set-typed list."""
    return f"v:{go_json(item)}"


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
    paths: set[Path] = set()
    _collect(fields, (), paths)
    return frozenset(paths)


def _collect(node: object, path: Path, paths: set[Path]) -> None:
    if not isinstance(node, dict) or len(path) > DEPTH_MAX:
        raise ValueError("not a FieldsV1 object")
    if not node and path:
        paths.add(path)
    for name, child in node.items():
        if name == _SELF:
            paths.add(path)
        elif name[:2] in ("f:", "i:"):
            _collect(child, (*path, name), paths)
        elif name[:2] in ("k:", "v:"):
            is_short = len(name) <= _CACHED_CHARS_MAX
            _collect(child, (*path, (_cached if is_short else _canonical)(name)), paths)
        elif name[1:2] != ":":  # other kinds of elements are for later versions
            raise ValueError(f"invalid path element: {name!r}")


def _canonical(element: str) -> str:
    """Return an element in its canonical form."""
    try:
        item = read_json(element[2:].encode())
        if element[0] == "v" or isinstance(item, dict):
            return element[:2] + go_json(item)
    except RecursionError:
        pass  # refused below
    raise ValueError(f"invalid path element: {element!r}")


_CACHED_CHARS_MAX = 200
_cached = lru_cache(maxsize=4096)(_canonical)


def text(path: Path) -> str:
    """Return a path as messages show it: `.spec.containers[name="c"].image`."""
    return "".join(map(_element_text, path))


def _element_text(element: str) -> str:
    kind, rest = element[:2], element[2:]
    if kind == "f:":
        return f".{rest}"
    if kind == "k:":
        keys: dict[str, Any] = json.loads(rest)
        pairs = (
            f"{name}={json.dumps(key_value, ensure_ascii=False)}"
            for name, key_value in keys.items()
        )
        return f"[{','.join(pairs)}]"
    return f"[={compact(json.loads(rest))}]" if kind == "v:" else f"[{rest}]"


def in_order(paths: Iterable[Path]) -> list[Path]:
    """Sort paths as messages list them: a node's own members before those of its children."""
    return sorted(paths, key=lambda path: [*((1, element) for element in path[:-1]), (0, path[-1])])


def without(paths: Iterable[Path], removed: PathSet) -> set[Path]:
    """Return `paths` without those that are in `removed`, or below one of them."""
    kept = set(paths)
    for length in {len(prefix) for prefix in removed}:
        kept = {path for path in kept if path[:length] not in removed}
    return kept
