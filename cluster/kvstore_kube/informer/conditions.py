"""Updates status conditions and their transition times. Pure."""

from collections.abc import Iterable

from kvstore_kube.kube_api.objects import JsonObject, integer_at, string_at
from kvstore_kube.kube_api.times import timestamp


def observed_generation(value: JsonObject) -> JsonObject:
    """Return the field that ties a status or a condition to the object's generation, if any."""
    generation = integer_at(value, "metadata", "generation")
    return {"observedGeneration": generation} if generation else {}


def with_transition_time(new: JsonObject, old: JsonObject | None, now: float) -> JsonObject:
    """Return `new` with a `lastTransitionTime`, which is kept from `old` if the status is equal."""
    is_same = old is not None and string_at(old, "status") == string_at(new, "status")
    since = string_at(old or {}, "lastTransitionTime") if is_same else ""
    return {**new, "lastTransitionTime": since or timestamp(now)}


def with_conditions(
    before: Iterable[JsonObject], updates: Iterable[JsonObject], now: float
) -> list[JsonObject]:
    """Return the conditions in `before` with the given ones updated or appended."""
    by_type = {string_at(old, "type"): old for old in before}
    for new in updates:
        kind = string_at(new, "type")
        by_type[kind] = with_transition_time(new, by_type.get(kind), now)
    return list(by_type.values())
