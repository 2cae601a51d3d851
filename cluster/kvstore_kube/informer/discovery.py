"""API discovery, for the controllers that handle every resource."""

from collections.abc import Awaitable, Callable, Sequence
from typing import Protocol

from kvstore_kube.informer.api import ApiError, Unreachable
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, string_at
from kvstore_kube.kube_api.resource import Resource

Discover = Callable[[], Awaitable[Sequence[Resource]]]


class RawReader(Protocol):
    """Reads non-resource paths."""

    async def raw(self, path: str) -> JsonObject:
        """GET a path."""
        ...


class IncompleteDiscovery(Exception):
    """Some group versions could not be read; `found` are the resources of the others."""

    def __init__(self, found: list[Resource], failed: list[str]) -> None:
        super().__init__(
            f"unable to retrieve the complete list of server APIs: {', '.join(failed)}"
        )
        self.found = found


class UnknownKind(Exception):
    """The server has no resource of a kind."""


class Kinds:
    """Finds the resources of object references, and runs discovery when it meets a new kind."""

    def __init__(self, discover: Callable[[], Awaitable[Sequence[Resource]]]) -> None:
        self._discover = discover
        self._resources: dict[tuple[str, str], Resource] = {}

    async def resource_of(self, reference: JsonObject) -> Resource:
        """Return the resource for a reference's group and kind, in its preferred version.

        Raises:
            UnknownKind, ApiError, Unreachable.
        """
        wanted = kind_of(reference)
        if wanted not in self._resources:
            try:
                resources = await self._discover()
            except IncompleteDiscovery as error:
                resources = error.found
            self._resources = {(resource.group, resource.kind): resource for resource in resources}
        if wanted not in self._resources:
            raise UnknownKind(f"the server has no resource of kind {' '.join(wanted)}")
        return self._resources[wanted]

    def forget(self, reference: JsonObject) -> None:
        """Discover a kind again next time, since its version may no longer be served."""
        self._resources.pop(kind_of(reference), None)


def kind_of(reference: JsonObject) -> tuple[str, str]:
    """Return the group and kind of an object reference."""
    group, _, _ = string_at(reference, "apiVersion").rpartition("/")
    return group, string_at(reference, "kind")


async def discover(reader: RawReader) -> list[Resource]:
    """Return every resource once, in the preferred version of its group.

    Raises:
        IncompleteDiscovery: some groups are unavailable.
        ApiError, Unreachable: the list of groups is unavailable.
    """
    groups = await reader.raw("/apis")
    versions = ["v1"]
    for group in list_at(groups, "groups"):
        preferred = string_at(group, "preferredVersion", "groupVersion")
        others = [string_at(served, "groupVersion") for served in list_at(group, "versions")]
        versions += [preferred, *(other for other in others if other != preferred)]
    resources: dict[tuple[str, str], Resource] = {}
    failed: list[str] = []
    for version in versions:
        path = f"/api/{version}" if "/" not in version else f"/apis/{version}"
        try:
            document = await reader.raw(path)
        except (ApiError, Unreachable) as error:
            failed.append(f"{version}: {error}")
            continue
        for described in list_at(document, "resources"):
            if "/" not in string_at(described, "name"):
                resource = _resource(version, described)
                resources.setdefault((resource.group, resource.plural), resource)
    if failed:
        raise IncompleteDiscovery(list(resources.values()), failed)
    return list(resources.values())


def _resource(group_version: str, described: JsonObject) -> Resource:
    group, _, version = group_version.rpartition("/")
    return Resource(
        group=group,
        version=version,
        kind=string_at(described, "kind"),
        plural=string_at(described, "name"),
        is_namespaced=member(described, "namespaced") is True,
        verbs=tuple(str(verb) for verb in list_at(described, "verbs")),
    )
