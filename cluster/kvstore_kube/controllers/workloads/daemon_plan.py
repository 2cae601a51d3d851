"""Computes which nodes run a DaemonSet's pods, and which pods to create and delete. Pure."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from kvstore_kube.controllers.common.pod_state import is_available, is_ready, ready_since
from kvstore_kube.controllers.workloads.revisions import REVISION_LABEL
from kvstore_kube.controllers.workloads.rollout import share
from kvstore_kube.kube_api.accessors import (
    is_deleting,
    labels_of,
    name_of,
    namespace_of,
    oldest_first,
)
from kvstore_kube.kube_api.node_selection import is_tolerated, matches_node
from kvstore_kube.kube_api.objects import JsonObject, integer_at, list_at, object_at, string_at
from kvstore_kube.kube_api.pod_resources import is_finished

_TOLERATED = (
    ("node.kubernetes.io/not-ready", "NoExecute"),
    ("node.kubernetes.io/unreachable", "NoExecute"),
    ("node.kubernetes.io/disk-pressure", "NoSchedule"),
    ("node.kubernetes.io/memory-pressure", "NoSchedule"),
    ("node.kubernetes.io/pid-pressure", "NoSchedule"),
    ("node.kubernetes.io/unschedulable", "NoSchedule"),
)
_REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"


@dataclass(slots=True)
class Plan:
    """The next step: nodes that get a pod, and pods to delete."""

    create: list[str] = field(default_factory=list)
    delete: list[JsonObject] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class Target:
    """The revision to roll out, and the current time."""

    revision: str
    now: float


@dataclass(frozen=True, slots=True)
class Placement:
    """Whether a DaemonSet's pod should run on a node."""

    node: JsonObject
    runs: bool
    """Whether to start a pod there."""
    keeps: bool
    """Whether an existing pod may stay."""


def node_name_of(pod: JsonObject) -> str:
    """Return the node that a pod is bound to, or that its node affinity targets."""
    if name := string_at(pod, "spec", "nodeName"):
        return name
    terms = list_at(pod, "spec", "affinity", "nodeAffinity", _REQUIRED, "nodeSelectorTerms")
    for term in terms:
        for requirement in list_at(term, "matchFields"):
            if string_at(requirement, "key") == "metadata.name" and list_at(requirement, "values"):
                return str(requirement["values"][0])
    return ""


def tolerations_of(owner: JsonObject) -> list[JsonObject]:
    """Return the template's tolerations, plus the automatic ones for node conditions."""
    spec = object_at(owner, "spec", "template", "spec")
    wanted = [*_TOLERATED]
    if spec.get("hostNetwork") is True:
        wanted.append(("node.kubernetes.io/network-unavailable", "NoSchedule"))
    own = [{"key": key, "operator": "Exists", "effect": effect} for key, effect in wanted]
    return [*list_at(spec, "tolerations"), *own]


def place(owner: JsonObject, node: JsonObject) -> Placement:
    """Decide whether a daemon pod should start on a node, and whether it may keep running there."""
    spec = object_at(owner, "spec", "template", "spec")
    name = name_of(node)
    wanted = string_at(spec, "nodeName")
    labels = labels_of(node)
    if (wanted and wanted != name) or not matches_node(spec, labels, name):
        return Placement(node, runs=False, keeps=False)
    tolerations = tolerations_of(owner)

    def tolerates(*effects: str) -> bool:
        return all(
            is_tolerated(taint, tolerations)
            for taint in list_at(node, "spec", "taints")
            if string_at(taint, "effect") in effects
        )

    keeps = tolerates("NoExecute")
    return Placement(node, runs=keeps and tolerates("NoSchedule"), keeps=keeps)


def by_node(pods: Sequence[JsonObject]) -> dict[str, list[JsonObject]]:
    """Group pods by their target node, oldest first."""
    groups: dict[str, list[JsonObject]] = {}
    for pod in pods:
        groups.setdefault(node_name_of(pod), []).append(pod)
    for group in groups.values():
        group.sort(key=oldest_first)
    return groups


def is_of(pod: JsonObject, revision: str) -> bool:
    """Whether a pod's revision label matches a hash. Older pods carry the full revision name."""
    label = string_at(labels_of(pod), REVISION_LABEL)
    return label == revision or label.endswith(f"-{revision}")


@dataclass(frozen=True, slots=True)
class Bounds:
    """A rolling update's `maxSurge` and `maxUnavailable`, as numbers of nodes."""

    surge: int
    unavailable: int


def bounds(owner: JsonObject, nodes: int) -> Bounds:
    """Resolve `updateStrategy.rollingUpdate`. Percentages refer to nodes and round up."""
    rolling = object_at(owner, "spec", "updateStrategy", "rollingUpdate")
    surge = share(rolling.get("maxSurge", 0), nodes, rounds_up=True)
    unavailable = share(rolling.get("maxUnavailable", 1), nodes, rounds_up=True)
    return Bounds(surge, unavailable if surge or unavailable else 1)


def plan(
    owner: JsonObject,
    placements: Mapping[str, Placement],
    pods: Sequence[JsonObject],
    revision: str,
    *,
    now: float,
) -> Plan:
    """Decide which pods to create and delete.

    `placements` covers all nodes, by name. `revision` is the hash of the current template.
    """
    groups = by_node(pods)
    result = Plan()
    for name, group in groups.items():
        placed = placements.get(name)
        if placed is None or not placed.keeps:
            result.delete += [pod for pod in group if not is_deleting(pod)]
    for name, placed in placements.items():
        if not placed.keeps:
            continue
        group = groups.get(name, [])
        ended = [pod for pod in group if is_finished(pod) and not is_deleting(pod)]
        result.delete += ended
        alive = [pod for pod in group if not is_finished(pod)]
        if not group and placed.runs:
            result.create.append(name)
        result.delete += _duplicates(owner, alive, revision, now=now)
    if string_at(owner, "spec", "updateStrategy", "type") != "OnDelete":
        running = {name: groups.get(name, []) for name, placed in placements.items() if placed.runs}
        _update(owner, running, Target(revision, now), result)
    return result


def _duplicates(
    owner: JsonObject, alive: Sequence[JsonObject], revision: str, *, now: float
) -> list[JsonObject]:
    """Return a node's excess pods.

    The oldest new pod and the oldest old pod stay; the old one goes once the new one is available.
    """
    settled = [pod for pod in alive if not is_deleting(pod)]
    new = [pod for pod in settled if is_of(pod, revision)]
    old = [pod for pod in settled if not is_of(pod, revision)]
    surplus = [*new[1:], *old[1:]]
    if new and old and _is_available(owner, new[0], now=now):
        surplus.append(old[0])
    return surplus


def _update(
    owner: JsonObject, running: Mapping[str, list[JsonObject]], target: Target, result: Plan
) -> None:
    """Plan a rolling update: surge within `maxSurge`, or else delete within `maxUnavailable`.

    `running` holds the pods of each node that should run one.
    """
    allowed = bounds(owner, len(running))
    ending = {name_of(pod) for pod in result.delete}
    missing, doubled, old = 0, 0, list[tuple[str, JsonObject]]()
    for name, pods in running.items():
        group = [pod for pod in pods if not is_finished(pod)]
        settled = [pod for pod in group if not is_deleting(pod) and name_of(pod) not in ending]
        missing += not any(_is_available(owner, pod, now=target.now) for pod in settled)
        has_new = any(is_of(pod, target.revision) for pod in settled)
        doubled += has_new and len(group) > 1
        if settled and not has_new and len(settled) == len(group):
            old.append((name, settled[0]))
    for name, pod in old:
        if not _is_available(owner, pod, now=target.now):
            result.delete.append(pod)  # it is unavailable already
        elif allowed.surge:
            if doubled < allowed.surge:
                result.create.append(name)
                doubled += 1
        elif missing < allowed.unavailable:
            result.delete.append(pod)
            missing += 1


def _is_available(owner: JsonObject, pod: JsonObject, *, now: float) -> bool:
    ready_for_s = integer_at(owner, "spec", "minReadySeconds")
    return not is_deleting(pod) and is_available(pod, ready_for_s=ready_for_s, now=now)


def next_available_at(owner: JsonObject, pods: Sequence[JsonObject], *, now: float) -> float | None:
    """Return when the next ready pod becomes available, if any is within `minReadySeconds`."""
    ready_for_s = integer_at(owner, "spec", "minReadySeconds")
    dues = [ready_since(pod) + ready_for_s for pod in pods if is_ready(pod)]
    return min((due for due in dues if due > now), default=None)


def pod_of(owner: JsonObject, node: str, revision: str) -> JsonObject:
    """Build a daemon pod, pinned to `node` by node affinity."""
    template = object_at(owner, "spec", "template")
    spec = {**object_at(template, "spec"), "tolerations": tolerations_of(owner)}
    affinity = object_at(spec, "affinity")
    only_there = {"key": "metadata.name", "operator": "In", "values": [node]}
    required = object_at(affinity, "nodeAffinity", _REQUIRED)
    terms = [
        {**term, "matchFields": [only_there]}
        for term in list_at(required, "nodeSelectorTerms") or [{}]
    ]
    node_affinity = {
        **object_at(affinity, "nodeAffinity"),
        _REQUIRED: {**required, "nodeSelectorTerms": terms},
    }
    spec["affinity"] = {**affinity, "nodeAffinity": node_affinity}
    metadata: JsonObject = {
        "generateName": f"{name_of(owner)}-",
        "namespace": namespace_of(owner),
        "labels": {**labels_of(template), REVISION_LABEL: revision},
    }
    if annotations := object_at(template, "metadata", "annotations"):
        metadata["annotations"] = annotations
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


def status(
    owner: JsonObject,
    placements: Mapping[str, Placement],
    pods: Sequence[JsonObject],
    revision: str,
    *,
    now: float,
) -> JsonObject:
    """Compute the DaemonSet's new status."""
    groups = by_node([pod for pod in pods if not is_finished(pod)])
    counts = dict.fromkeys(("current", "desired", "misplaced", "ready", "updated", "available"), 0)
    for name, placed in placements.items():
        settled = [pod for pod in groups.get(name, []) if not is_deleting(pod)]
        if not placed.runs:
            counts["misplaced"] += bool(groups.get(name)) and not placed.keeps
            continue
        counts["desired"] += 1
        counts["current"] += bool(settled)
        counts["ready"] += any(map(is_ready, settled))
        counts["updated"] += any(is_of(pod, revision) for pod in settled)
        counts["available"] += any(_is_available(owner, pod, now=now) for pod in settled)
    collisions = integer_at(owner, "status", "collisionCount")
    missing = counts["desired"] - counts["available"]
    return {
        "currentNumberScheduled": counts["current"],
        "numberMisscheduled": counts["misplaced"],
        "desiredNumberScheduled": counts["desired"],
        "numberReady": counts["ready"],
        "observedGeneration": integer_at(owner, "metadata", "generation"),
        **({"updatedNumberScheduled": counts["updated"]} if counts["updated"] else {}),
        **({"numberAvailable": counts["available"]} if counts["available"] else {}),
        **({"numberUnavailable": missing} if missing else {}),
        **({"collisionCount": collisions} if collisions else {}),
    }
