"""Computes a Deployment's status. Pure."""

from collections.abc import Sequence
from dataclasses import dataclass

from kvstore_kube.controllers.workloads.replica_plan import wanted_replicas
from kvstore_kube.controllers.workloads.rollout import available, bounds, total
from kvstore_kube.kube_api.accessors import condition, conditions_of, name_of
from kvstore_kube.kube_api.objects import JsonObject, integer_at, object_at, string_at
from kvstore_kube.kube_api.times import timestamp, unix_of


@dataclass(frozen=True, slots=True)
class Progress:
    """A rollout step, as the Progressing condition reports it."""

    reason: str
    message: str
    status: str = "True"


def counts(new: JsonObject | None, olds: Sequence[JsonObject]) -> JsonObject:
    """Return the replica counts of the status."""
    everything = [*([new] if new else []), *olds]
    statuses = [object_at(replica_set, "status") for replica_set in everything]
    numbers = {
        "replicas": sum(integer_at(status, "replicas") for status in statuses),
        "updatedReplicas": integer_at(new, "status", "replicas"),
        "readyReplicas": sum(integer_at(status, "readyReplicas") for status in statuses),
        "availableReplicas": available(everything),
        "unavailableReplicas": max(total(everything) - available(everything), 0),
    }
    return {name: number for name, number in numbers.items() if number}


def is_complete(deployment: JsonObject, numbers: JsonObject) -> bool:
    """Whether all replicas are updated and available."""
    wanted = wanted_replicas(deployment)
    return all(
        integer_at(numbers, name) == wanted
        for name in ("updatedReplicas", "replicas", "availableReplicas")
    )


def status(
    deployment: JsonObject,
    new: JsonObject | None,
    olds: Sequence[JsonObject],
    progress: Progress | None,
    *,
    now: float,
) -> JsonObject:
    """Compute the new status. `progress` is the rollout step just performed, if any."""
    numbers = counts(new, olds)
    conditions = {string_at(present, "type"): present for present in conditions_of(deployment)}
    _set(conditions, _available(deployment, numbers), now)
    reported = progress or _progress(deployment, new, numbers, now=now)
    if reported is not None:
        moved = progress is not None or reported.reason == "ReplicaSetUpdated"
        _set(conditions, _progressing(reported), now, has_progressed=moved)
    failure = condition(new or {}, "ReplicaFailure")
    if failure:
        _set(conditions, failure, now)
    else:
        conditions.pop("ReplicaFailure", None)
    collisions = integer_at(deployment, "status", "collisionCount")
    return {
        "observedGeneration": integer_at(deployment, "metadata", "generation"),
        **numbers,
        **({"collisionCount": collisions} if collisions else {}),
        "conditions": list(conditions.values()),
    }


def deadline(deployment: JsonObject) -> float | None:
    """Return the Unix time at which the progress deadline expires; None if none applies."""
    seconds = integer_at(deployment, "spec", "progressDeadlineSeconds", default=600)
    progressing = condition(deployment, "Progressing")
    if seconds >= (1 << 31) - 1 or string_at(progressing, "status") != "True":
        return None
    if string_at(progressing, "reason") == "NewReplicaSetAvailable":
        return None
    return unix_of(string_at(progressing, "lastUpdateTime")) + seconds


def _progress(
    deployment: JsonObject, new: JsonObject | None, numbers: JsonObject, *, now: float
) -> Progress | None:
    """Derive the Progressing condition from the replica counts; None if it is unchanged."""
    before = object_at(deployment, "status")
    name = name_of(new or {})
    what = f'ReplicaSet "{name}"' if name else f'Deployment "{name_of(deployment)}"'
    if is_complete(deployment, numbers):
        return Progress("NewReplicaSetAvailable", f"{what} has successfully progressed.")
    if _has_moved(before, numbers):
        return Progress("ReplicaSetUpdated", f"{what} is progressing.")
    due = deadline(deployment)
    if due is not None and due <= now:
        return Progress("ProgressDeadlineExceeded", f"{what} has timed out progressing.", "False")
    return None


def _has_moved(before: JsonObject, numbers: JsonObject) -> bool:
    def old_replicas(counts: JsonObject) -> int:
        return integer_at(counts, "replicas") - integer_at(counts, "updatedReplicas")

    return (
        integer_at(numbers, "updatedReplicas") > integer_at(before, "updatedReplicas")
        or old_replicas(numbers) < old_replicas(before)
        or integer_at(numbers, "readyReplicas") > integer_at(before, "readyReplicas")
        or integer_at(numbers, "availableReplicas") > integer_at(before, "availableReplicas")
    )


def _available(deployment: JsonObject, numbers: JsonObject) -> JsonObject:
    least = wanted_replicas(deployment) - bounds(deployment).unavailable
    if integer_at(numbers, "availableReplicas") >= least:
        return {
            "type": "Available",
            "status": "True",
            "reason": "MinimumReplicasAvailable",
            "message": "Deployment has minimum availability.",
        }
    return {
        "type": "Available",
        "status": "False",
        "reason": "MinimumReplicasUnavailable",
        "message": "Deployment does not have minimum availability.",
    }


def _progressing(progress: Progress) -> JsonObject:
    return {
        "type": "Progressing",
        "status": progress.status,
        "reason": progress.reason,
        "message": progress.message,
    }


def _set(
    conditions: dict[str, JsonObject], new: JsonObject, now: float, *, has_progressed: bool = False
) -> None:
    """Set a condition, unless its status and reason are unchanged.

    `has_progressed` refreshes `lastUpdateTime` regardless, which restarts the progress deadline.
    """
    kind = string_at(new, "type")
    old = conditions.get(kind, {})
    stamp = timestamp(now)
    is_same = all(old.get(name) == new.get(name) for name in ("status", "reason"))
    if is_same and not has_progressed:
        return
    with_transition_time = old.get("status") != new["status"]
    conditions[kind] = {
        **new,
        "lastUpdateTime": stamp,
        "lastTransitionTime": stamp if with_transition_time else old["lastTransitionTime"],
    }
