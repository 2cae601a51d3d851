"""The client interface to an API server: verbs on JSON objects.

Every method raises `ApiError` if the server rejects the request, and `Unreachable` if there is no
response. After `Unreachable`, a write may or may not have taken effect.
"""

from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from enum import Enum
from typing import NamedTuple, Protocol

from kvstore_kube.kube_api.errors import ApiError
from kvstore_kube.kube_api.objects import JsonObject, JsonValue, object_at, string_at
from kvstore_kube.kube_api.resource import Resource

__all__ = [
    "ANYHOW",
    "Api",
    "ApiError",
    "DeleteOptions",
    "Ignoring",
    "ObjectList",
    "PatchKind",
    "Ref",
    "Unreachable",
    "WatchEvent",
    "WatchEventType",
    "delete_if_there",
    "get_if_there",
    "is_already_exists",
    "is_conflict",
    "is_expired",
    "is_not_found",
    "ref_to",
    "update_status",
]


class Unreachable(Exception):
    """The server did not respond; whether a write took effect is unknown."""


class PatchKind(Enum):
    """The kinds of patches; the value is the media type."""

    JSON = "application/json-patch+json"
    MERGE = "application/merge-patch+json"
    STRATEGIC = "application/strategic-merge-patch+json"
    APPLY = "application/apply-patch+yaml"


class WatchEventType(Enum):
    """The types of events in a watch."""

    ADDED = "ADDED"
    MODIFIED = "MODIFIED"
    DELETED = "DELETED"
    BOOKMARK = "BOOKMARK"


@dataclass(frozen=True, slots=True)
class WatchEvent:
    """One event of a watch. The `object` of a bookmark has only a resourceVersion."""

    type: WatchEventType
    object: JsonObject


@dataclass(frozen=True, slots=True)
class ObjectList:
    """A collection as of one resourceVersion."""

    items: list[JsonObject]
    resource_version: str


class Ref(NamedTuple):
    """Names an object; `namespace` is empty if the resource has none."""

    resource: Resource
    namespace: str
    name: str


def ref_to(resource: Resource, value: JsonObject) -> Ref:
    """Return the reference to an object that was read."""
    metadata = object_at(value, "metadata")
    return Ref(resource, string_at(metadata, "namespace"), string_at(metadata, "name"))


@dataclass(frozen=True, slots=True, kw_only=True)
class DeleteOptions:
    """The preconditions, propagation policy and grace period of a delete."""

    uid: str = ""
    resource_version: str = ""
    propagation: str = ""
    grace_s: int | None = None


ANYHOW = DeleteOptions()


class Api(Protocol):
    """The client interface to an API server."""

    async def get(self, ref: Ref, subresource: str = "") -> JsonObject:
        """Return one object, or one of its subresources."""
        ...

    async def list(
        self, resource: Resource, *, namespace: str = "", labels: str = "", fields: str = ""
    ) -> ObjectList:
        """Return the current objects of a resource; an empty namespace means all namespaces."""
        ...

    def watch(
        self,
        resource: Resource,
        *,
        resource_version: str,
        labels: str = "",
        fields: str = "",
        namespace: str = "",
    ) -> AsyncIterator[WatchEvent]:
        """Yield changes after `resource_version` until the watch is closed; see `list`."""
        ...

    async def create(self, resource: Resource, body: JsonObject) -> JsonObject:
        """Create an object in its `metadata.namespace`, and return the stored object."""
        ...

    async def post(self, ref: Ref, subresource: str, body: JsonObject) -> JsonObject:
        """Post to a subresource: binding, eviction, token."""
        ...

    async def update(
        self, resource: Resource, body: JsonObject, *, subresource: str = ""
    ) -> JsonObject:
        """Replace the object that `body` names, if it still has the resourceVersion of `body`."""
        ...

    async def patch(
        self,
        ref: Ref,
        patch: JsonValue,
        *,
        kind: PatchKind | None = None,
        subresource: str = "",
    ) -> JsonObject:
        """Return the patched object. The default is strategic, or a merge patch if it is custom."""
        ...

    async def delete(self, ref: Ref, options: DeleteOptions = ANYHOW) -> None:
        """Delete an object; finalizers may delay its removal."""
        ...

    async def delete_collection(self, resource: Resource, namespace: str) -> None:
        """Delete all objects of a resource in a namespace."""
        ...


class Ignoring:
    """Like `contextlib.suppress`, for the API errors that one of the predicates accepts."""

    def __init__(self, *predicates: Callable[[ApiError], bool]) -> None:
        self._predicates = predicates

    def __enter__(self) -> None:
        pass

    def __exit__(self, _type: object, error: BaseException | None, _traceback: object) -> bool:
        return isinstance(error, ApiError) and any(accepts(error) for accepts in self._predicates)


async def get_if_there(api: Api, ref: Ref) -> JsonObject | None:
    """Return an object, or None if it does not exist."""
    with Ignoring(is_not_found):
        return await api.get(ref)
    return None


async def delete_if_there(api: Api, ref: Ref, options: DeleteOptions = ANYHOW) -> bool:
    """Delete an object; return whether it existed."""
    with Ignoring(is_not_found):
        await api.delete(ref, options)
        return True
    return False


async def update_status(api: Api, resource: Resource, obj: JsonObject, status: JsonObject) -> None:
    """Replace the status of an object that was read, unless it already has that status."""
    if status != object_at(obj, "status"):
        await api.update(resource, {**obj, "status": status}, subresource="status")


def is_not_found(error: ApiError) -> bool:
    """Whether there is no such object (or no such resource)."""
    return error.reason == "NotFound"


def is_conflict(error: ApiError) -> bool:
    """Whether the object has changed since it was read."""
    return error.reason == "Conflict"


def is_already_exists(error: ApiError) -> bool:
    """Whether the name is taken."""
    return error.reason == "AlreadyExists"


def is_expired(error: ApiError) -> bool:
    """Whether the requested resourceVersion is too old, so that the client must relist."""
    return error.code == 410  # noqa: PLR2004 - HTTP 410 Gone, with either reason
