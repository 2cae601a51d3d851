"""What follows from the type of a Service."""

from kvstore_kube.kube_api.objects import JsonObject, list_at, string_at

HEADLESS = "None"
"""The cluster IP of a Service that has none."""
SERVICE_NAME = "kubernetes.io/service-name"
"""The label of an EndpointSlice that names its Service."""
SOURCE_RANGES = "service.beta.kubernetes.io/load-balancer-source-ranges"
"""The annotation that preceded `spec.loadBalancerSourceRanges`."""


def has_address(service: JsonObject) -> bool:
    """Whether a service has the fields of a cluster IP."""
    return string_at(service, "spec", "type") != "ExternalName"


def is_balanced(service: JsonObject) -> bool:
    """Whether a service has a load balancer."""
    return string_at(service, "spec", "type") == "LoadBalancer"


def has_node_ports(service: JsonObject) -> bool:
    """Whether a service may have node ports."""
    return string_at(service, "spec", "type") in ("NodePort", "LoadBalancer")


def is_external(service: JsonObject) -> bool:
    """Whether a service is reached from outside the cluster."""
    is_plain = string_at(service, "spec", "type") == "ClusterIP"
    return has_node_ports(service) or (is_plain and bool(list_at(service, "spec", "externalIPs")))


def needs_health_check(service: JsonObject) -> bool:
    """Whether a service needs a healthCheckNodePort."""
    return is_balanced(service) and string_at(service, "spec", "externalTrafficPolicy") == "Local"
