"""The graph of owners and dependents across all resources. Pure.

Nodes are objects, keyed by UID. An object known only from the ownerReferences of others is
*virtual*: it has not been observed yet, or was deleted. Unless its deletion was observed, only the
API server can say which.
"""

from collections import OrderedDict
from dataclasses import dataclass, field

from kvstore_kube.informer.api import Ref, ref_to
from kvstore_kube.kube_api.accessors import (
    finalizers_of,
    is_deleting,
    namespace_of,
    owners_of,
    uid_of,
)
from kvstore_kube.kube_api.objects import JsonObject, string_at
from kvstore_kube.kube_api.resource import Resource

FOREGROUND, ORPHAN = "foregroundDeletion", "orphan"
_DELETED_MAX = 1000
"""How many deleted objects without dependents are remembered, for dependents that are seen late."""


@dataclass(slots=True)
class Node:
    """The metadata of an object that the garbage collector needs."""

    uid: str
    ref: Ref | None = None
    """None while the node is virtual."""
    claimed: tuple[str, str, str, str] = ("", "", "", "")
    """For a virtual node: apiVersion, kind, namespace and name in its dependents' references."""
    owners: list[JsonObject] = field(default_factory=list)
    is_terminating: bool = False
    finalizers: list[str] = field(default_factory=list)
    dependents: set[str] = field(default_factory=set)
    is_deleted: bool = False
    """For a virtual node: whether its deletion was observed."""

    @property
    def waits_for_dependents(self) -> bool:
        """Whether the object is in foreground deletion, waiting for its blocking dependents."""
        return self.is_terminating and FOREGROUND in self.finalizers

    def blocks(self, owner_uid: str) -> bool:
        """Whether this object's reference to the owner has `blockOwnerDeletion`."""
        return any(
            string_at(owner, "uid") == owner_uid and owner.get("blockOwnerDeletion") is True
            for owner in self.owners
        )


class OwnershipGraph:
    """Invariant: a node's dependents are exactly the objects whose ownerReferences name it."""

    def __init__(self) -> None:
        self._nodes: dict[str, Node] = {}
        self._deleted: OrderedDict[str, None] = OrderedDict()

    def is_deleted(self, uid: str) -> bool:
        """Whether an owner was seen to be deleted.

        The API server cannot confirm that once the owner's kind is no longer served.
        """
        node = self._nodes.get(uid)
        return uid in self._deleted or (node is not None and node.is_deleted)

    def node(self, uid: str) -> Node | None:
        """Return the node with this UID, if any."""
        return self._nodes.get(uid)

    def virtual(self) -> list[Node]:
        """Return the owners that are known only from references."""
        return [node for node in self._nodes.values() if node.ref is None]

    def dependents(self, uid: str) -> list[Node]:
        """Return the objects that name `uid` as an owner."""
        node = self._nodes.get(uid)
        if node is None:
            return []
        return [self._nodes[dependent] for dependent in sorted(node.dependents)]

    def put(self, resource: Resource, value: JsonObject) -> set[str]:
        """Add or update an object, and return the UIDs to reconcile."""
        uid = uid_of(value)
        node = self._nodes.get(uid)
        if node is None:
            node = self._nodes[uid] = Node(uid)
        before = {string_at(owner, "uid") for owner in node.owners}
        self._deleted.pop(uid, None)
        node.ref, node.is_deleted = ref_to(resource, value), False
        node.owners = [dict(owner) for owner in owners_of(value)]
        node.is_terminating = is_deleting(value)
        node.finalizers = list(finalizers_of(value))
        after = {string_at(owner, "uid") for owner in node.owners}
        namespace = namespace_of(value)
        for owner in node.owners:
            self._own(owner, namespace, uid)
        for gone in before - after:
            self._disown(gone, uid)
        return self._affected(node) | (before - after)

    def remove_deleted(self, uid: str) -> set[str]:
        """Remove an object whose deletion was observed, and return the UIDs to reconcile."""
        affected = self.remove(uid)
        if uid in self._nodes:
            self._nodes[uid].is_deleted = True
        self._deleted[uid] = None
        if len(self._deleted) > _DELETED_MAX:
            self._deleted.popitem(last=False)
        return affected

    def remove(self, uid: str) -> set[str]:
        """Remove an object that cannot be found, and return the UIDs to reconcile."""
        node = self._nodes.get(uid)
        if node is None:
            return set()
        owners = {string_at(owner, "uid") for owner in node.owners}
        for owner in owners:
            self._disown(owner, uid)
        dependents = set(node.dependents)
        if dependents:
            node.ref, node.owners, node.finalizers = None, [], []
        else:
            del self._nodes[uid]
        return dependents | owners

    def _affected(self, node: Node) -> set[str]:
        """Return the uids to reconcile after `node` has changed."""
        uids = {node.uid} if node.owners or node.is_terminating else set()
        if node.waits_for_dependents:
            uids |= node.dependents
        return uids | {string_at(owner, "uid") for owner in node.owners if self._is_waiting(owner)}

    def _is_waiting(self, owner: JsonObject) -> bool:
        node = self._nodes.get(string_at(owner, "uid"))
        return node is not None and node.waits_for_dependents

    def _own(self, owner: JsonObject, namespace: str, dependent: str) -> None:
        uid = string_at(owner, "uid")
        node = self._nodes.get(uid)
        if node is None:
            called = string_at(owner, "apiVersion"), string_at(owner, "kind")
            node = self._nodes[uid] = Node(
                uid, claimed=(*called, namespace, string_at(owner, "name"))
            )
        node.dependents.add(dependent)

    def _disown(self, owner: str, dependent: str) -> None:
        node = self._nodes.get(owner)
        if node is not None:
            node.dependents.discard(dependent)
            if node.ref is None and not node.dependents:
                del self._nodes[owner]
