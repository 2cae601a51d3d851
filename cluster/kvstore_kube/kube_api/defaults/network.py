"""Defaults for Services and related kinds. The API server allocates IPs and node ports."""

from kvstore_kube.kube_api.defaults.setting import default, each, struct
from kvstore_kube.kube_api.objects import JsonObject


def _endpoint_slice(obj: JsonObject) -> None:
    for port in each(obj, "ports"):
        default(port, name="", protocol="TCP")


def _ingress(obj: JsonObject) -> None:
    struct(struct(obj, "status"), "loadBalancer")


def _ingress_class(obj: JsonObject) -> None:
    parameters = struct(obj, "spec").get("parameters")
    if isinstance(parameters, dict):
        default(parameters, scope="Cluster")


def _network_policy(obj: JsonObject) -> None:
    spec = struct(obj, "spec")
    if not spec.get("policyTypes"):
        spec["policyTypes"] = ["Ingress", *(["Egress"] if spec.get("egress") else [])]
    for rules in ("ingress", "egress"):
        for rule in each(spec, rules):
            for port in each(rule, "ports"):
                default(port, protocol="TCP")


SETTERS = {
    ("discovery.k8s.io", "EndpointSlice"): _endpoint_slice,
    ("networking.k8s.io", "Ingress"): _ingress,
    ("networking.k8s.io", "IngressClass"): _ingress_class,
    ("networking.k8s.io", "NetworkPolicy"): _network_policy,
}
