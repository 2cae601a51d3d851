"""Computes how to scale a Deployment's ReplicaSets during a rollout. Pure.

`new` is the ReplicaSet of the Deployment's current template, and `olds` are all the others. During
a rollout, pods exceed the desired count by at most `surge`, and available pods fall short of it by
at most `unavailable`.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from kvstore_kube.controllers.workloads.replica_plan import wanted_replicas
from kvstore_kube.kube_api.accessors import (
    is_deleting,
    labels_of,
    name_of,
    namespace_of,
    oldest_first,
    uid_of,
)
from kvstore_kube.kube_api.names import GENERATED_ALPHABET
from kvstore_kube.kube_api.objects import (
    JsonObject,
    JsonValue,
    compact,
    integer_at,
    member,
    object_at,
    same,
    string_at,
)

HASH_LABEL = "pod-template-hash"
REVISION = "deployment.kubernetes.io/revision"
REVISION_HISTORY = "deployment.kubernetes.io/revision-history"
DESIRED = "deployment.kubernetes.io/desired-replicas"
MAXIMUM = "deployment.kubernetes.io/max-replicas"
_NOT_COPIED = (
    "kubectl.kubernetes.io/last-applied-configuration",
    "deprecated.deployment.rollback.to",
    REVISION,
    REVISION_HISTORY,
    DESIRED,
    MAXIMUM,
)


@dataclass(frozen=True, slots=True)
class Scale:
    """A new number of replicas for a ReplicaSet."""

    replica_set: JsonObject
    replicas: int


@dataclass(frozen=True, slots=True)
class Bounds:
    """A rollout's `maxSurge` and `maxUnavailable`, as numbers of pods."""

    surge: int
    unavailable: int


def bounds(deployment: JsonObject) -> Bounds:
    """Resolve `rollingUpdate`. Percentages round up for surge, and down for unavailability."""
    wanted = wanted_replicas(deployment)
    strategy = object_at(deployment, "spec", "strategy")
    if string_at(strategy, "type") == "Recreate":
        return Bounds(0, wanted)
    rolling = object_at(strategy, "rollingUpdate")
    surge = share(rolling.get("maxSurge", "25%"), wanted, rounds_up=True)
    unavailable = share(rolling.get("maxUnavailable", "25%"), wanted, rounds_up=False)
    if surge == unavailable == 0:
        unavailable = 1  # otherwise the rollout could not start
    return Bounds(surge, min(unavailable, wanted))


def share(value: object, whole: int, *, rounds_up: bool) -> int:
    """Resolve an IntOrString: an integer, or a percentage of `whole`."""
    if isinstance(value, str) and value.endswith("%"):
        part = int(value[:-1]) * whole
        return -(-part // 100) if rounds_up else part // 100
    return value if isinstance(value, int) else 0


def template_hash(template: JsonObject, collisions: int) -> str:
    """Hash a pod template: 32-bit FNV-1a of its JSON, encoded without vowels.

    It need not equal Kubernetes' own hash, because ReplicaSets are matched by comparing templates.
    """
    number = 0x811C9DC5
    for byte in (compact(template) + (str(collisions) if collisions else "")).encode():
        number = ((number ^ byte) * 0x01000193) & 0xFFFFFFFF
    return "".join(
        GENERATED_ALPHABET[ord(digit) % len(GENERATED_ALPHABET)] for digit in str(number)
    )


def same_template(deployment: JsonObject, replica_set: JsonObject) -> bool:
    """Whether a ReplicaSet has the Deployment's pod template, ignoring the hash label."""
    return same(
        without_nulls(_without_hash(object_at(deployment, "spec", "template"))),
        without_nulls(_without_hash(object_at(replica_set, "spec", "template"))),
    )


def without_nulls(value: JsonValue) -> JsonValue:
    """Drop null fields, so that a template equals itself as 1.33 prints it, with a null time."""
    if isinstance(value, dict):
        return {name: without_nulls(child) for name, child in value.items() if child is not None}
    return [without_nulls(element) for element in value] if isinstance(value, list) else value


def _without_hash(template: JsonObject) -> JsonObject:
    metadata = object_at(template, "metadata")
    labels = {
        name: value for name, value in object_at(metadata, "labels").items() if name != HASH_LABEL
    }
    kept = {name: value for name, value in metadata.items() if value is not None}
    return {**template, "metadata": {**kept, "labels": labels}}


def by_age(replica_sets: Sequence[JsonObject]) -> list[JsonObject]:
    """Sort ReplicaSets, oldest first."""
    return sorted(replica_sets, key=oldest_first)


def find_new(deployment: JsonObject, replica_sets: Sequence[JsonObject]) -> JsonObject | None:
    """Return the ReplicaSet of the current template; the oldest if there are several."""
    for replica_set in by_age(replica_sets):
        if same_template(deployment, replica_set):
            return replica_set
    return None


def revision_of(value: JsonObject) -> int:
    """Return the number in the revision annotation, or 0 if there is none."""
    text = string_at(object_at(value, "metadata", "annotations"), REVISION)
    return int(text) if text.isdecimal() else 0


def new_replica_set(
    deployment: JsonObject, *, revision: int, collisions: int, replicas: int
) -> JsonObject:
    """Build the ReplicaSet for the current template."""
    template = object_at(deployment, "spec", "template")
    digest = template_hash(template, collisions)
    labels = {**labels_of(template), HASH_LABEL: digest}
    selector = object_at(deployment, "spec", "selector")
    spec: JsonObject = {
        "replicas": replicas,
        "selector": {
            **selector,
            "matchLabels": {**object_at(selector, "matchLabels"), HASH_LABEL: digest},
        },
        "template": {
            **template,
            "metadata": {**object_at(template, "metadata"), "labels": labels},
        },
    }
    if ready_for_s := integer_at(deployment, "spec", "minReadySeconds"):
        spec["minReadySeconds"] = ready_for_s
    return {
        "apiVersion": "apps/v1",
        "kind": "ReplicaSet",
        "metadata": {
            "name": f"{name_of(deployment)}-{digest}",
            "namespace": namespace_of(deployment),
            "labels": labels,
            "annotations": annotations(deployment, {}, revision=revision),
        },
        "spec": spec,
    }


def annotations(
    deployment: JsonObject, present: JsonObject, *, revision: int | None
) -> dict[str, str]:
    """Return the new ReplicaSet's annotations. A `revision` of None keeps the current one."""
    wanted = wanted_replicas(deployment)
    own = object_at(deployment, "metadata", "annotations")
    result = {**present, **{name: text for name, text in own.items() if name not in _NOT_COPIED}}
    if revision is not None:
        former = present.get(REVISION, "")
        if former and former != str(revision):
            history = [text for text in present.get(REVISION_HISTORY, "").split(",") if text]
            result[REVISION_HISTORY] = ",".join([*history, former])
        result[REVISION] = str(revision)
    return {**result, **size_annotations(deployment, wanted)}


def size_annotations(deployment: JsonObject, wanted: int) -> dict[str, str]:
    """Return the annotations that record the Deployment's size when a ReplicaSet is scaled."""
    return {DESIRED: str(wanted), MAXIMUM: str(wanted + bounds(deployment).surge)}


def total(replica_sets: Sequence[JsonObject]) -> int:
    """Return the sum of the ReplicaSets' desired replicas."""
    return sum(map(wanted_replicas, replica_sets))


def _ceiling(replica_sets: Sequence[JsonObject]) -> int | None:
    """Return an upper bound on the ReplicaSets' active pods; None if it is unknown.

    A scaled-down ReplicaSet keeps its pods until its controller acts, as `observedGeneration`
    shows.
    """
    if any(
        integer_at(replica_set, "status", "observedGeneration")
        < integer_at(replica_set, "metadata", "generation")
        for replica_set in replica_sets
    ):
        return None
    return sum(
        max(wanted_replicas(replica_set), integer_at(replica_set, "status", "replicas"))
        for replica_set in replica_sets
    )


def available(replica_sets: Sequence[JsonObject]) -> int:
    """Return the number of available pods that are not about to be scaled down.

    A status may predate the last scaling, so each ReplicaSet counts for at most its
    `spec.replicas`.
    """
    return sum(
        min(integer_at(replica_set, "status", "availableReplicas"), wanted_replicas(replica_set))
        for replica_set in replica_sets
    )


def was_resized(deployment: JsonObject, replica_sets: Sequence[JsonObject]) -> bool:
    """Whether the Deployment's `spec.replicas` changed since its ReplicaSets were last scaled."""
    active = filter(wanted_replicas, replica_sets)
    return any(_is_of_other_size(deployment, replica_set) for replica_set in active)


def _is_of_other_size(deployment: JsonObject, replica_set: JsonObject) -> bool:
    """Whether a ReplicaSet was last scaled for a different `spec.replicas` of the Deployment."""
    desired = member(replica_set, "metadata", "annotations", DESIRED)
    return desired is not None and desired != str(wanted_replicas(deployment))


def initial_replicas(deployment: JsonObject, olds: Sequence[JsonObject]) -> int:
    """Return the initial replica count of the new ReplicaSet."""
    wanted = wanted_replicas(deployment)
    if string_at(deployment, "spec", "strategy", "type") == "Recreate":
        return wanted
    present = _ceiling(olds)
    if present is None:
        return 0
    return max(min(wanted + bounds(deployment).surge - present, wanted), 0)


def grown(deployment: JsonObject, new: JsonObject, olds: Sequence[JsonObject]) -> Scale | None:
    """Return the step that scales the new ReplicaSet toward its target, within `maxSurge`."""
    wanted, present = wanted_replicas(deployment), wanted_replicas(new)
    if present > wanted:
        return Scale(new, wanted)
    others = _ceiling(olds)
    if others is None:
        return None
    allowance = wanted + bounds(deployment).surge - present - others
    step = min(allowance, wanted - present)
    return Scale(new, present + step) if step > 0 else None


def shrunk(deployment: JsonObject, new: JsonObject, olds: Sequence[JsonObject]) -> list[Scale]:
    """Return the steps that scale down old ReplicaSets: unready replicas first, then the oldest.

    Unavailable new replicas reduce the allowance, so a failing rollout stalls here.
    """
    least = wanted_replicas(deployment) - bounds(deployment).unavailable
    missing = wanted_replicas(new) - integer_at(new, "status", "availableReplicas")
    allowance = total([new, *olds]) - least - missing
    spare = available([new, *olds]) - least
    sizes = {uid_of(old): wanted_replicas(old) for old in olds}
    for old in by_age(olds):
        unready = sizes[uid_of(old)] - integer_at(old, "status", "availableReplicas")
        step = max(min(unready, allowance), 0)
        sizes[uid_of(old)] -= step
        allowance -= step
    allowance = min(allowance, spare)
    for old in by_age(olds):
        step = max(min(sizes[uid_of(old)], allowance), 0)
        sizes[uid_of(old)] -= step
        allowance -= step
    return [
        Scale(old, sizes[uid_of(old)])
        for old in by_age(olds)
        if sizes[uid_of(old)] != wanted_replicas(old)
    ]


def proportional(
    deployment: JsonObject, new: JsonObject | None, olds: Sequence[JsonObject]
) -> list[Scale]:
    """Return the steps that scale all ReplicaSets proportionally after `spec.replicas` changed.

    A ReplicaSet that keeps its size also gets a step, because its annotations must be updated.
    """

    def is_due(replica_set: JsonObject, size: int) -> bool:
        return size != wanted_replicas(replica_set) or _is_of_other_size(deployment, replica_set)

    everything = [*([new] if new else []), *olds]
    active = [replica_set for replica_set in everything if wanted_replicas(replica_set)]
    wanted = wanted_replicas(deployment)
    if len(active) <= 1:
        only = active[0] if active else (new or (by_age(olds)[-1] if olds else None))
        return [Scale(only, wanted)] if only is not None and is_due(only, wanted) else []
    if new is not None and _is_saturated(deployment, new):
        return [Scale(old, 0) for old in olds if wanted_replicas(old)]
    allowed = wanted + bounds(deployment).surge if wanted else 0
    left = allowed - total(active)
    ordered = sorted(by_age(active), key=wanted_replicas, reverse=True)
    sizes: list[int] = []
    for replica_set in ordered:
        size = wanted_replicas(replica_set)
        share = _proportion(replica_set, allowed, size) - size
        step = max(min(share, left), 0) if left > 0 else min(max(share, left), 0)
        sizes.append(size + step)
        left -= step
    sizes[0] = max(sizes[0] + left, 0)  # the largest takes the rounding error
    return [
        Scale(replica_set, size)
        for replica_set, size in zip(ordered, sizes, strict=True)
        if is_due(replica_set, size)
    ]


def _proportion(replica_set: JsonObject, allowed: int, size: int) -> int:
    text = string_at(object_at(replica_set, "metadata", "annotations"), MAXIMUM)
    former = int(text) if text.isdecimal() and int(text) else size
    return (2 * size * allowed + former) // (2 * former)  # rounded to the nearest


def _is_saturated(deployment: JsonObject, new: JsonObject) -> bool:
    wanted = wanted_replicas(deployment)
    return (
        wanted_replicas(new) == wanted
        and integer_at(new, "status", "availableReplicas") == wanted
        and member(new, "metadata", "annotations", DESIRED) == str(wanted)
    )


def surplus_history(deployment: JsonObject, olds: Sequence[JsonObject]) -> list[JsonObject]:
    """Return the old, empty ReplicaSets beyond `revisionHistoryLimit`."""
    limit = integer_at(deployment, "spec", "revisionHistoryLimit", default=10)
    idle = [
        old
        for old in olds
        if not wanted_replicas(old)
        and not integer_at(old, "status", "replicas")
        and integer_at(old, "metadata", "generation")
        <= integer_at(old, "status", "observedGeneration")
        and not is_deleting(old)
    ]
    idle.sort(key=lambda old: (revision_of(old), name_of(old)))
    return idle[: max(len(idle) - limit, 0)]
