"""Validates an update of a pod's status."""

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.container_restarts import should_restart
from kvstore_kube.kube_api.field_errors import (
    duplicate,
    forbidden,
    invalid,
    not_found,
    required,
    too_long,
)
from kvstore_kube.kube_api.metadata import IMMUTABLE
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, string_at
from kvstore_kube.kube_api.pod_resources import amounts, containers_of, is_pod_level, is_sidecar
from kvstore_kube.kube_api.validation.formats import condition_reason
from kvstore_kube.kube_api.validation.ip_addresses import is_one_per_family
from kvstore_kube.kube_api.validation.pods.spec import pod_annotation_errors
from kvstore_kube.kube_api.validation.pods.updates import annotation_update_errors
from kvstore_kube.kube_api.validation.rules import (
    INT32_MAX,
    Errors,
    among,
    each,
    formatted,
    if_set,
    in_range,
    legacy_ip_errors,
    named,
    needed,
    unique,
    unwanted,
    user_ids,
)

STATUS_LISTS = {
    "containerStatuses": "containers",
    "initContainerStatuses": "initContainers",
    "ephemeralContainerStatuses": "ephemeralContainers",
}
_HEALTH_MESSAGE_BYTES_MAX = 1024
_IMAGE_REFERENCE_BYTES_MAX = 256


def status_errors(new: JsonObject, old: JsonObject) -> Errors:
    """Validate an update through `/status`."""
    spec, status, former = (
        object_at(old, "spec"),
        object_at(new, "status"),
        object_at(old, "status"),
    )
    yield from annotation_update_errors(new, old)
    annotations = object_at(new, "metadata", "annotations")
    yield from pod_annotation_errors(annotations, "metadata.annotations", spec)
    for condition, where in each(status, "status", "conditions"):
        yield from _generation(condition, where)
        yield from formatted(f"{where}.Type", string_at(condition, "type"), names.qualified_name)
    if status.get("nominatedNodeName") not in (None, former.get("nominatedNodeName")):
        yield from if_set(status, "status", "nominatedNodeName", names.dns_subdomain)
        if spec.get("nodeName") and release.enabled("ClearingNominatedNodeNameAfterBinding"):
            why = "may not be set on pods that are already bound to a node"
            yield forbidden("status.nominatedNodeName", why)
    yield from _generation(status, "status")
    if status.get("qosClass") != former.get("qosClass"):
        yield invalid("status.qosClass", status.get("qosClass"), IMMUTABLE)
    for name in STATUS_LISTS:
        yield from _revivals(status, former, name, spec)
    yield from _claims(status, spec)
    yield from _addresses(status)
    for name, of_spec in STATUS_LISTS.items():
        containers = {
            string_at(container, "name"): container for container in list_at(spec, of_spec)
        }
        for container_status, where in each(status, "status", name):
            yield from _container(container_status, where, spec)
            if of_spec == "ephemeralContainers":
                why = "must not be specified in container status"
                yield from unwanted(container_status, where, "allocatedResourcesStatus", why=why)
            else:
                container = containers.get(string_at(container_status, "name"))
                yield from _devices(container_status, where, container, status)
    yield from _volume_health(status, spec)


def _generation(obj: JsonObject, path: str) -> Errors:
    if (generation := obj.get("observedGeneration", 0)) < 0:
        yield invalid(f"{path}.observedGeneration", generation, "must be a non-negative integer")


def _revivals(status: JsonObject, former: JsonObject, name: str, spec: JsonObject) -> Errors:
    """A terminated container stays so, unless its policy restarts it."""
    alive = {
        string_at(container, "name")
        for container in list_at(status, name)
        if member(container, "state", "terminated") is None
    }
    for before, where in each(former, "status", name):
        ended, container = member(before, "state", "terminated"), string_at(before, "name")
        if ended is None or container not in alive:
            continue
        if not _restarts(spec, STATUS_LISTS[name], container, ended.get("exitCode", 0)):
            yield forbidden(f"{where}.state", "may not be transitioned to non-terminated state")


def _restarts(spec: JsonObject, of_spec: str, name: str, code: int) -> bool:
    if of_spec == "ephemeralContainers":
        return False
    container: JsonObject = next(
        (declared for declared in list_at(spec, of_spec) if declared.get("name") == name), {}
    )
    has_rules = release.enabled("ContainerRestartRules")
    if not has_rules or (of_spec == "initContainers" and not release.since(35)):
        return is_sidecar(container) or should_restart(spec, {}, code)
    rules = (
        rule
        for declared, _ in containers_of(spec)
        for rule in list_at(declared, "restartPolicyRules")
    )
    if any(rule.get("action") == "RestartAllContainers" for rule in rules):
        return True
    return bool(container) and should_restart(spec, container, code)


def _addresses(status: JsonObject) -> Errors:
    hosts = list_at(status, "hostIPs")
    if hosts and (first := string_at(hosts[0], "ip")) != string_at(status, "hostIP"):
        yield invalid("status.hostIPs[0].ip", first, "must be equal to `hostIP`")
    for name in ("podIPs", "hostIPs"):
        for address, where in each(status, "status", name):
            yield from legacy_ip_errors(string_at(address, "ip"), where)
        if not is_one_per_family([string_at(address, "ip") for address in list_at(status, name)]):
            why = "may specify no more than one IP for each IP family"
            yield invalid(f"status.{name}", status[name], why)


def _container(status: JsonObject, path: str, spec: JsonObject) -> Errors:
    user, where = member(status, "user", "linux"), f"{path}.user.linux"
    if user is not None and string_at(spec, "os", "name") == "windows":
        yield forbidden(where, "cannot be set for a windows pod")
    elif user is not None:
        uid_max = (1 << 32) - 1 if release.since(37) else INT32_MAX
        yield from in_range(f"{where}.uid", user.get("uid"), 0, uid_max)
        yield from user_ids(user, where, "gid")
        for group, place in each(user, where, "supplementalGroups"):
            yield from in_range(place, group, 0, INT32_MAX)
    for mount, place in each(status, path, "volumeMounts"):
        if (image := member(mount, "volumeStatus", "image")) is not None:
            where = f"{place}.volumeStatus.imageVolumeStatus"
            yield from needed(image, where, "imageRef", why="imageRef must not be empty")
            if len(string_at(image, "imageRef")) > _IMAGE_REFERENCE_BYTES_MAX:
                yield too_long(f"{where}.imageRef", _IMAGE_REFERENCE_BYTES_MAX)


def _devices(
    status: JsonObject, path: str, container: JsonObject | None, of_pod: JsonObject
) -> Errors:
    """Validate the health of the devices that are allocated to a container."""
    for allocated, place in each(status, path, "allocatedResourcesStatus"):
        name = string_at(allocated, "name")
        if container is not None and name not in _allocatable(container, of_pod):
            yield invalid(f"{place}.name", name, _unallocatable(name))
        seen: set[str] = set()
        for device, where in each(allocated, place, "resources"):
            states = ("Healthy", "Unhealthy", "Unknown")
            yield from among({"health": ""} | device, where, "health", states)
            if device.get("message") == "":
                yield required(f"{where}.message", "must be non-empty if specified")
            elif len(string_at(device, "message").encode()) > _HEALTH_MESSAGE_BYTES_MAX:
                yield too_long(f"{where}.message", _HEALTH_MESSAGE_BYTES_MAX)
            yield from unique(seen, f"{where}.resourceID", string_at(device, "resourceID"))


def _allocatable(container: JsonObject, status: JsonObject) -> set[str]:
    requests = amounts(container, "requests")
    uses = [
        (claim["name"], claim.get("request")) for claim in list_at(container, "resources", "claims")
    ]
    extended = object_at(status, "extendedResourceClaimStatus") if release.since(37) else {}
    uses += [
        (extended.get("resourceClaimName"), mapping["requestName"])
        for mapping in list_at(extended, "requestMappings")
        if mapping["containerName"] == container["name"] and mapping["resourceName"] in requests
    ]
    return {
        *requests,
        *(f"claim:{name}/{part}" if part else f"claim:{name}" for name, part in uses),
    }


def _unallocatable(name: str) -> str:
    if not name.startswith("claim:"):
        return "must match one of the container's resource requests"
    if release.since(37):
        return (
            "must match one of the container's resource claims as"
            " 'claim:<claimName>/<requestName>' when container.resources.claims[*].request is set"
            " or 'claim:<claimName>' when it is empty"
        )
    return (
        "must match one of the container's resource claims in a format"
        " 'claim:<claimName>/<request>' or 'claim:<claimName>' if request is empty"
    )


def _claims(status: JsonObject, spec: JsonObject) -> Errors:
    wanted = {string_at(claim, "name") for claim in list_at(spec, "resourceClaims")}
    seen: set[str] = set()
    for claim, where in each(status, "status", "resourceClaimStatuses"):
        if (name := string_at(claim, "name")) not in wanted:
            why = "must match the name of an entry in `spec.resourceClaims`"
            yield invalid(f"{where}.name", name, why)
        yield from unique(seen, f"{where}.name", name)
        if "resourceClaimName" in claim:
            field = f"{where}.{'resourceClaimName' if release.since(36) else 'name'}"
            yield from formatted(field, claim["resourceClaimName"], names.dns_subdomain)
    if (extended := status.get("extendedResourceClaimStatus")) is not None:
        yield from _extended_claim(extended, "status.extendedResourceClaimStatus", spec)
    known = (*list_at(spec, "resourceClaims"), *list_at(status, "resourceClaimStatuses"))
    objects = {claim.get("resourceClaimName") for claim in known}
    for claim, where in each(status, "status", "nodeAllocatableResourceClaimStatuses"):
        if (name := string_at(claim, "resourceClaimName")) and name not in objects:
            yield invalid(f"{where}.resourceClaimName", name, "no mapping found in pod reference")
        yield from _node_allocatable(claim, where)


def _extended_claim(claim: JsonObject, path: str, spec: JsonObject) -> Errors:
    containers = {string_at(container, "name"): container for container, _ in containers_of(spec)}
    why = "at least one request mapping is required"
    yield from needed(claim, path, "requestMappings", why=why)
    identifying = ("containerName", "resourceName", "requestName")[: 3 if release.since(35) else 2]
    seen = set()
    for mapping, where in each(claim, path, "requestMappings"):
        key = tuple(string_at(mapping, name) for name in identifying)
        if key[0] not in containers:
            why = (
                "must match the name of an entry in spec.initContainers.name or"
                " spec.containers.name"
            )
            yield invalid(f"{where}.containerName", key[0], why)
        elif key[1] not in amounts(containers[key[0]], "requests"):
            why = (
                "must match the extended resource name of an entry in"
                " spec.initContainers.resources.requests or spec.containers.resources.requests"
            )
            yield invalid(f"{where}.resourceName", key[1], why)
        request = string_at(mapping, "requestName")
        yield from formatted(f"{path}.requestName", request, names.dns_label)
        if key in seen:
            yield from (duplicate(f"{where}.{name}", mapping[name]) for name in identifying)
        seen.add(key)
    yield from named(claim, path, "resourceClaimName", names.dns_subdomain)


def _node_allocatable(claim: JsonObject, path: str) -> Errors:
    if not release.since(37):
        fields = ("resourceClaimName", "containers", "resources")
        yield from needed(claim, path, *fields, why="must not be empty")
    for part in ("mapping", "overhead"):
        for item, where in each(claim, path, part):
            if not is_pod_level(name := string_at(item, "name")):
                yield invalid(f"{where}.name", name, "must be a node allocatable resource name")
            if part == "overhead" and not item.keys() & {"perPod", "perContainer"}:
                yield invalid(where, "", "at least one of perPod or perContainer must be set")
            for field in ("quantity", "perPod", "perContainer"):
                if string_at(item, field).startswith("-"):
                    yield invalid(f"{where}.{field}", item[field], "must be non-negative")


def _volume_health(status: JsonObject, spec: JsonObject) -> Errors:
    for health, where in each(status, "status", "volumeHealth"):
        name = string_at(health, "name")
        if name and all(volume.get("name") != name for volume in list_at(spec, "volumes")):
            yield not_found(f"{where}.name", name)
        yield from health_condition_errors(health, where)


def health_condition_errors(health: JsonObject, path: str) -> Errors:
    """Validate the reasons in the health conditions of a volume."""
    for condition, where in each(health, path, "healthConditions"):
        if reason := condition.get("reason"):
            yield from formatted(f"{where}.reason", reason, condition_reason)
