"""Computes field ownership after a write, and merges applied configurations.

An *update* (create, PUT, or any patch other than apply) takes ownership of the fields that it
changes. An *apply* sends its manager's full intent. It conflicts with managers that own a field
with a different value, and shares fields with equal values. Fields that it omits are removed unless
another manager owns them.
"""

import json
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any

from kvstore_kube.kube_api.apply import managers as entries
from kvstore_kube.kube_api.apply import paths
from kvstore_kube.kube_api.apply.managers import APPLY, UPDATE, Manager, Managers, Owned, union
from kvstore_kube.kube_api.apply.paths import Path, PathSet
from kvstore_kube.kube_api.apply.structure import (
    Difference,
    StructureError,
    check_declared,
    difference,
    field_set,
    merged,
    removed,
)
from kvstore_kube.kube_api.errors import ApiError, Cause, apply_conflict, bad_request
from kvstore_kube.kube_api.objects import JsonObject, JsonValue, object_at, string_at
from kvstore_kube.kube_api.resource import Kind
from kvstore_kube.kube_api.schema import Schema

BEFORE_FIRST_APPLY = "before-first-apply"
LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
_KUBECTL = "kubectl"
_UNTRACKED_METADATA = (
    "name",
    "namespace",
    "uid",
    "resourceVersion",
    "generation",
    "creationTimestamp",
    "selfLink",
    "deletionTimestamp",
    "deletionGracePeriodSeconds",
    "managedFields",
)
_UNTRACKED: PathSet = frozenset(
    {("f:apiVersion",), ("f:kind",), *(("f:metadata", f"f:{n}") for n in _UNTRACKED_METADATA)}
)
_METADATA: Path = ("f:metadata",)


@dataclass(frozen=True, slots=True)
class Writer:
    """The manager that writes, and the time of the write."""

    manager: Manager
    api_version: str
    now: str


def updated(new: JsonObject, live: JsonObject | None, schema: Schema, writer: Writer) -> JsonObject:
    """Return `new`, the result of an update, with its managedFields.

    `live` is the stored object, or None for a create. An existing object without managers stays
    untracked until its first apply. A client may also set or clear managedFields itself.
    """
    sent = object_at(new, "metadata").get("managedFields")
    if live is not None and entries.is_reset(sent):
        return _with_managers(new, {})
    managers = readable(sent) or readable(_stored(live))
    if live is not None and not managers:
        return _with_managers(new, {})
    before = _empty_like(new, schema) if live is None else live
    changes = _tracked(difference(_bare(before), _bare(new), schema))
    left = _after_changes(managers, changes, except_for=None)
    if changes.taken:
        own = left.get(writer.manager, Owned(frozenset())).paths
        left[writer.manager] = Owned(own | changes.taken, writer.now, writer.api_version)
    return _with_managers(new, entries.capped(_not_empty(left)))


def applied(
    config: JsonObject,
    live: JsonObject | None,
    schema: Schema,
    writer: Writer,
    *,
    force: bool = False,
) -> JsonObject:
    """Apply `config`, a result of `configuration`, to `live`, which is None for a create.

    Raises:
        ApiError: 409 on a conflict with other managers; 500 if a list has duplicate keys.
    """
    manager, now = writer.manager, writer.now
    kind = Kind(*_split(writer.api_version), string_at(config, "kind"))
    base = {} if live is None else live
    managers = readable(_stored(live))
    if live is not None and not managers:
        managers = _before_first_apply(live, schema, writer)
    before = _typed_set(config, schema, kind)
    last = managers.get(manager, Owned(frozenset()))
    managers[manager] = Owned(before, last.time, writer.api_version)
    result = merged(_bare(base), _bare(config), schema)
    gone = _abandoned(last.paths, managers.values())
    result = removed(result, gone, schema)
    changes = _tracked(difference(_bare(base), result, schema))
    conflicts = _conflicts(managers, changes, manager)
    if conflicts and not force and not _are_from_client_side(conflicts, live, schema, manager):
        raise apply_conflict(_causes(conflicts))
    left = _after_changes(managers, changes, except_for=manager)
    if changes.taken or changes.removed:
        left[manager] = replace(left[manager], time=now)
    obj = _with_identity(result, config, base)
    obj = _with_managers(obj, entries.capped(_not_empty(left)))
    return _with_last_applied(obj, live, config, manager)


def configuration(
    config: Mapping[str, Any],
    kind: Kind,
    *,
    status_leaves: Collection[str] | None = None,
    has_status: bool,
) -> JsonObject:
    """Extract the part of a request body to apply: the status, or everything else.

    For an apply to the status subresource, `status_leaves` names the metadata fields to ignore;
    otherwise it is None. The checks run in the same order as in Kubernetes.

    Raises:
        ApiError: 400.
    """
    api_version, kind_name = string_at(config, "apiVersion"), string_at(config, "kind")
    if not api_version or not kind_name:
        shown = f"{api_version or '/'}, Kind={kind_name or kind.kind}"
        raise bad_request(f"invalid object type: {shown}")
    if object_at(config, "metadata").get("managedFields") is not None:
        raise bad_request("metadata.managedFields must be nil")
    if status_leaves is not None:
        metadata = {
            field: one
            for field, one in object_at(config, "metadata").items()
            if field not in status_leaves
        }
        head = {"apiVersion": api_version, "kind": kind_name, "metadata": metadata}
        return head | ({"status": config["status"]} if "status" in config else {})
    return {field: one for field, one in config.items() if field != "status" or not has_status}


def _split(api_version: str) -> tuple[str, str]:
    group, _, version = api_version.rpartition("/")
    return group, version


def _typed_set(config: JsonObject, schema: Schema, kind: Kind) -> PathSet:
    try:
        check_declared(config, schema)
        found = field_set(config, schema)
    except StructureError as error:
        metadata = object_at(config, "metadata")
        where = f"{string_at(metadata, 'namespace')}/{string_at(metadata, 'name')}"
        raise ApiError(
            500, "", f"failed to create typed patch object ({where}; {kind}): {error}"
        ) from None
    return paths.without(found - {_METADATA}, _UNTRACKED)


def _stored(live: JsonObject | None) -> JsonValue:
    return None if live is None else object_at(live, "metadata").get("managedFields")


def readable(sent: JsonValue) -> Managers:
    """Return the managers in `managedFields`, or none if these are malformed."""
    try:
        return entries.read(sent)
    except entries.ManagedFieldsError:
        return {}


def _bare(obj: JsonObject) -> JsonObject:
    """Return an object without the fields that never have an owner."""
    metadata = {
        name: one
        for name, one in object_at(obj, "metadata").items()
        if name not in _UNTRACKED_METADATA
    }
    bare = {name: one for name, one in obj.items() if name not in ("apiVersion", "kind")}
    return bare | {"metadata": metadata}


def _empty_like(new: JsonObject, schema: Schema) -> JsonObject:
    """Return the zero value of the object's kind: only the structs that Go always serializes."""
    empty = _empty(new, schema)
    assert isinstance(empty, dict)
    return empty


def _empty(value: JsonValue, schema: Schema) -> JsonValue:
    if not isinstance(value, dict):
        return None if isinstance(value, list) else value
    return {
        name: _empty(one, schema.properties[name])
        for name, one in value.items()
        if name in schema.properties and _is_always_there(one, schema.properties[name])
    }


def _is_always_there(value: JsonValue, schema: Schema) -> bool:
    go = schema.go
    if go is None or go.is_pointer:
        return False
    is_struct = isinstance(value, dict) and "properties" in schema.raw
    is_null_or_zero = go.is_always_printed and (isinstance(value, dict | list) or not value)
    return is_struct or is_null_or_zero or value is None


def _tracked(changes: Difference) -> Difference:
    return Difference(
        *(
            set(paths.without(frozenset(found - {_METADATA}), _UNTRACKED))
            for found in (changes.added, changes.modified, changes.removed)
        )
    )


def _after_changes(
    managers: Managers, changes: Difference, *, except_for: Manager | None
) -> Managers:
    """Return the managers without the fields that another manager changed or removed."""
    gone = frozenset(changes.removed)
    taken = changes.taken
    left = {}
    for manager, owned in managers.items():
        kept = paths.without(owned.paths, gone) if gone else owned.paths
        if manager != except_for:
            kept = frozenset(kept - taken)
        left[manager] = owned if kept == owned.paths else replace(owned, paths=kept)
    return left


def _not_empty(managers: Managers) -> Managers:
    return {manager: owned for manager, owned in managers.items() if owned.paths}


def _with_managers(obj: JsonObject, managers: Managers) -> JsonObject:
    metadata = {
        name: one for name, one in object_at(obj, "metadata").items() if name != "managedFields"
    }
    if managers:
        metadata["managedFields"] = entries.written(managers)
    return obj | {"metadata": metadata}


def _before_first_apply(live: JsonObject, schema: Schema, writer: Writer) -> Managers:
    """Assign all existing fields of an untracked object to `before-first-apply`."""
    changes = _tracked(difference(_empty_like(live, schema), _bare(live), schema))
    if not changes.added:
        return {}
    before = Manager(BEFORE_FIRST_APPLY, UPDATE, writer.api_version)
    return {before: Owned(frozenset(changes.added), writer.now, writer.api_version)}


def _abandoned(last: PathSet, owned: Iterable[Owned]) -> set[Path]:
    """Return the fields that a manager no longer applies and that no other manager owns."""
    kept = paths.with_all_parents(union(owned)) | {_METADATA}
    return {path for path in paths.with_named_parents(last) if path not in kept}


def _conflicts(
    managers: Managers, changes: Difference, applier: Manager
) -> list[tuple[Manager, Path]]:
    return [
        (manager, path)
        for manager, owned in sorted(managers.items())
        if manager != applier
        for path in sorted(owned.paths & changes.taken)
    ]


def _causes(conflicts: list[tuple[Manager, Path]]) -> list[Cause]:
    return [
        Cause("FieldManagerConflict", f"conflict with {manager}", paths.text(path))
        for manager, path in conflicts
    ]


def _are_from_client_side(
    conflicts: list[tuple[Manager, Path]],
    live: JsonObject | None,
    schema: Schema,
    manager: Manager,
) -> bool:
    """Whether kubectl conflicts only on fields that it set earlier by client-side apply."""
    if manager.name != _KUBECTL or live is None:
        return False
    text = object_at(live, "metadata", "annotations").get(LAST_APPLIED)
    try:
        before = json.loads(text) if isinstance(text, str) else None
        allowed = field_set(before, schema) if isinstance(before, dict) else frozenset()
    except (ValueError, RecursionError):
        return False
    return all(path in allowed for _, path in conflicts)


def _with_identity(result: JsonObject, config: JsonObject, live: JsonObject) -> JsonObject:
    """Restore apiVersion, kind and the untracked metadata on a merge result."""
    metadata = {
        name: one
        for name, one in {
            **object_at(config, "metadata"),
            **object_at(live, "metadata"),
        }.items()
        if name in _UNTRACKED_METADATA
    }
    for name in ("uid", "resourceVersion"):
        if wanted := string_at(config, "metadata", name):
            metadata[name] = wanted
    for name in ("name", "namespace"):  # the caller rejects a mismatch with the URL
        if name in object_at(config, "metadata"):
            metadata[name] = string_at(config, "metadata", name)
    head = {"apiVersion": config["apiVersion"], "kind": config["kind"]}
    return head | result | {"metadata": metadata | object_at(result, "metadata")}


def _with_last_applied(
    obj: JsonObject, live: JsonObject | None, config: JsonObject, manager: Manager
) -> JsonObject:
    """Update kubectl's last-applied-configuration annotation, if the object has one."""
    annotations = object_at(live or {}, "metadata", "annotations")
    if manager.name != _KUBECTL or manager.operation != APPLY or LAST_APPLIED not in annotations:
        return obj
    text = json.dumps(config, separators=(",", ":"), ensure_ascii=False) + "\n"
    metadata = object_at(obj, "metadata")
    kept = object_at(metadata, "annotations") | {LAST_APPLIED: text}
    return obj | {"metadata": metadata | {"annotations": kept}}
