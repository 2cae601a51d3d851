"""Validates the spec and annotations of a pod or of a pod template."""

import re
from collections.abc import Mapping

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.field_errors import (
    duplicate,
    forbidden,
    invalid,
    required,
    too_long,
)
from kvstore_kube.kube_api.metadata import annotation_errors, label_errors
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kube_api.validation.placement import (
    affinity_errors,
    spread_errors,
    toleration_errors,
)
from kvstore_kube.kube_api.validation.pods import profiles, security
from kvstore_kube.kube_api.validation.pods.containers import (
    Pod,
    containers_errors,
    padded_image_errors,
)
from kvstore_kube.kube_api.validation.pods.environment import file_volume_errors
from kvstore_kube.kube_api.validation.pods.volumes import volumes_errors
from kvstore_kube.kube_api.validation.resources import pod_level_errors, requirement_errors
from kvstore_kube.kube_api.validation.rules import (
    INT32_MAX,
    NO_PATH,
    Errors,
    among,
    chosen,
    each,
    formatted,
    if_set,
    in_range,
    legacy_ip_errors,
    listed,
    parsed,
    shown,
    unique,
    unwanted,
)

MIRROR = "kubernetes.io/config.mirror"
_TOLERATIONS = "scheduler.alpha.kubernetes.io/tolerations"
_DELETION_COST = "controller.kubernetes.io/pod-deletion-cost"
_DNS_POLICIES = ("ClusterFirstWithHostNet", "ClusterFirst", "Default", "None")
_NAMESERVERS_MAX = 3
_SEARCHES_MAX = 32
_SEARCH_CHARS_MAX = 2048
_HOSTNAME_CHARS_MAX = 64
_NAMES = {
    "serviceAccountName": names.dns_subdomain,
    "nodeName": names.dns_subdomain,
    "hostname": names.dns_label,
    "subdomain": names.dns_label,
    "priorityClassName": names.dns_subdomain,
    "runtimeClassName": names.dns_subdomain,
}


@listed
def metadata_errors(metadata: JsonObject, path: str) -> Errors:
    """Validate the labels and annotations in a template."""
    yield from label_errors(f"{path}.labels", object_at(metadata, "labels"))
    yield from annotation_errors(f"{path}.annotations", object_at(metadata, "annotations"))


@listed
def template_errors(template: JsonObject, path: str) -> Errors:
    """Validate a pod template."""
    spec, annotations = object_at(template, "spec"), object_at(template, "metadata", "annotations")
    yield from metadata_errors(object_at(template, "metadata"), path)
    yield from pod_annotation_errors(annotations, f"{path}.annotations", spec)
    yield from _spec(spec, f"{path}.spec", None)
    yield from profiles.mismatch_errors(annotations, spec, f"{path}.spec")
    if spec.get("ephemeralContainers"):
        why = "ephemeral containers not allowed in pod template"
        yield forbidden(f"{path}.spec.ephemeralContainers", why)


def pod_errors(pod: JsonObject) -> Errors:
    """Validate what holds for every pod, new or updated."""
    spec, metadata = object_at(pod, "spec"), object_at(pod, "metadata")
    annotations = object_at(metadata, "annotations")
    yield from pod_annotation_errors(annotations, "metadata.annotations", spec)
    yield from _spec(spec, "spec", metadata)
    for volume, place in () if spec.get("serviceAccountName") else each(spec, "spec", "volumes"):
        for source, where in each(object_at(volume, "projected"), f"{place}.projected", "sources"):
            why = "must not be specified when serviceAccountName is not set"
            yield from unwanted(source, where, "serviceAccountToken", why=why)
    for name in ("containers", "initContainers"):
        for container, where in each(spec, "spec", name):
            yield from padded_image_errors(container, where)


def new_pod_errors(pod: JsonObject) -> Errors:
    """Validate a pod that is being created."""
    spec = object_at(pod, "spec")
    yield from pod_errors(pod)
    yield from unwanted(spec, "spec", "ephemeralContainers", why="cannot be set on create")
    if spec.get("nodeName") and spec.get("schedulingGates"):
        yield forbidden(
            "spec.nodeName", "cannot be set until all schedulingGates have been cleared"
        )
    yield from profiles.mismatch_errors(object_at(pod, "metadata", "annotations"), spec, "spec")


def pod_annotation_errors(annotations: Mapping[str, str], path: str, spec: JsonObject) -> Errors:
    """Validate the annotations that have a meaning for pods."""
    if not annotations:
        return
    if MIRROR in annotations and not spec.get("nodeName"):
        why = "must set spec.nodeName if mirror pod annotation is set"
        yield invalid(f"{path}[{MIRROR}]", annotations[MIRROR], why)
    if text := annotations.get(_TOLERATIONS):
        tolerations, problem = parsed(text.encode(), list, "[]core.Toleration")
        if problem:
            yield invalid(path, _TOLERATIONS, problem)
        yield from toleration_errors(tolerations or (), f"{path}.{_TOLERATIONS}")
    cost = annotations.get(_DELETION_COST, "0")
    is_number = re.fullmatch("0|[1-9][0-9]{0,9}|-[0-9]{1,32}", cost) is not None
    if not (is_number and ~INT32_MAX <= int(cost) <= INT32_MAX):
        yield invalid(f"{path}[{_DELETION_COST}]", cost, "must be a 32bit integer")
    yield from profiles.annotated_profile_errors(annotations, path, spec)


def _spec(spec: JsonObject, path: str, metadata: JsonObject | None) -> Errors:
    """Validate a PodSpec; `metadata` is the pod's, and None for a template."""
    pod_name = None if metadata is None else string_at(metadata, "name")
    errors, volumes = volumes_errors(spec, path, pod_name)
    yield from errors
    claims = {name for claim in list_at(spec, "resourceClaims") if (name := claim.get("name"))}
    if spec.get("resourceClaims") and MIRROR in object_at(metadata, "annotations"):
        yield forbidden(NO_PATH, "static pods do not support resource claims")
    else:
        yield from _resource_claims(spec, path)
    yield from containers_errors(Pod(spec, volumes, claims), path)
    if spec.get("resources") is not None and release.enabled("PodLevelResources"):
        yield from pod_level_errors(spec, path, claims)
    yield from _host_network_ports(spec, path, is_pod=metadata is not None)
    yield from among(spec, path, "restartPolicy", ("Always", "OnFailure", "Never"))
    yield from among(spec, path, "dnsPolicy", _DNS_POLICIES)
    yield from label_errors(f"{path}.nodeSelector", object_at(spec, "nodeSelector"))
    yield from security.pod_context_errors(spec, path)
    if "affinity" in spec:
        yield from affinity_errors(spec["affinity"], f"{path}.affinity")
    yield from _dns(spec, f"{path}.dnsConfig")
    yield from _gates(spec, path)
    constraints = list_at(spec, "topologySpreadConstraints")
    yield from spread_errors(constraints, f"{path}.topologySpreadConstraints")
    yield from security.host_process_errors(spec, path)
    yield from security.user_namespace_errors(spec, path)
    yield from _names(spec, path)
    yield from _scheduling(spec, path)
    if "os" in spec:
        yield from security.os_errors(spec, path)
    yield from file_volume_errors(spec, path)


def _resource_claims(spec: JsonObject, path: str) -> Errors:
    seen = set()
    for claim, where in each(spec, path, "resourceClaims"):
        name = string_at(claim, "name")
        if not name:
            yield required(f"{where}.name")
        elif name in seen:
            yield duplicate(f"{where}.name", name)
        else:
            yield from formatted(f"{where}.name", name, names.dns_label)
        seen.add(name)
        sources = [
            field for field in ("resourceClaimName", "resourceClaimTemplateName") if field in claim
        ]
        if not sources:
            why = "must specify one of: `resourceClaimName`, `resourceClaimTemplateName`"
            yield invalid(where, claim, why)
        elif len(sources) > 1:
            why = (
                "at most one of `resourceClaimName` or `resourceClaimTemplateName` may be specified"
            )
            yield invalid(where, claim, why)
        for source in sources:
            yield from if_set(claim, where, source, names.dns_subdomain)


def _host_network_ports(spec: JsonObject, path: str, *, is_pod: bool) -> Errors:
    for container, place in each(spec, path, "containers") if spec.get("hostNetwork") else ():
        for port, where in each(container, place, "ports"):
            number = port.get("hostPort", 0)
            if (is_pod or number) and number != port.get("containerPort", 0):
                why = "must match `containerPort` when `hostNetwork` is true"
                yield invalid(f"{where}.hostPort", number, why)


def _dns(spec: JsonObject, path: str) -> Errors:
    config = object_at(spec, "dnsConfig")
    servers, searches = list_at(config, "nameservers"), list_at(config, "searches")
    if spec.get("dnsPolicy") == "None" and not servers:
        if "dnsConfig" in spec:
            why = "must provide at least one DNS nameserver when `dnsPolicy` is None"
            yield required(f"{path}.nameservers", why)
        else:
            yield required(path, "must provide `dnsConfig` when `dnsPolicy` is None")
        return
    for name, size, most, what in (
        ("nameservers", len(servers), _NAMESERVERS_MAX, "nameservers"),
        ("searches", len(searches), _SEARCHES_MAX, "search paths"),
        (
            *("searches", len(" ".join(searches)), _SEARCH_CHARS_MAX),
            "characters (including spaces) in the search list",
        ),
    ):
        if size > most:
            why = f"must not have more than {most} {what}"
            yield invalid(f"{path}.{name}", shown(config[name]), why)
    for server, where in each(config, path, "nameservers"):
        yield from legacy_ip_errors(server, where)
    for search, where in each(config, path, "searches"):
        if search != ".":
            yield from formatted(where, search.removesuffix("."), names.search_domain)
    for option, where in each(config, path, "options"):
        if not option.get("name"):
            yield required(where, "must not be empty")


def _gates(spec: JsonObject, path: str) -> Errors:
    for gate, where in each(spec, path, "readinessGates"):
        kind = string_at(gate, "conditionType")
        yield from formatted(f"{where}.conditionType", kind, names.qualified_name)
    seen: set[str] = set()
    for gate, where in each(spec, path, "schedulingGates"):
        yield from formatted(where, string_at(gate, "name"), names.qualified_name)
        yield from unique(seen, where, string_at(gate, "name"))


def _names(spec: JsonObject, path: str) -> Errors:
    if (hostname := spec.get("hostnameOverride")) is not None:
        where = f"{path}.hostnameOverride"
        for name in ("setHostnameAsFQDN", "hostNetwork"):
            if spec.get(name):
                yield forbidden(where, f"may not be specified when {name} is true")
        if len(hostname) > _HOSTNAME_CHARS_MAX:
            yield too_long(where, _HOSTNAME_CHARS_MAX)
        yield from formatted(where, hostname, names.dns_subdomain)
    for name, rule in _NAMES.items():
        yield from if_set(spec, path, name, rule)
    for alias, where in each(spec, path, "hostAliases"):
        yield from legacy_ip_errors(string_at(alias, "ip"), f"{where}.ip")
        for host, place in each(alias, where, "hostnames"):
            yield from formatted(place, host, names.dns_subdomain)


def _scheduling(spec: JsonObject, path: str) -> Errors:
    deadline = spec.get("activeDeadlineSeconds")
    yield from in_range(f"{path}.activeDeadlineSeconds", deadline, 1, INT32_MAX)
    yield from toleration_errors(list_at(spec, "tolerations"), f"{path}.tolerations")
    if "preemptionPolicy" in spec:
        yield from chosen(spec, path, "preemptionPolicy", ("PreemptLowerPriority", "Never"))
    if "overhead" in spec:
        yield from requirement_errors({"limits": spec["overhead"]}, f"{path}.overhead")
    if (workload := spec.get("workloadRef")) is not None:
        where = f"{path}.workloadRef"
        yield from if_set(workload, where, "name", names.dns_subdomain)
        for name in ("podGroup", "podGroupReplicaKey"):
            yield from if_set(workload, where, name, names.dns_label)
    if (group := spec.get("schedulingGroup")) is not None:
        where = f"{path}.schedulingGroup"
        if "podGroupName" not in group:
            yield invalid(f"{where}.podGroupName", None, "must specify one of: `podGroupName`")
        yield from if_set(group, where, "podGroupName", names.dns_subdomain)
        if spec.get("evictionResponders"):
            yield forbidden(where, "may not be set when evictionResponders is set")
    for responder, where in each(spec, path, "evictionResponders"):
        yield from _responder(responder, where)


def _responder(responder: JsonObject, path: str) -> Errors:
    """Refuse the names and priorities that are reserved; the field's tags have the other rules."""
    name = string_at(responder, "name")
    if f".{name.partition('/')[0].lower().rstrip('.')}".endswith((".k8s.io", ".kubernetes.io")):
        yield invalid(f"{path}.name", name, "domain names *.k8s.io, *.kubernetes.io are reserved")
    if (priority := responder.get("priority")) in range(1000):
        why = "priorities 0-999 are reserved for responders with *.k8s.io suffix"
        yield invalid(f"{path}.priority", priority, why)
