"""The Node authorizer: the rules of `system:node`, narrowed to what a kubelet's own pods need.

It sees no request bodies, so most writes are narrowed by the NodeRestriction admission plugin.
"""

from collections.abc import Iterator

from kvstore_kube.apiserver.authorization import default_roles
from kvstore_kube.apiserver.authorization.rbac import Action, rule_of
from kvstore_kube.apiserver.request.user import User, node_of
from kvstore_kube.apiserver.storage.watch_cache import WatchCache
from kvstore_kube.kube_api.objects import JsonObject, string_at
from kvstore_kube.kube_api.pod_references import references, volume_secrets
from kvstore_kube.kube_api.validation.pods.updates import is_mirror

LEASE_NAMESPACE = "kube-node-lease"
_READS = ("get", "list", "watch")
_COLLECTION_VERBS = ("list", "watch", "deletecollection")
_CLAIMS = "persistentvolumeclaims"
_SLICES = {
    "verbs": ["create", "get", "update", "patch", "delete", *_COLLECTION_VERBS],
    "apiGroups": ["resource.k8s.io"],
    "resources": ["resourceslices"],
}
"""What the authorizer grants beyond the role."""


class NodeAuthorizer:
    """Decides from the watch cache, so a node may read what a pod needs once it can see the pod."""

    def __init__(self, cache: WatchCache, *, root: str) -> None:
        self._cache = cache
        self._root = root
        self._rules = [rule_of(rule) for rule in (*default_roles.node_rules(), _SLICES)]

    def allows(self, user: User, action: Action) -> bool:
        """Whether the user is a node, and the action concerns that node."""
        node = node_of(user)
        if not node or not any(rule.allows(action) for rule in self._rules):
            return False
        namespace, name = action.namespace, action.name
        match action.resource:  # the rules have checked group, verb and subresource
            case "nodes":
                is_own = action.verb not in _READS or name == node
            case "pods":
                is_own = action.verb not in _READS or self._is_assigned(node, action)
            case "leases":
                is_own = namespace == LEASE_NAMESPACE and (action.verb == "create" or name == node)
            case "csinodes":
                is_own = action.verb == "create" or name == node
            case "volumeattachments" | "resourceslices" | "podcertificaterequests":
                is_own = action.verb == "create" or self._is_assigned(node, action)
            case "configmaps" | "serviceaccounts" | "resourceclaims" | "persistentvolumeclaims":
                is_own = self._uses(node, action.resource, namespace, name)
            case "secrets":
                is_own = self._needs_secret(node, namespace, name)
            case "persistentvolumes":
                is_own = self._mounts(node, self._object(action))
            case _:
                is_own = True
        return is_own

    def _is_assigned(self, node: str, action: Action) -> bool:
        """Whether all objects of the action have the node as their `spec.nodeName`."""
        if action.verb in _COLLECTION_VERBS and action.selected_node == node:
            return True
        found = self._object(action)
        if not found and (action.verb, action.resource) == ("get", "podcertificaterequests"):
            return True  # our kubelet polls its request, and makes a new one after a 404
        return string_at(found, "spec", "nodeName") == node

    def _needs_secret(self, node: str, namespace: str, name: str) -> bool:
        return self._uses(node, "secrets", namespace, name) or any(
            (namespace, name) in volume_secrets(volume) and self._mounts(node, volume)
            for volume in self._mentioning("persistentvolumes/", name)
        )

    def _mounts(self, node: str, volume: JsonObject) -> bool:
        claim = (string_at(volume, "spec", "claimRef", part) for part in ("namespace", "name"))
        return self._uses(node, _CLAIMS, *claim)

    def _uses(self, node: str, resource: str, namespace: str, name: str) -> bool:
        # The name of an ephemeral volume's claim is not in the pod.
        names = (node,) if resource == _CLAIMS else (node, name)
        return any(
            string_at(pod, "spec", "nodeName") == node
            and not is_mirror(pod)  # a node creates these itself
            and name in references(pod)[resource]
            for pod in self._mentioning(f"pods/{namespace}/", *names)
        )

    def _mentioning(self, prefix: str, *names: str) -> Iterator[JsonObject]:
        """Yield the objects whose JSON has all the names: searching is cheaper than decoding."""
        wanted = [f'"{name}"'.encode(errors="replace") for name in names]
        for entry in self._cache.range(self._root + prefix):
            if all(text in entry.value for text in wanted):
                yield entry.decoded()

    def _object(self, action: Action) -> JsonObject:
        place = f"{action.namespace}/" if action.namespace else ""
        entry = self._cache.get(f"{self._root}{action.resource}/{place}{action.name}")
        return {} if entry is None else entry.decoded()
