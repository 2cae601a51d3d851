"""The warnings about valid objects of the core group. Each function takes new and old."""

from collections.abc import Iterator

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.pod_resources import COMPUTE
from kvstore_kube.kube_api.quantity import parse_quantity
from kvstore_kube.kube_api.service_types import HEADLESS
from kvstore_kube.kube_api.validation.core.endpoints import ADDRESS_LISTS
from kvstore_kube.kube_api.validation.core.services import TOPOLOGY_HINTS, TOPOLOGY_MODE
from kvstore_kube.kube_api.validation.core.volumes import MOUNT_OPTIONS
from kvstore_kube.kube_api.validation.fields import Field
from kvstore_kube.kube_api.validation.ip_addresses import address_warnings, network_warnings
from kvstore_kube.kube_api.validation.pods import warnings as pods
from kvstore_kube.kube_api.volume_claims import OLDER_CLASS

MOUNTABLE_SECRETS = "kubernetes.io/enforce-mountable-secrets"
_OLDER_CLASS = {OLDER_CLASS: 'deprecated since v1.8; use "storageClassName" attribute instead'}
_OF_VOLUMES = {
    **_OLDER_CLASS,
    MOUNT_OPTIONS: 'deprecated since v1.31; use "mountOptions" attribute instead',
}


def _name(new: Field, use: str) -> Iterator[str]:
    if problems := names.dns_label(new["metadata"]["name"].text):
        yield (
            f"metadata.name: this is used in {use}, which can result in surprising behavior; a DNS"
            f" label is recommended: [{' '.join(problems)}]"
        )


def _pod(new: Field, old: Field) -> Iterator[str]:
    if not old.is_set:
        yield from _name(new, "the Pod's hostname")
        yield from pods.template_warnings(new)


def _pod_status(new: Field, _: Field) -> Iterator[str]:
    for entry in (*new["status"]["podIPs"], *new["status"]["hostIPs"]):
        yield from address_warnings(entry["ip"])


def _pod_template(new: Field, old: Field) -> Iterator[str]:
    if new["template"].value != old["template"].value:
        yield from pods.template_warnings(new["template"])


def _replication_controller(new: Field, old: Field) -> Iterator[str]:
    if not old.is_set:
        yield from _name(new, "Pod names and hostnames")
    if new["spec"].value != old["spec"].value:
        yield from pods.template_warnings(new["spec"]["template"])


def _service(new: Field, _: Field) -> Iterator[str]:
    spec, kind = new["spec"], new["spec"]["type"].text
    if new["metadata"]["annotations"][TOPOLOGY_HINTS].is_set:
        yield f"annotation {TOPOLOGY_HINTS} is deprecated, please use {TOPOLOGY_MODE} instead"
    is_headless, is_alias = spec["clusterIP"].text == HEADLESS, kind == "ExternalName"
    ignored = {
        "loadBalancerIP": bool(spec["loadBalancerIP"]),
        "externalIPs": bool(spec["externalIPs"]),
        "SessionAffinity": spec["sessionAffinity"].text != "None",
    }
    if is_headless and release.since(34):
        yield from (
            f"spec.{name} is ignored for headless services" for name in ignored if ignored[name]
        )
    for address in (*spec["clusterIPs"], *spec["externalIPs"], spec["loadBalancerIP"]):
        yield from address_warnings(address)
    if spec["externalIPs"] and not is_headless and not is_alias and release.since(36):
        yield "spec.externalIPs is deprecated and may no longer be implemented in some clusters"
    for network in spec["loadBalancerSourceRanges"]:
        yield from network_warnings(network)
    if is_alias and spec["externalIPs"]:
        yield 'spec.externalIPs is ignored when spec.type is "ExternalName"'
    if spec["externalName"] and not is_alias:
        yield 'spec.externalName is ignored when spec.type is not "ExternalName"'
    if spec["trafficDistribution"].text == "PreferClose" and release.since(35):
        yield 'spec.trafficDistribution: "PreferClose" is deprecated; use "PreferSameZone"'


def load_balancer_status(new: Field, _: Field) -> Iterator[str]:
    """Warn about the addresses in the status of a Service or an Ingress."""
    for entry in new["status"]["loadBalancer"]["ingress"]:
        yield from address_warnings(entry["ip"].at(entry.path))


def _endpoints(new: Field, _: Field) -> Iterator[str]:
    manager = new["metadata"]["labels"]["endpoints.kubernetes.io/managed-by"].text
    for subset in () if manager == "endpoint-controller" else new["subsets"]:
        for address in (address for name in ADDRESS_LISTS for address in subset[name]):
            yield from address_warnings(address["ip"])


def _node(new: Field, _: Field) -> Iterator[str]:
    if new["spec"]["configSource"].is_set:
        yield "spec.configSource: the feature is removed"
    if new["spec"]["externalID"]:
        yield "spec.externalID: this field is deprecated, and is unused by Kubernetes"
    for network in new["spec"]["podCIDRs"]:
        yield from network_warnings(network)


def _volume(new: Field, _: Field) -> Iterator[str]:
    spec = new["spec"]
    yield from pods.deprecated_keys(new["metadata"]["annotations"], _OF_VOLUMES)
    if spec["persistentVolumeReclaimPolicy"].text == "Recycle":
        yield (
            "spec.persistentVolumeReclaimPolicy: The Recycle reclaim policy is deprecated. Instead,"
            " the recommended approach is to use dynamic provisioning."
        )
    for term in spec["nodeAffinity"]["required"]["nodeSelectorTerms"]:
        yield from pods.node_term_warnings(term)
    yield from pods.removed_drivers(spec, but=("flocker", "quobyte"))


def _claim(new: Field, _: Field) -> Iterator[str]:
    yield from pods.deprecated_keys(new["metadata"]["annotations"], _OLDER_CLASS)
    yield from pods.fractional_bytes(new["spec"]["resources"], "storage")


def _service_account(new: Field, old: Field) -> Iterator[str]:
    if not old["metadata"]["annotations"][MOUNTABLE_SECRETS].is_set:
        why = (
            "deprecated in v1.32+; prefer separate namespaces to isolate access to mounted secrets"
        )
        yield from pods.deprecated_keys(new["metadata"]["annotations"], {MOUNTABLE_SECRETS: why})


def _quota(new: Field, old: Field) -> Iterator[str]:
    hard = {} if old.is_set else new["spec"]["hard"].value or {}
    for name in (*COMPUTE, "storage", "ephemeral-storage"):
        request, limit = f"requests.{name}", f"limits.{name}"
        if request not in hard and name in COMPUTE:
            request = name
        if {request, limit} <= hard.keys() and parse_quantity(hard[request]) > parse_quantity(
            hard[limit]
        ):
            yield (
                f"ResourceQuota {request} ({hard[request]}) should be less than {limit}"
                f" ({hard[limit]})"
            )


WARNINGS = {
    ("", "Endpoints", ""): _endpoints,
    ("", "Node", ""): _node,
    ("", "PersistentVolume", ""): _volume,
    ("", "PersistentVolumeClaim", ""): _claim,
    ("", "Pod", ""): _pod,
    ("", "Pod", "status"): _pod_status,
    ("", "PodTemplate", ""): _pod_template,
    ("", "ReplicationController", ""): _replication_controller,
    ("", "ResourceQuota", ""): _quota,
    ("", "Service", ""): _service,
    ("", "Service", "status"): load_balancer_status,
    ("", "ServiceAccount", ""): _service_account,
}
"""By group, kind and subresource."""
