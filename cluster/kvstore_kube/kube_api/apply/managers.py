"""The entries of `metadata.managedFields`."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

from kvstore_kube.kube_api.apply.paths import PathSet, fields_v1, paths_of
from kvstore_kube.kube_api.objects import JsonObject, quoted, string_at

APPLY, UPDATE = "Apply", "Update"
UPDATE_MANAGERS_MAX = 10
ANCIENT = "ancient-changes"


@dataclass(frozen=True, slots=True, order=True)
class Manager:
    """A field manager. The same name counts as two managers if it both updates and applies."""

    name: str
    operation: str
    api_version: str
    """The API version of an update; empty for an applier, which is the same in all versions."""
    subresource: str = ""

    def writing_in(self, api_version: str) -> "Manager":
        """Return this manager's identity for a write in another API version."""
        return self if self.operation == APPLY else replace(self, api_version=api_version)

    def __str__(self) -> str:
        """Format the manager for conflict messages."""
        shown = quoted(self.name)
        if self.subresource:
            shown += f" with subresource {quoted(self.subresource)}"
        return f"{shown} using {self.api_version}" if self.operation == UPDATE else shown


@dataclass(frozen=True, slots=True)
class Owned:
    """The fields that a manager owns, and when it last gained one."""

    paths: PathSet
    time: str = ""
    api_version: str = ""
    """The API version that the paths refer to."""


Managers = dict[Manager, Owned]


class ManagedFieldsError(ValueError):
    """A client sent malformed `managedFields`."""


def read(entries: object) -> Managers:
    """Parse `managedFields`.

    Raises:
        ManagedFieldsError: an entry is malformed.
    """
    managers: Managers = {}
    for entry in entries if isinstance(entries, list) else ():
        operation, api_version = string_at(entry, "operation"), string_at(entry, "apiVersion")
        if operation not in (APPLY, UPDATE):
            raise ManagedFieldsError(f"operation {operation!r}")
        if not api_version or entry.get("fieldsType") != "FieldsV1":
            raise ManagedFieldsError("no apiVersion, or an unknown fieldsType")
        manager = Manager(
            string_at(entry, "manager"),
            operation,
            api_version if operation == UPDATE else "",
            string_at(entry, "subresource"),
        )
        try:
            owned_paths = paths_of(entry.get("fieldsV1") or {})
        except ValueError as error:
            raise ManagedFieldsError(str(error)) from None
        managers[manager] = Owned(owned_paths, string_at(entry, "time"), api_version)
    return managers


def is_reset(entries: object) -> bool:
    """Whether a client is clearing `managedFields`, with `[]` or a single empty entry."""
    if not isinstance(entries, list):
        return False
    return not entries or (len(entries) == 1 and not any((entries[0] or {}).values()))


def written(managers: Mapping[Manager, Owned]) -> list[JsonObject]:
    """Encode `managedFields` in Kubernetes' order: appliers first, then by time and name."""
    in_order = sorted(
        managers.items(),
        key=lambda pair: (
            pair[0].operation,
            pair[1].time,
            pair[0].name,
            pair[1].api_version,
            pair[0],
        ),
    )
    return [_entry(manager, owned) for manager, owned in in_order if owned.paths]


def _entry(manager: Manager, owned: Owned) -> JsonObject:
    entry: dict[str, Any] = {"manager": manager.name} if manager.name else {}
    entry |= {"operation": manager.operation, "apiVersion": owned.api_version}
    if owned.time:
        entry["time"] = owned.time
    entry |= {"fieldsType": "FieldsV1", "fieldsV1": fields_v1(owned.paths)}
    if manager.subresource:
        entry["subresource"] = manager.subresource
    return entry


def capped(managers: Managers) -> Managers:
    """Cap the number of update managers by merging the oldest into one per API version."""
    updaters = [pair for pair in managers.items() if pair[0].operation == UPDATE]
    surplus = len(updaters) - UPDATE_MANAGERS_MAX
    if surplus <= 0:
        return managers
    kept = dict(managers)
    updaters.sort(key=lambda pair: (pair[1].time, pair[0]))
    oldest: dict[str, Manager] = {}
    for manager, owned in updaters:
        first = oldest.setdefault(owned.api_version, manager)
        if first == manager or not surplus:
            continue
        ancient = Manager(ANCIENT, UPDATE, owned.api_version)
        before = kept.pop(ancient if ancient in kept else first)
        kept.pop(manager, None)
        kept[ancient] = replace(owned, paths=before.paths | owned.paths)
        surplus -= 1
    return kept
