"""Defaults for the kinds of the core group, except pods and their templates."""

import base64

from kvstore_kube.kube_api.defaults.pods import set_pod_spec, struct_or_none
from kvstore_kube.kube_api.defaults.setting import default, each, struct
from kvstore_kube.kube_api.objects import JsonObject


def _secret(obj: JsonObject) -> None:
    default(obj, type="Opaque")
    texts = obj.pop("stringData", None)
    if texts:
        written = {
            key: base64.b64encode(str(text).encode()).decode() for key, text in texts.items()
        }
        obj["data"] = (obj.get("data") or {}) | written


def _namespace(obj: JsonObject) -> None:
    metadata = struct(obj, "metadata")
    if metadata.get("name"):
        struct(metadata, "labels")["kubernetes.io/metadata.name"] = metadata["name"]


def _node(obj: JsonObject) -> None:
    spec, status = struct(obj, "spec"), struct(obj, "status")
    if spec.get("podCIDR") and not spec.get("podCIDRs"):
        spec["podCIDRs"] = [spec["podCIDR"]]
    if status.get("capacity") and not status.get("allocatable"):
        status["allocatable"] = dict(status["capacity"])


def _claim(obj: JsonObject) -> None:
    default(struct(obj, "spec"), volumeMode="Filesystem")
    default(struct(obj, "status"), phase="Pending")


def _volume(obj: JsonObject) -> None:
    spec = struct(obj, "spec")
    default(spec, persistentVolumeReclaimPolicy="Retain", volumeMode="Filesystem")
    path = struct_or_none(spec, "hostPath")
    if path is not None:
        default(path, type="")
    default(struct(obj, "status"), phase="Pending")


_AFFINITY_S = 10800


def _service(obj: JsonObject) -> None:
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
    kind = spec["type"]
    if kind in ("NodePort", "LoadBalancer") and not spec.get("externalTrafficPolicy"):
        spec["externalTrafficPolicy"] = "Cluster"
    if kind != "ExternalName":
        default(spec, internalTrafficPolicy="Cluster")
    balancer = struct(struct(obj, "status"), "loadBalancer")
    if kind == "LoadBalancer":
        default(spec, allocateLoadBalancerNodePorts=True)
        _balancer(balancer)


def _balancer(status: JsonObject) -> None:
    for ingress in each(status, "ingress"):
        if ingress.get("ip"):
            default(ingress, ipMode="VIP")


def _endpoints(obj: JsonObject) -> None:
    for subset in each(obj, "subsets"):
        for port in each(subset, "ports"):
            default(port, protocol="TCP")


def _limit_range(obj: JsonObject) -> None:
    for limit in each(struct(obj, "spec"), "limits"):
        if limit.get("type") != "Container":
            continue
        amounts = {**(limit.get("max") or {}), **(limit.get("default") or {})}
        if amounts:
            limit["default"] = amounts
        requests = {**(limit.get("min") or {}), **amounts, **(limit.get("defaultRequest") or {})}
        if requests:
            limit["defaultRequest"] = requests


def _spec_with_template(obj: JsonObject) -> JsonObject:
    spec = struct(obj, "spec")
    set_pod_spec(struct(struct(spec, "template"), "spec"))
    return spec


def _replication_controller(obj: JsonObject) -> None:
    spec = struct(obj, "spec")
    if spec.get("template") is not None:
        _spec_with_template(obj)
        labels = struct(struct(spec, "template"), "metadata").get("labels")
        if labels:
            default(spec, selector=dict(labels))
            default(struct(obj, "metadata"), labels=dict(labels))
    default(spec, replicas=1)


SETTERS = {
    ("", "Secret"): _secret,
    ("", "Namespace"): _namespace,
    ("", "Node"): _node,
    ("", "PersistentVolumeClaim"): _claim,
    ("", "PersistentVolume"): _volume,
    ("", "Service"): _service,
    ("", "Endpoints"): _endpoints,
    ("", "LimitRange"): _limit_range,
    ("", "ReplicationController"): _replication_controller,
}
