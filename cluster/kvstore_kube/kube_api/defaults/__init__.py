"""Defaulting for built-in kinds: one module per topic, one function per kind.

The topics are `pods`, `core`, `workloads`, `network`, `storage`, `policy`, `devices` and
`configuration`; `setting` has their helpers. These functions mutate an object in place; only
`defaulted` copies it first. Decoding has already added the structs that are always present, and
`tags.defaults` adds what upstream declares in tags. The API server's strategies set the values
that depend on the cluster: addresses, ports and service accounts.
"""

from collections.abc import Mapping
from typing import Any

from kvstore_kube.kube_api.defaults import (
    configuration,
    core,
    devices,
    network,
    pods,
    policy,
    storage,
    workloads,
)
from kvstore_kube.kube_api.defaults.setting import Setter
from kvstore_kube.kube_api.objects import JsonObject, copied
from kvstore_kube.kube_api.resource import Kind
from kvstore_kube.kube_api.tags.defaults import set_defaults

_SETTERS: Mapping[tuple[str, str], Setter] = {
    ("", "Pod"): pods.set_pod,
    ("", "PodTemplate"): pods.set_pod_template,
    **core.SETTERS,
    **workloads.SETTERS,
    **network.SETTERS,
    **storage.SETTERS,
    **policy.SETTERS,
    **configuration.SETTERS,
    **devices.SETTERS,
}


_STATUS: Mapping[tuple[str, str], JsonObject] = {
    ("", "ReplicationController"): {"replicas": 0},
    ("", "ResourceQuota"): {},
    ("admissionregistration.k8s.io", "ValidatingAdmissionPolicy"): {},
    ("apps", "DaemonSet"): {
        "currentNumberScheduled": 0,
        "numberMisscheduled": 0,
        "desiredNumberScheduled": 0,
        "numberReady": 0,
    },
    ("apps", "Deployment"): {},
    ("apps", "ReplicaSet"): {"replicas": 0},
    ("batch", "CronJob"): {},
    ("batch", "Job"): {},
    ("apiregistration.k8s.io", "APIService"): {},
    ("certificates.k8s.io", "CertificateSigningRequest"): {},
    ("certificates.k8s.io", "PodCertificateRequest"): {},
    ("resource.k8s.io", "DeviceTaintRule"): {},
    ("storagemigration.k8s.io", "StorageVersionMigration"): {},
    ("flowcontrol.apiserver.k8s.io", "FlowSchema"): {},
    ("flowcontrol.apiserver.k8s.io", "PriorityLevelConfiguration"): {},
    ("networking.k8s.io", "ServiceCIDR"): {},
    ("policy", "PodDisruptionBudget"): {
        "disruptionsAllowed": 0,
        "currentHealthy": 0,
        "desiredHealthy": 0,
        "expectedPods": 0,
    },
    ("storage.k8s.io", "VolumeAttachment"): {"attached": False},
}
"""The initial status of some kinds, until a controller updates it."""


def defaulted(kind: Kind, obj: Mapping[str, Any]) -> JsonObject:
    """Return a decoded object with the defaults of its kind."""
    result: JsonObject = copied(dict(obj))
    status = _STATUS.get((kind.group, kind.kind))
    if status is not None and result.get("status") is None:
        result["status"] = dict(status)
    setter = _SETTERS.get((kind.group, kind.kind))
    if setter is not None:
        setter(result)
    set_defaults(kind, result)
    return result


__all__ = ["defaulted"]
