"""Validates objects of built-in kinds, on create and on update.

Objects have already been decoded and defaulted. Metadata is validated in `metadata`. Checks that
depend on cluster state, such as whether a port is free, belong to the API server.

    pods, pod_updates, placement, volumes   pods and pod templates
    workloads                               Deployments, Jobs and the other workload kinds
    network, ingresses, addresses           Services, Ingresses, IPAddresses and related kinds
    storage, configuration, policy          PVs and PVCs; Secrets, Nodes; RBAC, quotas
    admission, api_server                   webhooks, policies; APIServices, flow control
    checks                                  shared helpers
"""

from collections.abc import Callable, Mapping

from kvstore_kube.kube_api.crd import definition_errors, definition_update_errors
from kvstore_kube.kube_api.field_errors import FieldError
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kube_api.resource import Kind
from kvstore_kube.kube_api.validation import (
    addresses,
    admission,
    api_server,
    configuration,
    network,
    pod_updates,
    pods,
    policy,
    storage,
    workloads,
)

Check = Callable[[JsonObject], list[FieldError]]
UpdateCheck = Callable[[JsonObject, JsonObject], list[FieldError]]

_CHECKS: Mapping[tuple[str, str], Check] = {
    ("", "Pod"): pods.pod_errors,
    ("", "PodTemplate"): pods.pod_template_errors,
    ("apiextensions.k8s.io", "CustomResourceDefinition"): definition_errors,
    **workloads.CHECKS,
    **network.CHECKS,
    **addresses.CHECKS,
    **storage.CHECKS,
    **policy.CHECKS,
    **admission.CHECKS,
    **configuration.CHECKS,
    **api_server.CHECKS,
}
_UPDATE_CHECKS: Mapping[tuple[str, str], UpdateCheck] = {
    ("", "Pod"): pod_updates.pod_update_errors,
    ("apiextensions.k8s.io", "CustomResourceDefinition"): definition_update_errors,
    **workloads.UPDATE_CHECKS,
    **network.UPDATE_CHECKS,
    **addresses.UPDATE_CHECKS,
    **storage.UPDATE_CHECKS,
    **policy.UPDATE_CHECKS,
    **configuration.UPDATE_CHECKS,
}
_PART_CHECKS: Mapping[str, UpdateCheck] = {
    "ephemeralcontainers": pod_updates.ephemeral_errors,
    "resize": pod_updates.resize_errors,
}
"""The update checks of subresources that change fields which the main resource cannot."""


def create_errors(kind: Kind, obj: JsonObject) -> list[FieldError]:
    """Validate a new object, except for its metadata."""
    check = _CHECKS.get((kind.group, kind.kind))
    return check(obj) if check is not None else []


def update_errors(
    kind: Kind, new: JsonObject, old: JsonObject, *, subresource: str = ""
) -> list[FieldError]:
    """Validate an update of an object or a subresource, except for its metadata.

    A stored object may predate today's rules. An update that changes only metadata and status is
    therefore not validated against them.
    """
    if subresource in _PART_CHECKS:
        return _PART_CHECKS[subresource](new, old)
    errors = []
    check = _UPDATE_CHECKS.get((kind.group, kind.kind))
    if check is not None:
        errors += check(new, old)
    if not errors and _body(new) != _body(old):
        errors += create_errors(kind, new)
    return errors


def _body(obj: JsonObject) -> JsonObject:
    return {name: value for name, value in obj.items() if name not in ("metadata", "status")}


__all__ = ["create_errors", "update_errors"]
