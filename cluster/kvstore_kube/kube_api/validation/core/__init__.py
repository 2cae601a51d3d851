"""Validates the kinds of the core group; the rules of pods are in `validation.pods`.

services, endpoints   Services, with their addresses and ports; Endpoints
nodes, volumes        Nodes; PersistentVolumes and their claims
configuration         ConfigMaps, Secrets and Namespaces
limits                LimitRanges and ResourceQuotas
templates, events     PodTemplates and ReplicationControllers; Events of both groups
warnings              what is valid but deprecated or doubtful
"""

from collections.abc import Callable, Iterable

from kvstore_kube.kube_api.field_errors import FieldError
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kube_api.validation.core import (
    configuration,
    endpoints,
    events,
    limits,
    nodes,
    services,
    templates,
    volumes,
)
from kvstore_kube.kube_api.validation.fields import checker
from kvstore_kube.kube_api.validation.pods import resizing, status, updates
from kvstore_kube.kube_api.validation.rules import added


def _ratcheted(
    check: Callable[[JsonObject, JsonObject], Iterable[FieldError]],
) -> Callable[[JsonObject, JsonObject], list[FieldError]]:
    """Leave out the errors of the stored status, which may predate its validation."""

    def known(old: JsonObject) -> Iterable[FieldError]:
        yield from check(old, old)

    return lambda new, old: added(check(new, old), known(old))


WRITE_CHECKS = {
    ("", "ConfigMap"): checker(configuration.config_map),
    ("", "Endpoints"): checker(endpoints.endpoints),
    ("", "Event"): checker(events.core_event),
    ("", "LimitRange"): checker(limits.limit_range),
    ("", "Namespace"): checker(configuration.namespace),
    ("", "Node"): checker(nodes.node),
    ("", "PersistentVolume"): checker(volumes.volume),
    ("", "PersistentVolumeClaim"): checker(volumes.claim),
    ("", "Pod"): updates.write_errors,
    ("", "PodTemplate"): checker(templates.pod_template),
    ("", "ReplicationController"): checker(templates.replication_controller),
    ("", "ResourceQuota"): checker(limits.quota),
    ("", "Secret"): checker(configuration.secret),
    ("", "Service"): checker(services.service),
    ("events.k8s.io", "Event"): checker(events.event),
}
STATUS_CHECKS = {
    ("", "Namespace"): checker(configuration.namespace_status),
    ("", "Node"): _ratcheted(checker(nodes.node_update)),
    ("", "PersistentVolume"): checker(lambda new, old: None),
    ("", "PersistentVolumeClaim"): _ratcheted(checker(volumes.claim_status)),
    ("", "Pod"): _ratcheted(status.status_errors),
    ("", "ReplicationController"): _ratcheted(checker(templates.controller_status)),
    ("", "ResourceQuota"): _ratcheted(checker(limits.quota_status)),
    ("", "Service"): _ratcheted(checker(services.service_status)),
}
PART_CHECKS = {
    "ephemeralcontainers": updates.ephemeral_errors,
    "finalize": _ratcheted(checker(configuration.namespace_finalizers)),
    "resize": resizing.resize_errors,
}
"""The checks of subresources that change fields which the main resource cannot."""
