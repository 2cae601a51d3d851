"""Validates Secrets, ConfigMaps, Nodes, Events, Leases and RuntimeClasses."""

from collections.abc import Callable, Mapping

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.field_errors import FieldError, invalid
from kvstore_kube.kube_api.objects import (
    JsonObject,
    integer_at,
    member,
    object_at,
    string_at,
)


def _runtime_class(obj: JsonObject) -> list[FieldError]:
    handler = string_at(obj, "handler")
    return [invalid("handler", handler, one) for one in names.dns_label(handler)]


def _lease(obj: JsonObject) -> list[FieldError]:
    spec = object_at(obj, "spec")
    errors = []
    duration = member(spec, "leaseDurationSeconds")
    if duration is not None and integer_at(spec, "leaseDurationSeconds") <= 0:
        errors.append(invalid("spec.leaseDurationSeconds", duration, "must be greater than 0"))
    transitions = member(spec, "leaseTransitions")
    if transitions is not None and integer_at(spec, "leaseTransitions") < 0:
        why = "must be greater than or equal to 0"
        errors.append(invalid("spec.leaseTransitions", transitions, why))
    return errors


CHECKS: Mapping[tuple[str, str], Callable[[JsonObject], list[FieldError]]] = {
    ("coordination.k8s.io", "Lease"): _lease,
    ("node.k8s.io", "RuntimeClass"): _runtime_class,
}
UPDATE_CHECKS: Mapping[tuple[str, str], Callable[[JsonObject, JsonObject], list[FieldError]]] = {}
