"""The template history of StatefulSets and DaemonSets, stored as ControllerRevisions.

A pod's label names the revision of its template. Only `Revisions` does I/O.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from kvstore_kube.controllers.common.ownership import (
    candidates,
    claim,
    claims,
    controller_ref,
    controller_uids,
)
from kvstore_kube.controllers.workloads.rollout import template_hash, without_nulls
from kvstore_kube.informer.api import (
    Api,
    DeleteOptions,
    Ignoring,
    PatchKind,
    delete_if_there,
    is_already_exists,
    ref_to,
)
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import CONTROLLER_REVISIONS, DAEMON_SETS
from kvstore_kube.informer.store import Store
from kvstore_kube.kube_api.accessors import labels_of, name_of, namespace_of, uid_of
from kvstore_kube.kube_api.objects import (
    JsonObject,
    JsonValue,
    integer_at,
    member,
    object_at,
    same,
    string_at,
)
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.kube_api.selectors import label_selector

REVISION_LABEL = "controller-revision-hash"
_HASH_LABEL = "controller.kubernetes.io/hash"
_OWNER_NAME_MAX = 223
"""How much of the owner's name fits into a revision's name."""


def data_of(owner: JsonObject) -> JsonObject:
    """Return the data of a revision: a patch that restores the owner's template.

    Its keys are sorted, since `kubectl rollout undo` compares it with a template byte by byte.
    """
    template = object_at(owner, "spec", "template")
    return {"spec": {"template": _in_key_order({**template, "$patch": "replace"})}}


def _in_key_order(value: JsonValue) -> JsonValue:
    if isinstance(value, dict):
        return {key: _in_key_order(value[key]) for key in sorted(value)}
    return [_in_key_order(element) for element in value] if isinstance(value, list) else value


def holds(revision: JsonObject, data: JsonObject) -> bool:
    """Whether a revision has this data, in the form of any release."""
    return same(without_nulls(object_at(revision, "data")), without_nulls(data))


def template_of(revision: JsonObject) -> JsonObject:
    """Return the template in a revision."""
    template = object_at(revision, "data", "spec", "template")
    return {name: part for name, part in template.items() if name != "$patch"}


def digest_of(revision: JsonObject) -> str:
    """Return a revision's hash. DaemonSet pods use it as their label: the name may be too long."""
    labels = labels_of(revision)
    return string_at(labels, REVISION_LABEL) or string_at(labels, _HASH_LABEL)


def number_of(revision: JsonObject) -> int:
    """Return the revision number; the highest is the newest."""
    return integer_at(revision, "revision")


def in_order(revisions: Iterable[JsonObject]) -> list[JsonObject]:
    """Sort revisions, oldest first."""
    return sorted(revisions, key=lambda revision: (number_of(revision), name_of(revision)))


def surplus(revisions: Sequence[JsonObject], used: Iterable[str], limit: int) -> list[JsonObject]:
    """Return the revisions to delete: the oldest unused ones beyond the limit."""
    kept = set(used)
    unused = [revision for revision in in_order(revisions) if name_of(revision) not in kept]
    return unused[: max(len(unused) - limit, 0)]


@dataclass(frozen=True, slots=True)
class History:
    """An owner's revisions; `update` is the revision of its current template."""

    update: JsonObject
    revisions: list[JsonObject]

    def named(self, name: str) -> JsonObject:
        """Return the named revision, or `update` if it no longer exists."""
        return next(
            (revision for revision in self.revisions if name_of(revision) == name), self.update
        )


class Revisions:
    """Maintains the ControllerRevisions of all StatefulSets, or of all DaemonSets."""

    def __init__(self, environment: Environment, resource: Resource) -> None:
        self._api: Api = environment.api
        self._resource = resource
        self._store: Store = environment.informers.store(CONTROLLER_REVISIONS)
        self._store.add_index("controller", controller_uids)

    async def sync(self, owner: JsonObject) -> History | None:
        """Ensure that the current template is the newest revision, and return the history.

        Returns None on a hash collision. The caller then increments `status.collisionCount`, which
        changes the hash.
        """
        revisions = await self._claimed(owner)
        data = data_of(owner)
        newest = max(map(number_of, revisions), default=0)
        equal = [revision for revision in in_order(revisions) if holds(revision, data)]
        if equal and number_of(equal[-1]) == newest:
            return History(equal[-1], revisions)
        if equal:
            again = await self._api.patch(
                ref_to(CONTROLLER_REVISIONS, equal[-1]),
                {"revision": newest + 1},
                kind=PatchKind.MERGE,
            )
            others = [revision for revision in revisions if revision != equal[-1]]
            return History(again, [*others, again])
        created = await self._create(owner, data, newest + 1)
        return None if created is None else History(created, [*revisions, created])

    async def prune(self, owner: JsonObject, history: History, used: Iterable[str]) -> None:
        """Delete unused revisions beyond `revisionHistoryLimit`."""
        limit = integer_at(owner, "spec", "revisionHistoryLimit", default=10)
        kept = [*used, name_of(history.update)]
        for revision in surplus(history.revisions, kept, limit):
            ref = ref_to(CONTROLLER_REVISIONS, revision)
            await delete_if_there(self._api, ref, DeleteOptions(uid=uid_of(revision)))

    async def _claimed(self, owner: JsonObject) -> list[JsonObject]:
        selector = label_selector(member(owner, "spec", "selector"))
        sorted_out = claims(owner, selector, candidates(self._store, owner))
        return await claim(self._api, self._resource, owner, CONTROLLER_REVISIONS, sorted_out)

    async def _create(self, owner: JsonObject, data: JsonObject, number: int) -> JsonObject | None:
        template = object_at(owner, "spec", "template")
        digest = template_hash(template, integer_at(owner, "status", "collisionCount"))
        labels = labels_of(template)
        kind = REVISION_LABEL if self._resource is DAEMON_SETS else _HASH_LABEL
        name = name_of(owner)[:_OWNER_NAME_MAX]
        annotations = object_at(
            owner, "metadata", "annotations"
        )  # `kubectl rollout history` reads them
        body: JsonObject = {
            "apiVersion": "apps/v1",
            "kind": "ControllerRevision",
            "metadata": {
                "name": f"{name}-{digest}",
                "namespace": namespace_of(owner),
                "labels": {**labels, kind: digest},
                **({"annotations": annotations} if annotations else {}),
                "ownerReferences": [controller_ref(owner)],
            },
            "data": data,
            "revision": number,
        }
        with Ignoring(is_already_exists):
            return await self._api.create(CONTROLLER_REVISIONS, body)
        live = await self._api.get(ref_to(CONTROLLER_REVISIONS, body))
        is_ours = uid_of(owner) in controller_uids(live) and holds(live, data)
        return live if is_ours else None


async def record_collision(api: Api, resource: Resource, owner: JsonObject) -> None:
    """Count a revision whose name was taken, so that the next attempt hashes to another name."""
    patch = {"status": {"collisionCount": integer_at(owner, "status", "collisionCount") + 1}}
    await api.patch(ref_to(resource, owner), patch, kind=PatchKind.MERGE, subresource="status")
