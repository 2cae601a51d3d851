"""Computes field ownership after a write, and merges applied configurations.

An *update* (create, PUT, or any patch other than apply) takes ownership of the fields that it
changes. An *apply* sends its manager's full intent. It conflicts with managers that own a field
with a different value, and shares fields with equal values. Fields that it omits are removed unless
another manager owns them.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.accessors import name_of, namespace_of
from kvstore_kube.kube_api.apply import managers as entries
from kvstore_kube.kube_api.apply import paths
from kvstore_kube.kube_api.apply.last_applied import KUBECTL, applied_by_client, with_last_applied
from kvstore_kube.kube_api.apply.managers import UPDATE, Manager, Managers, Owned
from kvstore_kube.kube_api.apply.paths import Path, PathSet
from kvstore_kube.kube_api.apply.shapes import Shape, StructureError, check, shape_of
from kvstore_kube.kube_api.apply.structure import (
    Difference,
    difference,
    field_set,
    merged,
    reconciled,
)
from kvstore_kube.kube_api.apply.versions import Convert, Typed, without_abandoned
from kvstore_kube.kube_api.empties import Empties, Place, restored, without_late_defaults
from kvstore_kube.kube_api.errors import ApiError, Cause, apply_conflict, bad_request
from kvstore_kube.kube_api.objects import JsonObject, JsonValue, object_at, same, string_at
from kvstore_kube.kube_api.resource import Kind
from kvstore_kube.kube_api.schema import Form, Schema

BEFORE_FIRST_APPLY = "before-first-apply"
_UNTRACKED_METADATA = (
    "name",
    "namespace",
    "uid",
    "resourceVersion",
    "generation",
    "creationTimestamp",
    "selfLink",
)
_UNTRACKED: PathSet = frozenset(
    {
        *(("f:apiVersion",), ("f:kind",), ("f:metadata",)),
        *(("f:metadata", f"f:{name}") for name in _UNTRACKED_METADATA),
    }
)


@dataclass(frozen=True, slots=True)
class Writer:
    """The manager that writes, and the circumstances of the write."""

    manager: Manager
    api_version: str
    now: str
    ignored: PathSet = frozenset()
    """What the write cannot change and so does not own, such as the status."""
    convert: Convert | None = None
    """Converts objects for the managers of other versions; None if these have the same fields."""
    empties: Empties = field(default_factory=dict)
    """The empty lists and maps that an update was sent with."""

    def ownable(self, written: set[Path] | PathSet) -> set[Path]:
        """Return those of some paths that this write can own."""
        return paths.without(written - _UNTRACKED, self.ignored)

    def typed(self, obj: JsonObject, shape: Shape) -> Typed:
        """Return an object of the writer's version, without its managedFields."""
        return Typed(_with_entries(obj, None), shape, self.api_version, self.convert)


def updated(new: JsonObject, live: JsonObject | None, schema: Schema, writer: Writer) -> JsonObject:
    """Return `new`, the result of an update, with its managedFields.

    `live` is the stored object, or None for a create. An existing object without managers stays
    untracked until its first apply. A client may also set or clear managedFields itself, except
    through a subresource. If an object does not fit the schema of a manager's version, they stay as
    they were; before 1.37 they are dropped.
    """
    sent = None if writer.manager.subresource else _stored(new)
    managers = {} if entries.is_reset(sent) else readable(sent) or readable(_stored(live))
    if live is not None and not managers:
        return _with_entries(new, None)
    try:
        managers = _after_update(new, live, managers, schema, writer)
    except StructureError:
        return _with_entries(new, _stored(live) if release.since(37) else None)
    return _with_entries(new, entries.written(entries.capped(managers)))


def _after_update(
    new: JsonObject, live: JsonObject | None, managers: Managers, schema: Schema, writer: Writer
) -> Managers:
    shape = shape_of(schema)
    # Kubernetes compares the items of an atomic list as Go values, where empty is not absent.
    atomic = {at: empty for at, empty in writer.empties.items() if _is_in_atomic_list(at, shape)}
    after = writer.typed(restored(without_late_defaults(new, writer.empties), atomic), shape)
    before = writer.typed(_empty_like(new, schema) if live is None else live, shape)
    if not schema.name:  # built-in objects were decoded, which checks their types
        check(after.value, shape, allows_duplicates=True)
        check(before.value, shape, allows_duplicates=True)
    managers = _current(managers, before, is_custom=not schema.name)
    changes = _changes(before, after, managers, writer)
    left = {manager: _remainder(owned, changes) for manager, owned in managers.items()}
    if taken := changes[writer.api_version].taken:
        own = left.get(writer.manager, Owned(frozenset())).paths
        left[writer.manager] = Owned(own | taken, writer.now, writer.api_version)
    return {manager: owned for manager, owned in left.items() if owned.paths}


def _is_in_atomic_list(place: Place, shape: Shape) -> bool:
    is_atomic = False
    for step in place:
        is_atomic = is_atomic or shape.is_atomic
        if isinstance(step, int) and (is_atomic or not shape.is_associative):
            return True
        shape = shape.item if isinstance(step, int) else shape.field(step) or shape
    return False


def applied(
    config: JsonObject,
    live: JsonObject | None,
    schema: Schema,
    writer: Writer,
    *,
    force: bool = False,
) -> JsonObject:
    """Apply `config`, which has passed `check_configuration`, to `live`; None is for a create.

    Raises:
        ApiError: 409 on a conflict with other managers; 500 if an object does not fit its schema.
    """
    try:
        result = _applied(config, live, schema, writer, force=force)
    except StructureError as error:
        raise ApiError(500, "", str(error)) from None
    return with_last_applied(result, config) if writer.manager.name == KUBECTL else result


def _applied(
    config: JsonObject, live: JsonObject | None, schema: Schema, writer: Writer, *, force: bool
) -> JsonObject:
    shape, manager = shape_of(schema), writer.manager
    _check_typed(config, shape, "patch")
    before = writer.typed(live or {}, shape)
    if live is not None and not schema.name:
        _check_typed(before.value, shape, "live")
    managers = readable(_stored(live))
    if live is not None and not managers:
        first = Manager(BEFORE_FIRST_APPLY, UPDATE, writer.api_version, manager.subresource)
        managers = _after_update(live, None, {}, schema, replace(writer, manager=first))
    managers = _current(managers, before, is_custom=not schema.name)
    last = managers.get(manager, Owned(frozenset()))
    own = frozenset(writer.ownable(field_set(config, shape)))
    managers[manager] = Owned(own, last.time, writer.api_version)
    after = before.holding(merged(before.value, config, shape))
    try:
        after = without_abandoned(after, last, managers)
    except StructureError as error:
        raise StructureError(f"failed to prune fields: {error}") from None
    others = {other: owned for other, owned in managers.items() if other != manager}
    changes = _changes(before, after, others, writer) if others else {}
    if not force:
        _refuse_conflicts(others, changes, before, manager)
    left = {other: _remainder(owned, changes) for other, owned in others.items()}
    time = last.time if same(before.value, after.value) else writer.now
    left[manager] = Owned(own, time, writer.api_version)
    return _with_entries(after.value, entries.written(left))


def check_configuration(config: Mapping[str, Any], kind: Kind) -> None:
    """Check the type and the metadata of an apply's body.

    Raises:
        ApiError: 400.
    """
    api_version, name = string_at(config, "apiVersion"), string_at(config, "kind")
    if (api_version, name) != (kind.api_version, kind.kind):
        raise bad_request(f"invalid object type: {_type_text(config)}")
    if object_at(config, "metadata").get("managedFields") is not None:
        raise bad_request("metadata.managedFields must be nil")


def _type_text(obj: Mapping[str, Any]) -> str:
    group, _, version = string_at(obj, "apiVersion").rpartition("/")
    return f"{group}/{version}, Kind={string_at(obj, 'kind')}"


def _check_typed(obj: JsonObject, shape: Shape, role: str) -> None:
    try:
        check(obj, shape, allows_duplicates=role == "live")
    except StructureError as error:
        name = f"{namespace_of(obj)}/{name_of(obj)}"
        what = f"typed {role} object ({name}; {_type_text(obj)})"
        raise StructureError(f"failed to create {what}: {error}") from None


def _stored(obj: JsonObject | None) -> JsonValue:
    return object_at(obj, "metadata").get("managedFields")


def readable(sent: JsonValue) -> Managers:
    """Return the managers in `managedFields`, or none if these are malformed."""
    try:
        return entries.read(sent)
    except entries.ManagedFieldsError:
        return {}


def _with_entries(obj: JsonObject, managed: JsonValue) -> JsonObject:
    metadata = {
        name: value for name, value in object_at(obj, "metadata").items() if name != "managedFields"
    }
    return obj | {"metadata": metadata | ({"managedFields": managed} if managed else {})}


def _current(managers: Managers, live: Typed, *, is_custom: bool) -> Managers:
    """Drop the managers of versions that are gone, and follow the changes of a CRD's schema."""
    versions = dict.fromkeys(owned.api_version for owned in managers.values())
    typed = {version: live.to(version) for version in versions}
    return {
        manager: replace(owned, paths=reconciled(owned.paths, there.shape)) if is_custom else owned
        for manager, owned in managers.items()
        if (there := typed[owned.api_version]) is not None
    }


def _changes(old: Typed, new: Typed, managers: Managers, writer: Writer) -> dict[str, Difference]:
    """Compare two objects in the writer's version, and in that of each manager.

    Kubernetes forgets to leave out the ignored fields in other versions, except for the status
    subresource since 1.35. An applied status can therefore conflict although it has no effect.
    """
    changes = {}
    for version in dict.fromkeys(
        [writer.api_version, *(owned.api_version for owned in managers.values())]
    ):
        before = old.existing(version, "failed to convert old object")
        after = new.existing(version, "failed to convert new object")
        change = difference(before.value, after.value, after.shape)
        if version == writer.api_version or (writer.manager.subresource and release.since(35)):
            change = Difference(writer.ownable(change.taken), writer.ownable(change.removed))
        changes[version] = change
    return changes


def _remainder(owned: Owned, changes: Mapping[str, Difference]) -> Owned:
    """Return what a manager still owns after somebody else's changes."""
    change = changes[owned.api_version]
    return replace(owned, paths=owned.paths - change.taken - change.removed)


def _refuse_conflicts(
    others: Managers, changes: Mapping[str, Difference], live: Typed, applier: Manager
) -> None:
    conflicts = [
        (manager, path)
        for manager, owned in sorted(others.items())
        for path in paths.in_order(owned.paths & changes[owned.api_version].taken)
    ]
    if conflicts and applier.name == KUBECTL:
        allowed = applied_by_client(live.value, live.shape)
        conflicts = [conflict for conflict in conflicts if conflict[1] not in allowed]
    if conflicts:
        raise apply_conflict(
            [
                Cause("FieldManagerConflict", f"conflict with {manager}", paths.text(path))
                for manager, path in conflicts
            ]
        )


def _empty_like(new: JsonObject, schema: Schema) -> JsonObject:
    """Return the zero value of the object's kind: only the structs that Go always serializes."""
    empty = _empty(new, schema)
    assert isinstance(empty, dict)
    return empty


def _empty(value: JsonValue, schema: Schema) -> JsonValue:
    if schema.form is Form.RAW and schema.go is not None:
        return None
    if not isinstance(value, dict):
        return None if isinstance(value, list) else value
    return {
        name: _empty(child, schema.properties[name])
        for name, child in value.items()
        if name in schema.properties and _is_always_there(child, schema.properties[name])
    }


def _is_always_there(value: JsonValue, schema: Schema) -> bool:
    go = schema.go
    if go is None or go.is_pointer:
        return False
    is_struct = isinstance(value, dict) and "properties" in schema.raw
    is_null_or_zero = go.is_always_printed and (isinstance(value, dict | list) or not value)
    return is_struct or is_null_or_zero or value is None
