"""Reads and updates controllerRefs: adoption and release. Only `claim` does I/O."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from kvstore_kube.informer.api import Api, Ignoring, PatchKind, get_if_there, is_not_found, ref_to
from kvstore_kube.informer.store import Store
from kvstore_kube.kube_api.accessors import (
    finalizers_of,
    is_deleting,
    labels_of,
    name_of,
    namespace_of,
    owners_of,
    uid_of,
)
from kvstore_kube.kube_api.objects import JsonObject, member, string_at
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.kube_api.selectors import LabelSelector


def controller_ref(owner: JsonObject) -> JsonObject:
    """Build the ownerReference that marks `owner` as an object's controller."""
    return {
        "apiVersion": string_at(owner, "apiVersion"),
        "kind": string_at(owner, "kind"),
        "name": name_of(owner),
        "uid": uid_of(owner),
        "controller": True,
        "blockOwnerDeletion": True,
    }


def controller_of(value: JsonObject) -> JsonObject | None:
    """Return the ownerReference of an object's controller; None if it has none."""
    for owner in owners_of(value):
        if member(owner, "controller") is True:
            return dict(owner)
    return None


def owner_key(value: JsonObject, kind: str) -> str | None:
    """Return the key of an object's controller, if that is of this `kind`."""
    owner = controller_of(value)
    if owner is None or string_at(owner, "kind") != kind:
        return None
    return f"{namespace_of(value)}/{string_at(owner, 'name')}"


def controller_uids(value: JsonObject) -> list[str]:
    """Index function: the uid of an object's controller; "" if it has none."""
    owner = controller_of(value)
    return [string_at(owner, "uid") if owner is not None else ""]


def candidates(store: Store, owner: JsonObject) -> list[JsonObject]:
    """Return the objects that `owner` controls, and those of its namespace without a controller.

    `store` needs the index "controller", by `controller_uids`.
    """
    namespace = namespace_of(owner)
    return store.by_index("controller", uid_of(owner)) + [
        orphan for orphan in store.by_index("controller", "") if namespace_of(orphan) == namespace
    ]


@dataclass(frozen=True, slots=True)
class Claims:
    """An owner's candidates, partitioned into owned, to adopt and to release."""

    owned: list[JsonObject] = field(default_factory=list)
    to_adopt: list[JsonObject] = field(default_factory=list)
    to_release: list[JsonObject] = field(default_factory=list)


def claims(owner: JsonObject, selector: LabelSelector, candidates: Iterable[JsonObject]) -> Claims:
    """Partition the candidates by the owner's selector, skipping those of other controllers."""
    sorted_out = Claims()
    is_terminating = is_deleting(owner)
    for candidate in candidates:
        controller = controller_of(candidate)
        is_wanted = selector.matches(labels_of(candidate))
        if controller is None:
            if is_wanted and not is_terminating and not is_deleting(candidate):
                sorted_out.to_adopt.append(candidate)
        elif string_at(controller, "uid") == uid_of(owner):
            keep = is_wanted or is_terminating or is_deleting(candidate)
            (sorted_out.owned if keep else sorted_out.to_release).append(candidate)
    return sorted_out


async def claim(  # noqa: PLR0913  # two resources and their objects
    api: Api,
    owners: Resource,
    owner: JsonObject,
    dependents: Resource,
    sorted_out: Claims,
    *,
    finalizer: str = "",
) -> list[JsonObject]:
    """Adopt and release objects, and return all that the owner now controls.

    `finalizer`, if given, is added on adoption and removed on release.

    The cache may be stale, so the owner is read from the API server before the first adoption. An
    owner that is being deleted, or was recreated under the same name, adopts nothing.
    """
    for dependent in sorted_out.to_release:
        kept = [name for name in finalizers_of(dependent) if name != finalizer]
        await _set_owners(api, dependents, dependent, _others(dependent, uid_of(owner)), kept)
    if not sorted_out.to_adopt or not await _is_alive(api, owners, owner):
        return sorted_out.owned
    adopted: list[JsonObject] = []
    for dependent in sorted_out.to_adopt:
        wanted = [*owners_of(dependent), controller_ref(owner)]
        held = finalizers_of(dependent)
        if finalizer and finalizer not in held:
            held = [*held, finalizer]
        changed = await _set_owners(api, dependents, dependent, wanted, held)
        if changed is not None:
            adopted.append(changed)
    return sorted_out.owned + adopted


async def _is_alive(api: Api, owners: Resource, owner: JsonObject) -> bool:
    live = await get_if_there(api, ref_to(owners, owner))
    return live is not None and uid_of(live) == uid_of(owner) and not is_deleting(live)


def _others(dependent: JsonObject, uid: str) -> list[JsonObject]:
    owners = owners_of(dependent)
    return [owner for owner in owners if string_at(owner, "uid") != uid]


async def _set_owners(
    api: Api,
    dependents: Resource,
    dependent: JsonObject,
    owners: list[JsonObject],
    finalizers: Sequence[str],
) -> JsonObject | None:
    """Patch ownerReferences and finalizers at the cached resourceVersion; None on NotFound."""
    metadata: JsonObject = {
        "uid": uid_of(dependent),
        "resourceVersion": string_at(dependent, "metadata", "resourceVersion"),
        "ownerReferences": owners,
    }
    if finalizers != finalizers_of(dependent):
        metadata["finalizers"] = finalizers
    with Ignoring(is_not_found):
        return await api.patch(
            ref_to(dependents, dependent), {"metadata": metadata}, kind=PatchKind.MERGE
        )
    return None
