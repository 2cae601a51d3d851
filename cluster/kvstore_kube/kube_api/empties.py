"""Empty lists and maps in a request, which Go tells from absent ones until it stores the object.

Decoding drops the optional ones and notes the places of all. These functions put them back for the
few steps of a write that depend on them. Each returns its argument if it has nothing to change.
"""

import re
from collections.abc import Callable, Iterable

from kvstore_kube.kube_api.objects import JsonObject, JsonValue, list_at, without_member

Place = tuple[str | int, ...]
Empties = dict[Place, JsonValue]
"""The empty value that was sent for each place."""

_VALIDATED = re.compile(
    r"(spec\.resources\.claims|ephemeralContainers\.resources\.(claims|limits|requests)"
    r"|ephemeralContainers\.(ports|resizePolicy|restartPolicyRules)"
    r"|behavior\.scale(Up|Down)\.policies"
    r"|openAPIV3Schema\.(.*\.)?(definitions|dependencies|patternProperties|properties|required))$"
)
"""The fields for which kube-apiserver's validation or defaulting tells empty from absent."""
_ALLOCATABLE = ("status", "allocatable")


def forget_shared(definition: JsonObject, empties: Empties) -> None:
    """Forget the empty values in what all versions of a CRD share: only the first's are kept."""
    versions = list_at(definition, "spec", "versions")
    for part in ("schema", "subresources", "additionalPrinterColumns", "selectableFields"):
        if all(version.get(part) == versions[0].get(part) for version in versions[1:]):
            for place in [at for at in empties if at[1:2] + at[3:4] == ("versions", part)]:
                if place[2] != 0:
                    del empties[place]


def without_late_defaults(obj: JsonObject, empties: Empties) -> JsonObject:
    """Remove a Node's `allocatable` if it was sent empty: Go sets it only on the next read."""
    return without_member(obj, _ALLOCATABLE) if _ALLOCATABLE in empties else obj


def for_validation(obj: JsonObject, empties: Empties) -> JsonObject:
    """Return the object with the empty values that validation may refuse."""
    places = [
        place
        for place in empties
        if _VALIDATED.search(".".join(step for step in place if isinstance(step, str)))
    ]
    # An autoscaler's empty policies get no default. Others were absent unless admission set them.
    return _changed(
        obj, places, lambda place, now: now if now and place[-1] != "policies" else empties[place]
    )


def restored(obj: JsonObject, empties: Empties) -> JsonObject:
    """Return the object with those of the empty values that no default has replaced."""
    return _changed(obj, empties, lambda place, now: empties[place] if now is None else now)


def nulled(obj: JsonObject, empties: Empties) -> JsonObject:
    """Return the object with null for its empty required lists, as protobuf storage leaves them."""
    return _changed(obj, empties, lambda _, now: None if now == [] else now)


def relisted(obj: JsonObject, empties: Empties) -> JsonObject:
    """Undo `nulled`."""
    places = [place for place in empties if place[-1] in (_found(obj, place[:-1]) or ())]
    return restored(obj, {place: empties[place] for place in places})


def _changed(
    obj: JsonObject, places: Iterable[Place], change: Callable[[Place, JsonValue], JsonValue]
) -> JsonObject:
    """Change the fields whose structs still exist, copying each enclosing value at most once."""
    top, own = [obj], set[int]()
    for place in places:
        struct = _found(top[0], place[:-1])
        if not isinstance(struct, dict):
            continue
        now = struct.get(place[-1])
        if (new := change(place, now)) is now:
            continue
        owner: JsonValue = top
        for step in (0, *place[:-1]):
            if id(owner[step]) not in own:
                owner[step] = owner[step].copy()
                own.add(id(owner[step]))
            owner = owner[step]
        owner[place[-1]] = new
    return top[0]


def _found(value: JsonValue, place: Place) -> JsonValue:
    for step in place:
        if isinstance(step, int):
            value = value[step] if isinstance(value, list) and step < len(value) else None
        else:
            value = value.get(step) if isinstance(value, dict) else None
    return value
