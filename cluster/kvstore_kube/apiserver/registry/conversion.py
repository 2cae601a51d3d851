"""Built-in kinds that are served in two versions but stored in one: events and autoscalers.

The storage versions, core/v1 Event and autoscaling/v2 HorizontalPodAutoscaler, can represent every
field of the other version.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial

from kvstore_kube.kube_api import autoscalers
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kube_api.resource import Resource

_EVENT_FIELDS = {
    "regarding": "involvedObject",
    "note": "message",
    "deprecatedSource": "source",
    "deprecatedFirstTimestamp": "firstTimestamp",
    "deprecatedLastTimestamp": "lastTimestamp",
    "deprecatedCount": "count",
    "reportingController": "reportingComponent",
}
"""Fields of events.k8s.io/v1 that have other names in core/v1."""
_ALWAYS_IN_CORE = ("reportingComponent", "reportingInstance")
"""Fields that only core/v1 prints when they are empty."""


@dataclass(frozen=True, slots=True)
class Conversion:
    """Converts between the served and the stored version."""

    to_stored: Callable[[JsonObject], JsonObject]
    to_served: Callable[[JsonObject], JsonObject]


def conversion_of(resource: Resource) -> Conversion | None:
    """Return the conversion of a resource; None if it is stored as it is served."""
    if "beta" in resource.version and not resource.is_custom:  # served only with v1's schema
        versions = (f"{resource.group}/v1", resource.api_version)
        return Conversion(
            *(partial(_renamed, names={}, api_version=version) for version in versions)
        )
    return _CONVERSIONS.get((resource.group, resource.version, resource.plural))


def _renamed(obj: JsonObject, names: Mapping[str, str], api_version: str) -> JsonObject:
    renamed = {names.get(name, name): value for name, value in obj.items()}
    return renamed | {"apiVersion": api_version}


def _event_to_stored(event: JsonObject) -> JsonObject:
    stored = _renamed(event, _EVENT_FIELDS, "v1")
    return stored | {name: stored.get(name, "") for name in _ALWAYS_IN_CORE}


def _event_to_served(event: JsonObject) -> JsonObject:
    names = {stored: served for served, stored in _EVENT_FIELDS.items()}
    event = {name: value for name, value in event.items() if value or name not in _ALWAYS_IN_CORE}
    return _renamed(event, names, "events.k8s.io/v1")


_CONVERSIONS: Mapping[tuple[str, str, str], Conversion] = {
    ("events.k8s.io", "v1", "events"): Conversion(_event_to_stored, _event_to_served),
    ("autoscaling", "v1", "horizontalpodautoscalers"): Conversion(
        autoscalers.to_stored, autoscalers.to_served
    ),
}
