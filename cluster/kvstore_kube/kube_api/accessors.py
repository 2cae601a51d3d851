"""Reads what objects of all kinds have: metadata and conditions. What is missing is empty."""

from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kube_api.times import unix_of


def name_of(obj: JsonObject | None) -> str:
    """Return `metadata.name`."""
    return string_at(obj, "metadata", "name")


def namespace_of(obj: JsonObject | None) -> str:
    """Return `metadata.namespace`."""
    return string_at(obj, "metadata", "namespace")


def uid_of(obj: JsonObject | None) -> str:
    """Return `metadata.uid`."""
    return string_at(obj, "metadata", "uid")


def labels_of(obj: JsonObject | None) -> JsonObject:
    """Return `metadata.labels`."""
    return object_at(obj, "metadata", "labels")


def finalizers_of(obj: JsonObject | None) -> list[str]:
    """Return `metadata.finalizers`."""
    return list_at(obj, "metadata", "finalizers")


def owners_of(obj: JsonObject | None) -> list[JsonObject]:
    """Return `metadata.ownerReferences`."""
    return list_at(obj, "metadata", "ownerReferences")


def created_at(obj: JsonObject) -> float:
    """Return the Unix time of the object's creation."""
    return unix_of(string_at(obj, "metadata", "creationTimestamp"))


def oldest_first(obj: JsonObject) -> tuple[float, str]:
    """Return a sort key; names order the objects that were created in the same second."""
    return created_at(obj), name_of(obj)


def is_deleting(obj: JsonObject) -> bool:
    """Whether the object is being deleted."""
    return bool(string_at(obj, "metadata", "deletionTimestamp"))


def conditions_of(obj: JsonObject | None) -> list[JsonObject]:
    """Return `status.conditions`."""
    return list_at(obj, "status", "conditions")


def condition(obj: JsonObject, kind: str) -> JsonObject:
    """Return a copy of the condition of type `kind`."""
    for present in conditions_of(obj):
        if string_at(present, "type") == kind:
            return dict(present)
    return {}


def has_condition(obj: JsonObject, kind: str) -> bool:
    """Whether the condition of type `kind` is True."""
    return condition(obj, kind).get("status") == "True"
