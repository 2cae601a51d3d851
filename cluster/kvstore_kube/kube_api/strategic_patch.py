"""Strategic merge patch: a merge patch that merges lists by key.

It follows Kubernetes' `strategicpatch` package, including the resulting element order. Lists with
the `merge` strategy are merged by their merge key, or as a union if they hold scalars. Other lists
are replaced. A patch may contain the directives `$patch`, `$retainKeys`,
`$deleteFromPrimitiveList/FIELD` and `$setElementOrder/FIELD`.
"""

from collections import deque
from collections.abc import Hashable, Mapping, Sequence
from typing import Any

from kvstore_kube.kube_api.errors import ApiError, bad_request
from kvstore_kube.kube_api.go_syntax import go_printed
from kvstore_kube.kube_api.objects import JsonObject, JsonValue, compact
from kvstore_kube.kube_api.schema import ANYTHING, Form, Schema

_PATCH = "$patch"
_RETAIN = "$retainKeys"
_DELETE = "$deleteFromPrimitiveList/"
_ORDER = "$setElementOrder/"


def strategic_merge_patch(target: Mapping[str, Any], patch: object, schema: Schema) -> JsonObject:
    """Apply `patch` to `target`, whose kind has the given `schema`.

    Raises:
        ApiError: 400; the patch is not an object, or a directive is invalid.
    """
    if not isinstance(patch, dict):
        raise bad_request("json: cannot unmarshal into Go value of type map[string]interface {}")
    return _merged_object(dict(target), patch, schema)


def _field_schema(schema: Schema, name: str) -> Schema:
    if schema.form is Form.STRUCT:
        return schema.properties.get(name, ANYTHING)
    return schema.values if schema.form is Form.MAP else ANYTHING


def _merged_object(target: JsonObject, patch: JsonObject, schema: Schema) -> JsonObject:
    directive = patch.get(_PATCH)
    if directive == "replace":
        return {name: value for name, value in patch.items() if name != _PATCH}
    if directive == "delete":
        return {}
    if directive not in (None, "merge"):
        raise bad_request(f"unknown patch type found: {directive}")
    merged = _retained(target, patch)
    _obey_list_directives(merged, patch, schema)
    for name, value in patch.items():
        if name.startswith("$") or f"{_ORDER}{name}" in patch:
            continue
        if value is None:
            merged.pop(name, None)
        elif name not in merged:
            merged[name] = _without_directives(value)
        else:
            merged[name] = _merged(merged[name], value, _field_schema(schema, name))
    return merged


def _obey_list_directives(merged: JsonObject, patch: JsonObject, schema: Schema) -> None:
    for name, value in patch.items():
        if name.startswith(_DELETE):
            field = name.removeprefix(_DELETE)
            if field in merged:
                merged[field] = _without_scalars(merged[field], value)
        elif name.startswith(_ORDER):
            field = name.removeprefix(_ORDER)
            _put_in_order(merged, field, patch.get(field), value, _field_schema(schema, field))


def _merged(target: JsonValue, patch: JsonValue, schema: Schema) -> JsonValue:
    if isinstance(target, dict) and isinstance(patch, dict):
        if "replace" in schema.patch_strategies:
            return _without_directives(patch)
        return _merged_object(target, patch, schema)
    if isinstance(target, list) and isinstance(patch, list):
        if "merge" in schema.patch_strategies:
            return _merged_list(target, patch, schema)
        return patch  # its directives are unknown fields
    return _without_directives(patch)


def _retained(target: JsonObject, patch: JsonObject) -> JsonObject:
    """Return a copy of `target` with only the keys in `$retainKeys`, if the patch has that."""
    retained = patch.get(_RETAIN)
    if retained is None:
        return dict(target)
    if not isinstance(retained, list):
        raise bad_request("invalid patch format of retainKeys")
    retained = set(map(_hashable, retained))
    for name, value in patch.items():
        if value is not None and not name.startswith("$") and name not in retained:
            raise bad_request("invalid patch format of retainKeys")
    return {name: value for name, value in target.items() if name in retained}


def _without_directives(value: JsonValue) -> JsonValue:
    """Strip directives and nulls from a patch, giving the value that it sets on a missing field."""
    if isinstance(value, dict):
        return {
            name: _without_directives(child)
            for name, child in value.items()
            if child is not None and not name.startswith((_PATCH, _RETAIN, _DELETE, _ORDER))
        }
    if isinstance(value, list):
        return [_without_directives(element) for element in value if not _is_directive(element)]
    return value


def _is_directive(element: JsonValue) -> bool:
    """Whether an element of a list only instructs the merge, and sets nothing."""
    if not isinstance(element, dict):
        return False
    return element.get(_PATCH) == "delete" or set(element) == {_PATCH}


def _without_scalars(target: JsonValue, gone: JsonValue) -> JsonValue:
    if not isinstance(target, list) or not isinstance(gone, list):
        raise bad_request("invalid patch format of primitive list")
    unwanted = set(map(_hashable, gone))
    return [element for element in target if _hashable(element) not in unwanted]


def _merged_list(
    target: list[JsonValue], patch: list[JsonValue], schema: Schema
) -> list[JsonValue]:
    if any(isinstance(element, list) for element in (*target, *patch)):
        if not all(isinstance(element, list) for element in (*target, *patch)):
            raise ApiError(500, "", "list element types are not identical")
        raise ApiError(422, "Invalid", "lists of lists are not supported")
    if not any(isinstance(element, dict) for element in (*target, *patch)):
        return _in_order(_united(target, patch), patch, target, "")
    key = schema.merge_key
    if not key:
        raise bad_request(f"cannot merge lists without merge key for {schema.items.go_name}")
    target, patch = _with_directives_done(target, patch, key)
    merged, places = list(target), _places(target, key)
    for element in patch:
        _key_of(element, key)
        at = places.setdefault(_identity(element, key), len(merged))
        if at == len(merged):
            merged.append(_without_directives(element))
        else:
            merged[at] = _merged_object(merged[at], element, schema.items)
    return _in_order(merged, patch, target, key)


def _with_directives_done(
    target: list[JsonValue], patch: list[JsonValue], key: str
) -> tuple[list[JsonValue], list[JsonValue]]:
    """Apply a list patch's directives, and return the target and the remaining patch."""
    deleted: set[Hashable] = set()
    rest: list[JsonValue] = []
    replaces = False
    for element in patch:
        directive = element.get(_PATCH) if isinstance(element, dict) else None
        if directive == "delete":
            deleted.add(_hashable(_key_of(element, key)))
        elif directive == "replace":
            replaces = True
            rest += [{name: value for name, value in element.items() if name != _PATCH}]
        elif directive not in (None, "merge"):
            raise bad_request(f"unknown patch type found: {directive}")
        else:
            rest.append(element)
    if replaces:  # elements with the same key are not merged
        for element in filter(None, rest):
            _key_of(element, key)
        return [_without_directives(element) for element in rest if element], []
    if deleted:
        target = [element for element in target if _hashable(_key_of(element, key)) not in deleted]
    return target, rest


def _key_of(element: JsonValue, key: str) -> JsonValue:
    if not isinstance(element, dict) or key not in element:
        raise ApiError(
            500, "", f"map: {go_printed(element)} does not contain declared merge key: {key}"
        )
    return element[key]


def _hashable(value: JsonValue) -> Hashable:
    """Return a key that is equal for equal JSON values; `True` differs from `1`."""
    return (compact(value),) if isinstance(value, bool | dict | list) else value


def _identity(element: JsonValue, key: str) -> Hashable:
    return _hashable(element.get(key) if key and isinstance(element, dict) else element)


def _places(elements: Sequence[JsonValue], key: str) -> dict[Hashable, int]:
    """Return the first index of each identity."""
    places: dict[Hashable, int] = {}
    for at, element in enumerate(elements):
        places.setdefault(_identity(element, key), at)
    return places


def _united(target: list[JsonValue], patch: list[JsonValue]) -> list[JsonValue]:
    both = [*target, *patch]
    return [both[at] for at in _places(both, "").values()]


def _put_in_order(
    merged: JsonObject, field: str, patch: JsonValue, order: JsonValue, schema: Schema
) -> None:
    """Patch one list, and sort it by `$setElementOrder`."""
    if not isinstance(order, list) or not isinstance(patch, list | None):
        raise bad_request("invalid patch format of setElementOrder list")
    target = merged.get(field)
    key = schema.merge_key if any(isinstance(element, dict) for element in order) else ""
    if patch is not None:
        _check_order(patch, order, key)
    if isinstance(target, list):
        elements = target if patch is None else _merged(target, patch, schema)
    elif patch is not None:
        target, elements = [], _without_directives(patch)
    else:
        return
    merged[field] = _in_order(elements, order, target, key)


def _check_order(patch: list[JsonValue], order: list[JsonValue], key: str) -> None:
    at, places = -1, _places(order, key)
    for element in patch:
        if isinstance(element, dict) and _PATCH in element:
            continue
        place = places.get(_identity(element, key))
        if place is None or place < at:
            raise bad_request(
                f"The order in patch list:\n{compact(patch)}\n doesn't match"
                f" $setElementOrder list:\n{compact(order)}\n"
            )
        at = place


def _in_order(
    elements: list[JsonValue], order: list[JsonValue], live: list[JsonValue], key: str
) -> list[JsonValue]:
    """Sort `elements` by `order`; those not in it keep their positions from `live`.

    If neither list orders two elements, the one in `order` comes first.
    """
    wanted, present = _places(order, key), _places(live, key)
    named = [(_identity(element, key), element) for element in elements]
    ordered = deque(
        sorted((pair for pair in named if pair[0] in wanted), key=lambda pair: wanted[pair[0]])
    )
    unordered = (pair for pair in named if pair[0] not in wanted)
    others = deque(sorted(unordered, key=lambda pair: present.get(pair[0], len(live))))
    result = []
    while others and ordered:
        left, right = present.get(others[0][0]), present.get(ordered[0][0])
        is_left_first = left is not None and right is not None and left < right
        result.append(others.popleft() if is_left_first else ordered.popleft())
    return [element for _, element in (*result, *ordered, *others)]
