"""Validates the kinds of the core group."""

import base64
import json
from collections.abc import Callable, Mapping
from typing import Any

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.field_errors import (
    FieldError,
    Printed,
    duplicate,
    forbidden,
    invalid,
    not_supported,
    required,
    too_long,
)
from kvstore_kube.kube_api.go_syntax import go_list, go_map
from kvstore_kube.kube_api.metadata import label_errors
from kvstore_kube.kube_api.objects import (
    JsonObject,
    list_at,
    member,
    object_at,
    same,
    string_at,
)
from kvstore_kube.kube_api.quantity import parse_quantity
from kvstore_kube.kube_api.selectors import equality_selector
from kvstore_kube.kube_api.validation.checks import (
    NEGATIVE,
    address_errors,
    choice_errors,
    count_errors,
    immutable_errors,
    network_errors,
    port_errors,
)
from kvstore_kube.kube_api.validation.placement import taint_errors
from kvstore_kube.kube_api.validation.pods import PROTOCOLS, template_errors

DATA_BYTES_MAX = 1 << 20


_NEEDED = {
    "kubernetes.io/tls": ("tls.crt", "tls.key"),
    "kubernetes.io/dockerconfigjson": (".dockerconfigjson",),
    "kubernetes.io/dockercfg": (".dockercfg",),
    "kubernetes.io/ssh-auth": ("ssh-privatekey",),
}


_ACCOUNT = "kubernetes.io/service-account.name"


_FROZEN = "field is immutable when `immutable` is set"


def _key_errors(obj: JsonObject, *fields: str) -> list[FieldError]:
    errors = []
    size = 0
    for field in fields:
        for key, value in object_at(obj, field).items():
            errors += [invalid(f"{field}[{key}]", key, one) for one in names.config_key(key)]
            size += len(str(value).encode())
    if size > DATA_BYTES_MAX * 4 // 3:
        errors.append(too_long(fields[0], DATA_BYTES_MAX))
    return errors


def _config_map(obj: JsonObject) -> list[FieldError]:
    errors = _key_errors(obj, "data", "binaryData")
    both = sorted(object_at(obj, "data").keys() & object_at(obj, "binaryData").keys())
    return errors + [
        invalid("data", key, f"duplicate of key present in binaryData: {key}") for key in both
    ]


def _frozen_errors(new: JsonObject, old: JsonObject, *fields: str) -> list[FieldError]:
    if member(old, "immutable") is not True:
        return []
    errors = []
    if member(new, "immutable") is not True:
        errors.append(forbidden("immutable", _FROZEN))
    return errors + [
        forbidden(name, _FROZEN)
        for name in fields
        if not same(member(new, name), member(old, name))
    ]


def _config_map_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    return _frozen_errors(new, old, "data", "binaryData")


def _secret(obj: JsonObject) -> list[FieldError]:
    errors = _key_errors(obj, "data")
    kind, data = string_at(obj, "type"), object_at(obj, "data")
    errors += [required(f"data[{key}]") for key in _NEEDED.get(kind, ()) if key not in data]
    if kind == "kubernetes.io/service-account-token":
        if not object_at(obj, "metadata", "annotations").get(_ACCOUNT):
            errors.append(required(f"metadata.annotations[{_ACCOUNT}]"))
    elif kind == "kubernetes.io/basic-auth":
        if not {"username", "password"} & data.keys():
            errors += [required("data[username]"), required("data[password]")]
    elif kind == "kubernetes.io/dockerconfigjson" and ".dockerconfigjson" in data:
        errors += _json_errors(str(data[".dockerconfigjson"]), "data[.dockerconfigjson]")
    return errors


def _json_errors(encoded: str, path: str) -> list[FieldError]:
    try:
        json.loads(base64.b64decode(encoded))
    except (ValueError, RecursionError) as error:
        return [invalid(path, "<secret contents redacted>", str(error))]
    return []


def _secret_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    return immutable_errors(new, old, "", "type") + _frozen_errors(new, old, "data")


def _node(obj: JsonObject) -> list[FieldError]:
    spec = object_at(obj, "spec")
    errors = taint_errors(list_at(spec, "taints"), "metadata.taints")  # as in Kubernetes
    for index, network in enumerate(list_at(spec, "podCIDRs")):
        errors += network_errors(network, f"spec.podCIDRs[{index}]")
    return errors


def _event(obj: JsonObject) -> list[FieldError]:
    about = string_at(obj, "involvedObject", "namespace")
    if about in ("", string_at(obj, "metadata", "namespace")):
        return []
    return [invalid("involvedObject.namespace", about, "does not match event.namespace")]


def _node_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    after, before = object_at(new, "spec"), object_at(old, "spec")
    errors = []
    had, wanted = list_at(before, "podCIDRs"), list_at(after, "podCIDRs")
    if had and had != wanted:
        why = 'node updates may not change podCIDR except from "" to valid'
        errors.append(forbidden("spec.podCIDRs", why))
    identity = string_at(before, "providerID")
    if identity and identity != string_at(after, "providerID"):
        why = 'node updates may not change providerID except from "" to valid'
        errors.append(forbidden("spec.providerID", why))
    return errors


_NO_SOURCE = frozenset(
    {
        *("accessModes", "capacity", "claimRef", "mountOptions", "nodeAffinity", "volumeMode"),
        *("persistentVolumeReclaimPolicy", "storageClassName", "volumeAttributesClassName"),
    }
)


_MODES = ("ReadOnlyMany", "ReadWriteMany", "ReadWriteOnce", "ReadWriteOncePod")


def _mode_errors(spec: JsonObject, why: str = "") -> list[FieldError]:
    modes = list_at(spec, "accessModes")
    if not modes:
        return [required("spec.accessModes", why)]
    return [not_supported("spec.accessModes", mode, _MODES) for mode in modes if mode not in _MODES]


def _claim(obj: JsonObject) -> list[FieldError]:
    spec = object_at(obj, "spec")
    errors = _mode_errors(spec, "at least 1 access mode is required")
    if not object_at(spec, "resources", "requests").get("storage"):
        errors.append(required("spec.resources[storage]"))
    name = string_at(spec, "storageClassName")
    problems = names.dns_subdomain(name) if name else []
    return errors + [invalid("spec.storageClassName", name, one) for one in problems]


_CLAIM_FIXED = (
    "spec is immutable after creation except resources.requests and volumeAttributesClassName for"
    " bound claims"
)


def _claim_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    after, before = object_at(new, "spec"), object_at(old, "spec")
    if not same(_fixed(after, before), _fixed(before, before)):
        return [forbidden("spec", _CLAIM_FIXED)]
    wanted, had = (
        one.get("resources", {}).get("requests", {}).get("storage", "0") for one in (after, before)
    )
    status = object_at(old, "status", "capacity").get("storage", had)
    if parse_quantity(wanted) < parse_quantity(status):
        why = "field can not be less than status.capacity"
        return [forbidden("spec.resources.requests.storage", why)]
    return []


def _fixed(spec: JsonObject, before: JsonObject) -> JsonObject:
    """Return the fields that must not change; an unbound claim may still be given its volume."""
    free = {"resources", "volumeAttributesClassName"}
    if not string_at(before, "volumeName"):
        free.add("volumeName")
    return {name: value for name, value in spec.items() if name not in free}


def _volume(obj: JsonObject) -> list[FieldError]:
    spec = object_at(obj, "spec")
    errors = _mode_errors(spec)
    capacity = member(spec, "capacity")
    if not capacity:
        errors.append(required("spec.capacity"))
    if "storage" not in (capacity or {}):
        shown = Printed(f"core.ResourceList{'(nil)' if capacity is None else '{}'}")
        errors.append(not_supported("spec.capacity", shown, ("storage",)))
    if not any(name not in _NO_SOURCE and one is not None for name, one in spec.items()):
        errors.append(required("spec", "must specify a volume type"))
    elif "hostPath" in spec and not string_at(spec, "hostPath", "path"):
        errors.append(required("spec.hostPath.path"))
    return errors


_TYPES = ("ClusterIP", "ExternalName", "LoadBalancer", "NodePort")


_POLICIES = ("Cluster", "Local")


def _service(obj: JsonObject) -> list[FieldError]:
    spec = object_at(obj, "spec")
    kind = string_at(spec, "type")
    errors = choice_errors(spec, "spec", "sessionAffinity", ("ClientIP", "None"))
    errors += choice_errors(spec, "spec", "internalTrafficPolicy", _POLICIES, is_required=False)
    errors += choice_errors(spec, "spec", "externalTrafficPolicy", _POLICIES, is_required=False)
    ports = list_at(spec, "ports")
    is_headless = string_at(spec, "clusterIP") == "None"
    if kind == "ExternalName":
        name = string_at(spec, "externalName").removesuffix(".")
        if not name:
            errors.append(required("spec.externalName"))
        problems = names.dns_subdomain(name) if name else []
        errors += [invalid("spec.externalName", name, problem) for problem in problems]
    elif not ports and not is_headless:
        errors.append(required("spec.ports"))
    address = string_at(spec, "clusterIP")
    if address and not is_headless:
        errors += address_errors(address, "spec.clusterIPs[0]")
    errors += label_errors("spec.selector", object_at(spec, "selector"))
    errors += choice_errors(spec, "spec", "type", _TYPES)
    if kind in ("NodePort", "LoadBalancer") and is_headless:
        why = f"may not be set to 'None' for {kind} services"
        errors.append(invalid("spec.clusterIPs[0]", "None", why))
    return errors + _ports(ports, kind) + _traffic_errors(spec, kind)


def _traffic_errors(spec: JsonObject, kind: str) -> list[FieldError]:
    """Validate a Service's external traffic fields."""
    errors, policy = [], string_at(spec, "externalTrafficPolicy")
    if policy and kind not in ("NodePort", "LoadBalancer") and not list_at(spec, "externalIPs"):
        why = "may only be set for externally-accessible services"
        errors.append(invalid("spec.externalTrafficPolicy", policy, why))
    if member(spec, "allocateLoadBalancerNodePorts") is not None and kind != "LoadBalancer":
        why = "may only be used when `type` is 'LoadBalancer'"
        errors.append(forbidden("spec.allocateLoadBalancerNodePorts", why))
    port = member(spec, "healthCheckNodePort")
    if port and (kind, policy) != ("LoadBalancer", "Local"):
        why = "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'"
        errors.append(invalid("spec.healthCheckNodePort", port, why))
    elif port:
        errors += port_errors(port, "spec.healthCheckNodePort")
    return errors


def _ports(ports: list[Any], kind: str) -> list[FieldError]:
    errors, seen_names, seen = [], set(), set()
    for index, port in enumerate(ports):
        path, name = f"spec.ports[{index}]", string_at(port, "name")
        if not name and len(ports) > 1:
            errors.append(required(f"{path}.name"))
        elif name:
            errors += [invalid(f"{path}.name", name, one) for one in names.dns_label(name)]
            if name in seen_names:
                errors.append(duplicate(f"{path}.name", name))
            seen_names.add(name)
        errors += port_errors(member(port, "port"), f"{path}.port")
        errors += choice_errors(port, path, "protocol", PROTOCOLS)
        errors += port_errors(member(port, "targetPort"), f"{path}.targetPort")
        if member(port, "nodePort") and kind in ("ClusterIP", "ExternalName"):
            why = "may not be used when `type` is 'ClusterIP'"
            errors.append(forbidden(f"{path}.nodePort", why))
        identity = (member(port, "port"), string_at(port, "protocol"))
        if identity in seen:
            shown = {"port": identity[0], "protocol": identity[1]}
            errors.append(duplicate(path, shown))
        seen.add(identity)
    return errors


def _service_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    after, before = object_at(new, "spec"), object_at(old, "spec")
    if "ExternalName" in (string_at(after, "type"), string_at(before, "type")):
        return []
    given, wanted = string_at(before, "clusterIP"), string_at(after, "clusterIP")
    if given and wanted and given != wanted:
        return [invalid("spec.clusterIPs[0]", [wanted], "may not change once set")]
    return []


def _endpoints(obj: JsonObject) -> list[FieldError]:
    errors = []
    for index, subset in enumerate(list_at(obj, "subsets")):
        path = f"subsets[{index}]"
        addresses = list_at(subset, "addresses")
        if not addresses and not list_at(subset, "notReadyAddresses"):
            errors.append(required(path, "must specify `addresses` or `notReadyAddresses`"))
        for at, address in enumerate(addresses):
            errors += address_errors(string_at(address, "ip"), f"{path}.addresses[{at}].ip")
        for at, port in enumerate(list_at(subset, "ports")):
            errors += port_errors(member(port, "port"), f"{path}.ports[{at}].port")
    return errors


_QUOTA_SCOPES = frozenset(
    {
        *("BestEffort", "CrossNamespacePodAffinity", "NotBestEffort", "NotTerminating"),
        *("PriorityClass", "Terminating", "VolumeAttributesClass"),
    }
)


def _quota(obj: JsonObject) -> list[FieldError]:
    errors = []
    for name, amount in object_at(obj, "spec", "hard").items():
        path = f"spec.hard[{name}]"
        if parse_quantity(amount).nano < 0:
            errors.append(invalid(path, amount, NEGATIVE))
        errors += [invalid(path, name, one) for one in names.qualified_name(name)]
    scopes = list_at(obj, "spec", "scopes")
    if set(scopes) - _QUOTA_SCOPES:
        shown = go_list(scopes, "core.ResourceQuotaScope")
        errors.append(invalid("spec.scopes", shown, "unsupported scope"))
    return errors


def _limit_range(obj: JsonObject) -> list[FieldError]:
    errors = []
    for index, limit in enumerate(list_at(obj, "spec", "limits")):
        path, kind = f"spec.limits[{index}]", string_at(limit, "type")
        errors += [invalid(f"{path}.type", kind, one) for one in names.qualified_name(kind)]
        least, most = object_at(limit, "min"), object_at(limit, "max")
        for name, amount in least.items():
            if name in most and parse_quantity(most[name]) < parse_quantity(amount):
                why = f"min value {amount} is greater than max value {most[name]}"
                errors.append(invalid(f"{path}.min[{name}]", amount, why))
        defaults, requests = object_at(limit, "default"), object_at(limit, "defaultRequest")
        for name, amount in requests.items():
            if name in defaults and parse_quantity(defaults[name]) < parse_quantity(amount):
                why = (
                    f"default request value {amount} is greater than default limit value"
                    f" {defaults[name]}"
                )
                errors.append(invalid(f"{path}.defaultRequest[{name}]", amount, why))
    return errors


def _template(spec: JsonObject) -> list[FieldError]:
    """Validate the template of a controller whose pods always restart."""
    template = object_at(spec, "template")
    return template_errors(template, "spec.template") + _policy_errors(template)


def _policy_errors(template: JsonObject) -> list[FieldError]:
    policy = string_at(template, "spec", "restartPolicy")
    if policy in ("", "Always"):
        return []
    return [not_supported("spec.template.spec.restartPolicy", policy, ("Always",))]


def _replication_controller(obj: JsonObject) -> list[FieldError]:
    spec = object_at(obj, "spec")
    errors = count_errors(spec, "spec", "replicas", "minReadySeconds")
    selector = object_at(spec, "selector")
    if not selector:
        errors.append(required("spec.selector"))
    if member(spec, "template") is None:
        return [*errors, required("spec.template")]
    labels = object_at(spec, "template", "metadata", "labels")
    if selector and not equality_selector(selector).matches(labels):
        why = "`selector` does not match template `labels`"
        errors.append(invalid("spec.template.metadata.labels", go_map(labels), why))
    return errors + _template(spec)


CHECKS: Mapping[tuple[str, str], Callable[[JsonObject], list[FieldError]]] = {
    ("", "ConfigMap"): _config_map,
    ("", "Secret"): _secret,
    ("", "Node"): _node,
    ("", "Event"): _event,
    ("", "PersistentVolumeClaim"): _claim,
    ("", "PersistentVolume"): _volume,
    ("", "Service"): _service,
    ("", "Endpoints"): _endpoints,
    ("", "ResourceQuota"): _quota,
    ("", "LimitRange"): _limit_range,
    ("", "ReplicationController"): _replication_controller,
}


UPDATE_CHECKS: Mapping[tuple[str, str], Callable[[JsonObject, JsonObject], list[FieldError]]] = {
    ("", "ConfigMap"): _config_map_update,
    ("", "Secret"): _secret_update,
    ("", "Node"): _node_update,
    ("", "PersistentVolumeClaim"): _claim_update,
    ("", "Service"): _service_update,
}
