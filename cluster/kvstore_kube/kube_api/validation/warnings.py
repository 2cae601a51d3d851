"""The warnings about valid objects outside the core group. Each function takes new and old."""

from collections.abc import Iterator

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.objects import quoted
from kvstore_kube.kube_api.validation.core.warnings import load_balancer_status
from kvstore_kube.kube_api.validation.fields import Field
from kvstore_kube.kube_api.validation.ingresses import CLASS_ANNOTATION
from kvstore_kube.kube_api.validation.ip_addresses import address_warnings, network_warnings
from kvstore_kube.kube_api.validation.network import policy_networks
from kvstore_kube.kube_api.validation.pods.warnings import (
    NODE_LABELS,
    fractional_bytes,
    node_label,
    template_warnings,
)

_COMPLETIONS_MAX, _PARALLELISM_MAX = 100_000, 10_000
_SLICE_CONTROLLERS = ("endpointslice-controller.k8s.io", "endpointslicemirroring-controller.k8s.io")


def _is_changed(new: Field, old: Field) -> bool:
    generation = new["metadata"]["generation"].value
    return not old.is_set or generation != old["metadata"]["generation"].value


def _name(new: Field, old: Field) -> Iterator[str]:
    if not old.is_set and (problems := names.dns_label(new["metadata"]["name"].text)):
        yield (
            "metadata.name: this is used in Pod names and hostnames, which can result in surprising"
            f" behavior; a DNS label is recommended: [{' '.join(problems)}]"
        )


def _template(new: Field, old: Field) -> Iterator[str]:
    if _is_changed(new, old):
        yield from template_warnings(new["spec"]["template"])


def _replicated(new: Field, old: Field) -> Iterator[str]:
    yield from _name(new, old)
    yield from _template(new, old)


def _stateful_set(new: Field, old: Field) -> Iterator[str]:
    yield from _template(new, old)
    for claim in new["spec"]["volumeClaimTemplates"]:
        path = f"{claim.path}{'.Spec' * old.is_set}.resources"  # as in Kubernetes
        yield from fractional_bytes(claim["spec"]["resources"].at(path), "storage")
    if new["spec"]["revisionHistoryLimit"].number < 0:
        yield (
            "spec.revisionHistoryLimit: a negative value retains all historical revisions; a value"
            " >= 0 is recommended"
        )


def _job_spec(spec: Field) -> Iterator[str]:
    yield from template_warnings(spec["template"])
    if (
        spec["completionMode"].text == "Indexed"
        and spec["completions"].number > _COMPLETIONS_MAX
        and spec["parallelism"].number > _PARALLELISM_MAX
    ):
        yield (
            f"{spec.path}: In Indexed Jobs with a number of completions higher than 10^5 and a"
            " parallelism higher than 10^4, Kubernetes might not be able to track completedIndexes"
            " when a big number of indexes fail"
        )


def _job(new: Field, old: Field) -> Iterator[str]:
    yield from _name(new, old)
    if _is_changed(new, old):
        yield from _job_spec(new["spec"])


def _cron_job(new: Field, old: Field) -> Iterator[str]:
    yield from _name(new, old)
    if _is_changed(new, old):
        yield from _job_spec(new["spec"]["jobTemplate"]["spec"])
    if "TZ" in new["spec"]["schedule"].text:
        yield (
            "cannot use TZ or CRON_TZ in spec.spec.schedule, use timeZone instead, see"
            " https://kubernetes.io/docs/concepts/workloads/controllers/cron-jobs/ for more details"
        )


def _ingress(new: Field, old: Field) -> Iterator[str]:
    is_annotated = new["metadata"]["annotations"][CLASS_ANNOTATION].is_set
    if not old.is_set and is_annotated and not new["spec"]["ingressClassName"].is_set:
        yield (
            f"annotation {quoted(CLASS_ANNOTATION)} is deprecated, please use"
            " 'spec.ingressClassName' instead"
        )


def _network_policy(new: Field, _: Field) -> Iterator[str]:
    for network in policy_networks(new):
        yield from network_warnings(network)


def _endpoint_slice(new: Field, old: Field) -> Iterator[str]:
    if not old.is_set and new["addressType"].text == "FQDN":
        yield "spec.addressType: FQDN endpoints are deprecated"
    manager = new["metadata"]["labels"]["endpointslice.kubernetes.io/managed-by"].text
    for endpoint in () if manager in _SLICE_CONTROLLERS else new["endpoints"]:
        for address in endpoint["addresses"]:
            yield from address_warnings(address)


def _driver(new: Field, old: Field) -> Iterator[str]:
    requests = new["spec"]["tokenRequests"]
    if (
        release.enabled("CSIServiceAccountTokenSecrets")
        and requests
        and requests.value != old["spec"]["tokenRequests"].value
        and not new["spec"]["serviceAccountTokenInSecrets"].is_set
    ):
        yield (
            "spec.serviceAccountTokenInSecrets is unset; if supported by this CSI driver, set to"
            " true to prevent possible logging of tokens in volume attributes"
        )


def _node_labels(*keys: Field) -> Iterator[str]:
    return (f"{key.path}: {NODE_LABELS[key.text]}" for key in keys if key.text in NODE_LABELS)


def _storage_class(new: Field, _: Field) -> Iterator[str]:
    for term in new["allowedTopologies"]:
        yield from _node_labels(
            *(expression["key"] for expression in term["matchLabelExpressions"])
        )


def _capacity(new: Field, _: Field) -> Iterator[str]:
    for expression in new["nodeTopology"]["matchExpressions"]:
        yield from node_label(expression["key"])
    labels = new["nodeTopology"]["matchLabels"]
    yield from _node_labels(*(labels[key].holding(key) for key in labels.value or ()))


def _runtime_class(new: Field, _: Field) -> Iterator[str]:
    selector = new["scheduling"]["nodeSelector"]
    return _node_labels(*map(selector.holding, selector.value or ()))


def _resource_slice(new: Field, _: Field) -> Iterator[str]:
    driver = new["spec"]["driver"].text
    if release.since(35) and driver != driver.lower():
        yield (
            f"spec.driver: driver names should be lowercase; {quoted(driver)} contains uppercase"
            " characters"
        )


WARNINGS = {
    ("apps", "DaemonSet", ""): _template,
    ("apps", "Deployment", ""): _replicated,
    ("apps", "ReplicaSet", ""): _replicated,
    ("apps", "StatefulSet", ""): _stateful_set,
    ("batch", "CronJob", ""): _cron_job,
    ("batch", "Job", ""): _job,
    ("discovery.k8s.io", "EndpointSlice", ""): _endpoint_slice,
    ("networking.k8s.io", "Ingress", ""): _ingress,
    ("networking.k8s.io", "Ingress", "status"): load_balancer_status,
    ("networking.k8s.io", "NetworkPolicy", ""): _network_policy,
    ("resource.k8s.io", "ResourceSlice", ""): _resource_slice,
    ("storage.k8s.io", "CSIDriver", ""): _driver,
    ("storage.k8s.io", "CSIStorageCapacity", ""): _capacity,
    ("storage.k8s.io", "StorageClass", ""): _storage_class,
    ("node.k8s.io", "RuntimeClass", ""): _runtime_class,
}
"""By group, kind and subresource."""
