"""The scheduler cache: nodes and their pods, updated incrementally for cheap snapshots.

Each pod is on at most one node. It is *placed* if the informer reports it there, *assumed* while
its binding is unconfirmed, or *nominated* if it has preempted pods there.
"""

from collections.abc import Callable, Mapping
from typing import NamedTuple

from kvstore_kube.kube_api.accessors import name_of, uid_of
from kvstore_kube.kube_api.objects import JsonObject, integer_at, string_at
from kvstore_kube.kube_api.pod_resources import is_finished
from kvstore_kube.scheduler.node_info import NodeInfo, Snapshot
from kvstore_kube.scheduler.pod_info import PodInfo


class _Placed(NamedTuple):
    info: PodInfo
    is_assumed: bool


class Cache:
    """Invariant: the pods of a node's `NodeInfo` are those of `_placed`, in any order."""

    def __init__(self, namespaces: Callable[[], Mapping[str, JsonObject]]) -> None:
        self._namespaces = namespaces
        self._placed: dict[str, _Placed] = {}
        self._nominated: dict[str, PodInfo] = {}
        self._pods: dict[str, dict[str, PodInfo]] = {}
        """Pods by node name and UID. A pod may be observed before its node."""
        self._nodes: dict[str, JsonObject] = {}
        self._infos: dict[str, NodeInfo] = {}

    def set_node(self, node: JsonObject) -> None:
        """Add or update a node."""
        name = name_of(node)
        self._nodes[name] = node
        known = self._infos.get(name)
        if known is not None:
            self._infos[name] = known.as_node(node)

    def remove_node(self, name: str) -> None:
        """Remove a node. Its pods are removed by their own events."""
        self._nodes.pop(name, None)
        self._infos.pop(name, None)

    def set_pod(self, pod: JsonObject) -> None:
        """Add or update a pod. An assumed pod stays on its node until the informer reports one."""
        uid = uid_of(pod)
        name = string_at(pod, "spec", "nodeName")
        self._nominated.pop(uid, None)
        if is_finished(pod):
            self.remove_pod(uid)
        elif name:
            self._place(uid, PodInfo(pod, name), is_assumed=False)
        elif uid in self._placed and not self._placed[uid].is_assumed:
            self.remove_pod(uid)
        elif nominated := string_at(pod, "status", "nominatedNodeName"):
            self._nominated[uid] = PodInfo(pod, nominated)

    def remove_pod(self, uid: str) -> None:
        """Remove a deleted or terminated pod."""
        self._nominated.pop(uid, None)
        placed = self._placed.pop(uid, None)
        if placed is None:
            return
        name = placed.info.node_name
        pods = self._pods[name]
        del pods[uid]
        if not pods:
            del self._pods[name]
        known = self._infos.get(name)
        if known is not None:
            self._infos[name] = known.without([placed.info])

    def assume(self, info: PodInfo) -> None:
        """Count a pod on the node to which it is being bound."""
        self._place(info.uid, info, is_assumed=True)

    def is_assumed(self, uid: str) -> bool:
        """Whether a pod is assumed: its binding has not been observed yet."""
        placed = self._placed.get(uid)
        return placed is not None and placed.is_assumed

    def forget(self, uid: str) -> None:
        """Remove an assumed pod whose binding has failed."""
        if self.is_assumed(uid):
            self.remove_pod(uid)

    def snapshot(self, incoming: PodInfo) -> Snapshot:
        """Return the snapshot for scheduling the pod `incoming`.

        Nominated pods count on their nodes, unless they have a lower priority.
        """
        for name in self._nodes.keys() - self._infos.keys():
            pods = tuple(self._pods.get(name, {}).values())
            self._infos[name] = NodeInfo(self._nodes[name], pods)
        infos = {name: self._infos[name] for name in sorted(self._nodes)}
        for uid, info in self._nominated.items():
            is_meant = uid != incoming.uid and uid not in self._placed
            is_worth = integer_at(info.pod, "spec", "priority") >= incoming.priority
            if is_meant and is_worth and info.node_name in infos:
                infos[info.node_name] = infos[info.node_name].with_pod(info)
        return Snapshot(list(infos.values()), self._namespaces())

    def _place(self, uid: str, info: PodInfo, *, is_assumed: bool) -> None:
        self.remove_pod(uid)
        name = info.node_name
        self._placed[uid] = _Placed(info, is_assumed)
        self._pods.setdefault(name, {})[uid] = info
        known = self._infos.get(name)
        if known is not None:
            self._infos[name] = known.with_pod(info)
