"""Computes which pods of a StatefulSet to create and delete, and its status. Pure.

Pods have stable names, with ordinals from `ordinals.start`: NAME-0, NAME-1. Under OrderedReady, a
pod is created only when all lower ordinals are available; under Parallel, there is no such wait.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from kvstore_kube.controllers.common.ownership import controller_of, controller_ref
from kvstore_kube.controllers.common.pod_state import is_available, is_ready, ready_since
from kvstore_kube.controllers.workloads.replica_plan import wanted_replicas
from kvstore_kube.controllers.workloads.revisions import REVISION_LABEL
from kvstore_kube.kube_api.accessors import (
    is_deleting,
    labels_of,
    name_of,
    namespace_of,
    owners_of,
    uid_of,
)
from kvstore_kube.kube_api.objects import JsonObject, integer_at, list_at, object_at, string_at
from kvstore_kube.kube_api.pod_resources import is_finished

POD_NAME = "statefulset.kubernetes.io/pod-name"
POD_INDEX = "apps.kubernetes.io/pod-index"


@dataclass(frozen=True, slots=True)
class NewPod:
    """The ordinal and revision of a pod to create."""

    ordinal: int
    revision: str


@dataclass(slots=True)
class Plan:
    """The pods to create and delete now. No ordinal is in both lists."""

    create: list[NewPod] = field(default_factory=list)
    delete: list[JsonObject] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class Versions:
    """The names of the StatefulSet's `currentRevision` and `updateRevision`."""

    current: str
    update: str


def ordinal_of(owner: JsonObject, pod: JsonObject) -> int | None:
    """Return a pod's ordinal; None if its name does not belong to the StatefulSet."""
    name, prefix = name_of(pod), f"{name_of(owner)}-"
    text = name.removeprefix(prefix)
    return int(text) if name.startswith(prefix) and text.isdecimal() else None


def revision_of(pod: JsonObject) -> str:
    """Return the name of the revision that a pod was created from."""
    return string_at(labels_of(pod), REVISION_LABEL)


def wanted_ordinals(owner: JsonObject) -> range:
    """Return the ordinals of the desired pods."""
    start = integer_at(owner, "spec", "ordinals", "start")
    return range(start, start + wanted_replicas(owner))


def plan(owner: JsonObject, pods: Sequence[JsonObject], versions: Versions, *, now: float) -> Plan:
    """Decide which pods to create and delete, given the pods that the StatefulSet owns."""
    by_ordinal = {number: pod for pod in pods if (number := ordinal_of(owner, pod)) is not None}
    result = Plan()
    is_held = _replace(owner, by_ordinal, versions, result, now=now)
    if is_held:
        return result
    is_held = _shrink(owner, by_ordinal, result, now=now)
    if is_held or result.create or result.delete:
        return result
    _update(owner, by_ordinal, versions, result, now=now)
    return result


def _replace(
    owner: JsonObject,
    by_ordinal: Mapping[int, JsonObject],
    versions: Versions,
    result: Plan,
    *,
    now: float,
) -> bool:
    """Create missing pods and delete terminated ones. Return whether later steps must wait."""
    is_ordered = string_at(owner, "spec", "podManagementPolicy") != "Parallel"
    for number in wanted_ordinals(owner):
        pod = by_ordinal.get(number)
        if pod is None:
            result.create.append(NewPod(number, _version(owner, number, versions)))
        elif is_finished(pod) and not is_deleting(pod):
            result.delete.append(pod)
        elif not is_ordered or _is_available(owner, pod, now=now):
            continue
        if is_ordered:
            return True
    return False


def _version(owner: JsonObject, number: int, versions: Versions) -> str:
    """Return the revision for an ordinal: the current one below the partition, else the update."""
    start = integer_at(owner, "spec", "ordinals", "start")
    partition = integer_at(owner, "spec", "updateStrategy", "rollingUpdate", "partition")
    return versions.current if number < start + partition else versions.update


def _shrink(
    owner: JsonObject, by_ordinal: Mapping[int, JsonObject], result: Plan, *, now: float
) -> bool:
    """Delete excess pods, highest ordinal first. Return whether later steps must wait.

    Under OrderedReady, an unavailable pod stays until the other excess pods are available.
    """
    wanted = wanted_ordinals(owner)
    surplus = sorted((number for number in by_ordinal if number not in wanted), reverse=True)
    if string_at(owner, "spec", "podManagementPolicy") == "Parallel":
        result.delete += [
            by_ordinal[ordinal] for ordinal in surplus if not is_deleting(by_ordinal[ordinal])
        ]
        return False
    if not surplus:
        return False
    highest, *rest = (by_ordinal[number] for number in surplus)

    def is_settled(pod: JsonObject) -> bool:
        """Whether a pod is available or terminated, and so does not block the scale-down."""
        return is_finished(pod) or _is_available(owner, pod, now=now)

    is_free = is_settled(highest) or all(map(is_settled, rest))
    if is_free and not is_deleting(highest):
        result.delete.append(highest)
    return True


def _update(
    owner: JsonObject,
    by_ordinal: Mapping[int, JsonObject],
    versions: Versions,
    result: Plan,
    *,
    now: float,
) -> None:
    """Delete the outdated pod with the highest ordinal, once all pods above it are available.

    Pods below it may be unhealthy: the new template may be the fix.
    """
    strategy = object_at(owner, "spec", "updateStrategy")
    if string_at(strategy, "type") == "OnDelete":
        return
    wanted = wanted_ordinals(owner)
    lowest = wanted.start + integer_at(strategy, "rollingUpdate", "partition")
    for number in sorted(wanted, reverse=True):
        pod = by_ordinal[number]
        if number >= lowest and revision_of(pod) != versions.update and not is_deleting(pod):
            result.delete.append(pod)
            return
        if not _is_available(owner, pod, now=now):
            return


def _is_available(owner: JsonObject, pod: JsonObject, *, now: float) -> bool:
    ready_for_s = integer_at(owner, "spec", "minReadySeconds")
    is_settled = not is_deleting(pod) and not is_finished(pod)
    return is_settled and is_available(pod, ready_for_s=ready_for_s, now=now)


def next_available_at(owner: JsonObject, pods: Sequence[JsonObject], *, now: float) -> float | None:
    """Return when the next ready pod becomes available, if any is within `minReadySeconds`."""
    ready_for_s = integer_at(owner, "spec", "minReadySeconds")
    waiting = [pod for pod in pods if is_ready(pod) and not _is_available(owner, pod, now=now)]
    dues = [ready_since(pod) + ready_for_s for pod in waiting if not is_deleting(pod)]
    return min((due for due in dues if due > now), default=None)


def pod_of(owner: JsonObject, template: JsonObject, new_pod: NewPod) -> JsonObject:
    """Build a pod from the template, with its stable name, DNS identity and PVCs."""
    name = f"{name_of(owner)}-{new_pod.ordinal}"
    labels = {
        **labels_of(template),
        REVISION_LABEL: new_pod.revision,
        POD_NAME: name,
        POD_INDEX: str(new_pod.ordinal),
    }
    metadata: JsonObject = {"name": name, "namespace": namespace_of(owner), "labels": labels}
    if annotations := object_at(template, "metadata", "annotations"):
        metadata["annotations"] = annotations
    spec = {**object_at(template, "spec"), "hostname": name}
    if service := string_at(owner, "spec", "serviceName"):
        spec["subdomain"] = service
    own = {name_of(claim) for claim in claim_templates(owner)}
    if own:
        volumes = list_at(spec, "volumes")
        others = [volume for volume in volumes if string_at(volume, "name") not in own]
        spec["volumes"] = others + [
            {
                "name": claim,
                "persistentVolumeClaim": {"claimName": claim_name(owner, claim, new_pod.ordinal)},
            }
            for claim in sorted(own)
        ]
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


def claim_templates(owner: JsonObject) -> list[JsonObject]:
    """Return `spec.volumeClaimTemplates`."""
    return list_at(owner, "spec", "volumeClaimTemplates")


def claim_name(owner: JsonObject, claim: str, ordinal: int) -> str:
    """Return the name of the PVC for a claim template and an ordinal."""
    return f"{claim}-{name_of(owner)}-{ordinal}"


def claims_of(owner: JsonObject, ordinal: int) -> list[JsonObject]:
    """Build the PVCs of the pod with this ordinal."""
    labels = object_at(owner, "spec", "selector", "matchLabels")
    return [
        {
            "apiVersion": "v1",
            "kind": "PersistentVolumeClaim",
            "metadata": {
                **object_at(template, "metadata"),
                "name": claim_name(owner, name_of(template), ordinal),
                "namespace": namespace_of(owner),
                "labels": {**labels_of(template), **labels},
            },
            "spec": object_at(template, "spec"),
        }
        for template in claim_templates(owner)
    ]


def claim_owners(owner: JsonObject, pod: JsonObject, claim: JsonObject) -> list[JsonObject] | None:
    """Return a PVC's ownerReferences under the retention policy; None if no update is needed.

    A PVC without owners is retained. With `whenDeleted: Delete` the StatefulSet owns it, so it is
    deleted with the StatefulSet. With `whenScaled: Delete` its pod owns it once the pod is scaled
    down, so it is deleted with the pod.
    """
    controller = controller_of(claim)
    ours = (uid_of(owner), uid_of(pod))
    if controller is not None and string_at(controller, "uid") not in ours:
        return None  # another controller owns it
    policy = object_at(owner, "spec", "persistentVolumeClaimRetentionPolicy")
    is_wanted = ordinal_of(owner, pod) in wanted_ordinals(owner)
    new: JsonObject | None = None
    if string_at(policy, "whenScaled") == "Delete" and not is_wanted:
        new = pod
    elif string_at(policy, "whenDeleted") == "Delete":
        new = owner
    present = owners_of(claim)
    wanted = [reference for reference in present if string_at(reference, "uid") not in ours]
    if new is not None:
        wanted.append(controller_ref(new))
    return None if wanted == present else wanted


def is_stale_claim(claim: JsonObject, pod: str) -> bool:
    """Whether a PVC is being deleted, or will be because an earlier pod of this name owns it."""
    owners = owners_of(claim)
    is_owned = any(
        (reference.get("kind"), reference.get("name")) == ("Pod", pod) for reference in owners
    )
    return is_owned or is_deleting(claim)


def status(
    owner: JsonObject, pods: Sequence[JsonObject], versions: Versions, *, now: float
) -> JsonObject:
    """Compute the StatefulSet's new status."""
    ready_for_s = integer_at(owner, "spec", "minReadySeconds")
    present = [pod for pod in pods if not is_finished(pod)]
    settled = [pod for pod in present if not is_deleting(pod)]
    updated = sum(revision_of(pod) == versions.update for pod in settled)
    ready = sum(map(is_ready, settled))
    wanted = wanted_replicas(owner)
    is_rolling = string_at(owner, "spec", "updateStrategy", "type") != "OnDelete"
    is_out = is_rolling and updated == ready == len(present) == wanted
    current = versions.update if is_out else versions.current
    collisions = integer_at(owner, "status", "collisionCount")
    return {
        "observedGeneration": integer_at(owner, "metadata", "generation"),
        "replicas": len(present),
        "readyReplicas": ready,
        "availableReplicas": sum(
            is_available(pod, ready_for_s=ready_for_s, now=now) for pod in settled
        ),
        "currentReplicas": sum(revision_of(pod) == current for pod in settled),
        "updatedReplicas": updated,
        "currentRevision": current,
        "updateRevision": versions.update,
        "collisionCount": collisions,
    }
