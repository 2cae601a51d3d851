"""Defaults for the kinds of the core group, except pods and their templates."""

import base64

from kvstore_kube.kube_api.defaults.pods import (
    null_if_unset,
    set_claim_spec,
    set_template,
    set_volume_source,
)
from kvstore_kube.kube_api.defaults.setting import default, each, round_up, struct
from kvstore_kube.kube_api.objects import JsonObject, object_at
from kvstore_kube.kube_api.service_types import is_external

_AFFINITY_S = 10800


def _secret(obj: JsonObject) -> None:
    default(obj, type="Opaque")
    if texts := obj.pop("stringData", None):
        written = {
            key: base64.b64encode(str(text).encode()).decode() for key, text in texts.items()
        }
        obj["data"] = (obj.get("data") or {}) | written


def _namespace(obj: JsonObject) -> None:
    metadata = struct(obj, "metadata")
    if metadata.get("name"):
        struct(metadata, "labels")["kubernetes.io/metadata.name"] = metadata["name"]
    default(struct(obj, "status"), phase="Active")


def _node(obj: JsonObject) -> None:
    spec, status = struct(obj, "spec"), struct(obj, "status")
    ranges = spec.get("podCIDRs") or []
    if spec.get("podCIDR") and ranges[:1] != [spec["podCIDR"]]:  # older clients set only this
        spec["podCIDRs"] = [spec["podCIDR"]]
    elif ranges and ranges[0]:
        spec["podCIDR"] = ranges[0]
    round_up(status, "capacity", "allocatable")
    if status.get("capacity") and not status.get("allocatable"):
        status["allocatable"] = dict(status["capacity"])


def _claim(obj: JsonObject) -> None:
    set_claim_spec(struct(obj, "spec"))
    default(struct(obj, "status"), phase="Pending")
    round_up(obj["status"], "capacity", "allocatedResources")


def _volume(obj: JsonObject) -> None:
    spec = struct(obj, "spec")
    default(spec, persistentVolumeReclaimPolicy="Retain", volumeMode="Filesystem")
    set_volume_source(spec)
    null_if_unset(spec, "azureFile", "secretNamespace")
    round_up(spec, "capacity")
    default(struct(obj, "status"), phase="Pending")


def _service(obj: JsonObject) -> None:
    """The API server allocates the cluster IP and the node ports."""
    spec = struct(obj, "spec")
    default(spec, sessionAffinity="None", type="ClusterIP")
    if spec["sessionAffinity"] == "ClientIP":
        client = struct(struct(spec, "sessionAffinityConfig"), "clientIP")
        default(client, timeoutSeconds=_AFFINITY_S)
    elif spec["sessionAffinity"] == "None":
        spec.pop("sessionAffinityConfig", None)
    for port in each(spec, "ports"):
        default(port, protocol="TCP")
        if port.get("targetPort") in (None, 0, ""):
            port["targetPort"] = port.get("port")
    if is_external(obj):
        default(spec, externalTrafficPolicy="Cluster")
    if spec["type"] in ("ClusterIP", "NodePort", "LoadBalancer"):
        default(spec, internalTrafficPolicy="Cluster")
    balancer = struct(struct(obj, "status"), "loadBalancer")
    if spec["type"] == "LoadBalancer":
        default(spec, allocateLoadBalancerNodePorts=True)
        for ingress in each(balancer, "ingress"):
            if ingress.get("ip"):
                default(ingress, ipMode="VIP")


def _endpoints(obj: JsonObject) -> None:
    for subset in each(obj, "subsets"):
        for port in each(subset, "ports"):
            default(port, protocol="TCP")


def _limit_range(obj: JsonObject) -> None:
    for limit in each(struct(obj, "spec"), "limits"):
        round_up(limit, "max", "min", "default", "defaultRequest", "maxLimitRequestRatio")
        if limit.get("type") != "Container":
            continue
        if amounts := object_at(limit, "max") | object_at(limit, "default"):
            limit["default"] = amounts
        if requests := object_at(limit, "min") | amounts | object_at(limit, "defaultRequest"):
            limit["defaultRequest"] = requests


def _quota(obj: JsonObject) -> None:
    round_up(obj.get("spec"), "hard")
    round_up(obj.get("status"), "hard", "used")


def _replication_controller(obj: JsonObject) -> None:
    spec = struct(obj, "spec")
    if spec.get("template") is not None:
        set_template(spec["template"])
        if labels := object_at(spec, "template", "metadata", "labels"):
            default(spec, selector=dict(labels))
            default(struct(obj, "metadata"), labels=dict(labels))
    default(spec, replicas=1)


SETTERS = {
    ("", "Endpoints"): _endpoints,
    ("", "LimitRange"): _limit_range,
    ("", "Namespace"): _namespace,
    ("", "Node"): _node,
    ("", "PersistentVolume"): _volume,
    ("", "PersistentVolumeClaim"): _claim,
    ("", "ReplicationController"): _replication_controller,
    ("", "ResourceQuota"): _quota,
    ("", "Secret"): _secret,
    ("", "Service"): _service,
}
