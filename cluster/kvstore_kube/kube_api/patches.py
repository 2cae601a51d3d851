"""JSON Patch (RFC 6902) and JSON Merge Patch (RFC 7386).

Both are as lenient as Go's library: a patch that works with Kubernetes must work here.

Strategic merge patch and server-side apply are in `strategic_patch` and `apply`.
"""

import re
from collections.abc import Callable, Sequence
from typing import Any

from kvstore_kube.kube_api.decoding import json_type
from kvstore_kube.kube_api.errors import ApiError, bad_request, unprocessable
from kvstore_kube.kube_api.objects import JsonObject, JsonValue, compact, copied, same

OPERATIONS_MAX = 10_000
COPIED_BYTES_MAX = 3 * 1024 * 1024
"""How much the `copy` operations of one patch may copy in all, measured as JSON."""


def merge_patch(target: JsonValue, patch: JsonValue) -> JsonValue:
    """Return `target` changed by `patch`: objects merge, null removes, everything else replaces."""
    if not isinstance(patch, dict):
        return patch
    merged = dict(target) if isinstance(target, dict) else {}
    for name, value in patch.items():
        if value is None:
            merged.pop(name, None)
        else:
            merged[name] = merge_patch(merged.get(name), value)
    return merged


def merge_difference(before: JsonValue, after: JsonValue) -> JsonValue:
    """Return the merge patch that turns `before` into `after`."""
    if not (isinstance(before, dict) and isinstance(after, dict)):
        return after
    changed = {
        name: merge_difference(before.get(name), value)
        for name, value in after.items()
        if not same(before.get(name), value)
    }
    return changed | {name: None for name in before if name not in after}


def json_patch(target: JsonValue, patch: object) -> JsonValue:
    """Return `target` after all operations of `patch`.

    Raises:
        ApiError: 400 if `patch` is malformed, 413 if it is too long, 422 if a test fails, a path
            does not exist, or it copies too much.
    """
    if not isinstance(patch, list):
        raise bad_request("json: cannot unmarshal object into Go value of type jsonpatch.Patch")
    if len(patch) > OPERATIONS_MAX:
        raise ApiError(
            413,
            "RequestEntityTooLarge",
            f"The allowed maximum operations in a JSON patch is {OPERATIONS_MAX}, got {len(patch)}",
        )
    target, copied_bytes = copied(target), 0  # the operations edit this copy in place
    try:
        for operation in patch:
            name, apply = _operation(operation)
            if name == "copy":
                source = _member_or_null(target, _tokens(operation, "from"))
                copied_bytes += len(compact(source).encode(errors="replace"))
                if copied_bytes > COPIED_BYTES_MAX:
                    raise unprocessable()
            target = apply(target, operation)
    except RecursionError:  # each operation can add to the depth
        raise unprocessable() from None
    return target


def _operation(operation: object) -> tuple[str, Callable[[JsonValue, JsonObject], JsonValue]]:
    if not isinstance(operation, dict):
        raise bad_request(
            f"error decoding patch: json: cannot unmarshal {json_type(operation)} into Go value of"
            " type handlers.jsonPatchOp"
        )
    name = operation.get("op")
    apply = _OPERATIONS.get(name) if isinstance(name, str) else None
    if apply is None or not isinstance(name, str):
        raise unprocessable()
    return name, apply


def _tokens(operation: JsonObject, member: str) -> list[str]:
    pointer = operation.get(member)
    if not isinstance(pointer, str) or (pointer and not pointer.startswith("/")):
        raise unprocessable()
    return [token.replace("~1", "/").replace("~0", "~") for token in pointer.split("/")[1:]]


def _index(token: str, length: int) -> int:
    """Return an index of a list; negative ones count from the end, as in Go's library."""
    if re.fullmatch(r"-?[0-9]{1,9}", token) is None:
        raise unprocessable()
    index = int(token)
    if not -length <= index < length:
        raise unprocessable()
    return index % length if length else 0


def _found(target: JsonValue, tokens: Sequence[str]) -> JsonValue:
    for token in tokens:
        if isinstance(target, dict):
            if token not in target:
                raise unprocessable()
            target = target[token]
        elif isinstance(target, list):
            target = target[_index(token, len(target))]
        else:
            raise unprocessable()
    return target


Edit = Callable[[Any, str], None]


def _edited(target: JsonValue, tokens: Sequence[str], edit: Edit) -> JsonValue:
    """Let `edit` change the parent of the last token in place; return `target`."""
    parent = _found(target, tokens[:-1])
    if not isinstance(parent, dict | list):
        raise unprocessable()
    edit(parent, tokens[-1])
    return target


def _member_or_null(target: JsonValue, tokens: Sequence[str]) -> JsonValue:
    """Return the value at a path; a missing member of an object is null, as in Go's library."""
    if tokens:
        parent = _found(target, tokens[:-1])
        if isinstance(parent, dict):
            return parent.get(tokens[-1])
    return _found(target, tokens)


def _added(target: JsonValue, tokens: Sequence[str], value: JsonValue) -> JsonValue:
    def edit(parent: Any, token: str) -> None:
        if isinstance(parent, dict):
            parent[token] = value
        elif token == "-":  # noqa: S105
            parent.append(value)
        else:
            parent.insert(_index(token, len(parent) + 1), value)

    return _edited(target, tokens, edit) if tokens else value


def _removed(target: JsonValue, tokens: Sequence[str]) -> JsonValue:
    def edit(parent: Any, token: str) -> None:
        if isinstance(parent, list):
            del parent[_index(token, len(parent))]
        elif token in parent:
            del parent[token]
        else:
            raise unprocessable()

    return _edited(target, tokens, edit) if tokens else None


def _add(target: JsonValue, operation: JsonObject) -> JsonValue:
    return _added(target, _tokens(operation, "path"), copied(operation.get("value")))


def _remove(target: JsonValue, operation: JsonObject) -> JsonValue:
    return _removed(target, _tokens(operation, "path"))


def _replace(target: JsonValue, operation: JsonObject) -> JsonValue:
    tokens = _tokens(operation, "path")
    value = copied(operation.get("value"))
    _member_or_null(target, tokens)

    def edit(parent: Any, token: str) -> None:
        parent[_index(token, len(parent)) if isinstance(parent, list) else token] = value

    return _edited(target, tokens, edit) if tokens else value


def _move(target: JsonValue, operation: JsonObject) -> JsonValue:
    source, path = _tokens(operation, "from"), _tokens(operation, "path")
    if path[: len(source)] == source and path != source:
        raise unprocessable()
    value = _found(target, source)
    return _added(_removed(target, source), path, value)


def _copy(target: JsonValue, operation: JsonObject) -> JsonValue:
    value = _member_or_null(target, _tokens(operation, "from"))
    return _added(target, _tokens(operation, "path"), copied(value))


def _test(target: JsonValue, operation: JsonObject) -> JsonValue:
    if not same(_member_or_null(target, _tokens(operation, "path")), operation.get("value")):
        raise unprocessable()
    return target


_OPERATIONS: dict[str, Callable[[JsonValue, JsonObject], JsonValue]] = {
    "add": _add,
    "remove": _remove,
    "replace": _replace,
    "move": _move,
    "copy": _copy,
    "test": _test,
}
