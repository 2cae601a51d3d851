"""Validates pods, containers and pod templates."""

import re
from typing import Any

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.field_errors import (
    FieldError,
    duplicate,
    forbidden,
    invalid,
    not_found,
    not_supported,
    required,
)
from kvstore_kube.kube_api.metadata import annotation_errors, label_errors
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, string_at
from kvstore_kube.kube_api.quantity import parse_quantity
from kvstore_kube.kube_api.validation.checks import (
    NEGATIVE,
    address_errors,
    choice_errors,
    count_errors,
    named_errors,
    port_errors,
)
from kvstore_kube.kube_api.validation.placement import (
    affinity_errors,
    spread_errors,
    toleration_errors,
)
from kvstore_kube.kube_api.validation.volumes import (
    field_reference_errors,
    key_reference_errors,
    resource_reference_errors,
    volumes_errors,
)

_RESTART = ("Always", "OnFailure", "Never")
_PULL = ("Always", "IfNotPresent", "Never")
_DNS = ("ClusterFirstWithHostNet", "ClusterFirst", "Default", "None")
PROTOCOLS = ("SCTP", "TCP", "UDP")
_HANDLERS = ("exec", "httpGet", "tcpSocket", "grpc", "sleep")
_NAMESERVERS_MAX = 3
_SYSCTL_CHARS_MAX = 253
_SYSCTL_PART = "[a-z0-9]([-_a-z0-9]*[a-z0-9])?"
_SYSCTL = rf"({_SYSCTL_PART}[\./])*{_SYSCTL_PART}"
_IN_ENVIRONMENT = (
    *("metadata.name", "metadata.namespace", "metadata.uid", "spec.nodeName"),
    *("spec.serviceAccountName", "status.hostIP", "status.hostIPs", "status.podIP"),
    "status.podIPs",
)


def pod_errors(pod: JsonObject) -> list[FieldError]:
    """Validate a pod."""
    return pod_spec_errors(object_at(pod, "spec"), "spec")


def pod_template_errors(obj: JsonObject) -> list[FieldError]:
    """Validate a PodTemplate."""
    return template_errors(object_at(obj, "template"), "template")


def template_errors(template: JsonObject, path: str) -> list[FieldError]:
    """Validate the template of a controller."""
    metadata = object_at(template, "metadata")
    return metadata_errors(metadata, path) + pod_spec_errors(
        object_at(template, "spec"), f"{path}.spec"
    )


def metadata_errors(metadata: JsonObject, path: str) -> list[FieldError]:
    """Validate the labels and annotations in a template."""
    errors = label_errors(f"{path}.labels", object_at(metadata, "labels"))
    return errors + annotation_errors(f"{path}.annotations", object_at(metadata, "annotations"))


def pod_spec_errors(spec: JsonObject, path: str) -> list[FieldError]:
    """Validate the spec of a pod or of a template."""
    errors, known = volumes_errors(list_at(spec, "volumes"), f"{path}.volumes")
    containers = list_at(spec, "containers")
    if not containers:
        errors.append(required(f"{path}.containers"))
    init_containers = list_at(spec, "initContainers")
    errors += containers_errors(containers, f"{path}.containers", known)
    errors += containers_errors(init_containers, f"{path}.initContainers", known)
    for index, container in enumerate(init_containers):
        if member(container, "restartPolicy") not in (None, "Always"):
            where = f"{path}.initContainers[{index}].restartPolicy"
            errors.append(not_supported(where, container["restartPolicy"], ("Always",)))
    errors += shared_names(containers, init_containers, f"{path}.initContainers")
    errors += choice_errors(spec, path, "restartPolicy", _RESTART)
    errors += choice_errors(spec, path, "dnsPolicy", _DNS)
    errors += label_errors(f"{path}.nodeSelector", object_at(spec, "nodeSelector"))
    errors += _user_errors(object_at(spec, "securityContext"), f"{path}.securityContext")
    sysctls = list_at(spec, "securityContext", "sysctls")
    errors += _sysctl_errors(sysctls, f"{path}.securityContext.sysctls")
    errors += affinity_errors(object_at(spec, "affinity"), f"{path}.affinity")
    errors += _dns_errors(spec, f"{path}.dnsConfig")
    constraints = list_at(spec, "topologySpreadConstraints")
    errors += spread_errors(constraints, f"{path}.topologySpreadConstraints")
    errors += _deadline_errors(spec, path)
    for name in ("nodeName", "serviceAccountName", "priorityClassName"):
        value = string_at(spec, name)
        problems = names.dns_subdomain(value) if value else []
        errors += [invalid(f"{path}.{name}", value, problem) for problem in problems]
    for name in ("hostname", "subdomain"):
        value = string_at(spec, name)
        problems = names.dns_label(value) if value else []
        errors += [invalid(f"{path}.{name}", value, problem) for problem in problems]
    errors += toleration_errors(list_at(spec, "tolerations"), f"{path}.tolerations")
    return errors + _alias_errors(list_at(spec, "hostAliases"), f"{path}.hostAliases")


def _user_errors(context: JsonObject, path: str) -> list[FieldError]:
    """Return an error for each UID or GID that is out of range."""
    return [
        invalid(f"{path}.{name}", value, "must be between 0 and 2147483647, inclusive")
        for name in ("fsGroup", "runAsUser", "runAsGroup")
        if isinstance(value := member(context, name), int) and not 0 <= value < 1 << 31
    ]


def _sysctl_errors(sysctls: list[JsonObject], path: str) -> list[FieldError]:
    errors, seen = [], set()
    for index, name in enumerate(string_at(one, "name") for one in sysctls):
        where = f"{path}[{index}].name"
        if not name:
            errors.append(required(where))
        elif len(name) > _SYSCTL_CHARS_MAX or re.fullmatch(_SYSCTL, name) is None:
            why = f"must have at most {_SYSCTL_CHARS_MAX} characters and match regex ^{_SYSCTL}$"
            errors.append(invalid(where, name, why))
        elif name in seen:
            errors.append(duplicate(where, name))
        seen.add(name)
    return errors


def _dns_errors(spec: JsonObject, path: str) -> list[FieldError]:
    servers = list_at(spec, "dnsConfig", "nameservers")
    errors = []
    if string_at(spec, "dnsPolicy") == "None" and not servers:
        why = "must provide at least one DNS nameserver when `dnsPolicy` is None"
        errors.append(required(f"{path}.nameservers", why))
    if len(servers) > _NAMESERVERS_MAX:
        why = f"must not have more than {_NAMESERVERS_MAX} nameservers"
        errors.append(invalid(f"{path}.nameservers", servers, why))
    for index, server in enumerate(servers):
        errors += address_errors(str(server), f"{path}.nameservers[{index}]")
    for index, option in enumerate(list_at(spec, "dnsConfig", "options")):
        if not string_at(option, "name"):
            errors.append(required(f"{path}.options[{index}]", "must not be empty"))
    return errors


def _alias_errors(aliases: list[Any], path: str) -> list[FieldError]:
    errors = []
    for index, alias in enumerate(aliases):
        where = f"{path}[{index}]"
        errors += address_errors(string_at(alias, "ip"), f"{where}.ip")
        for at, host in enumerate(list_at(alias, "hostnames")):
            problems = names.dns_subdomain(host)
            errors += [invalid(f"{where}.hostnames[{at}]", host, one) for one in problems]
    return errors


def _deadline_errors(spec: JsonObject, path: str) -> list[FieldError]:
    deadline = member(spec, "activeDeadlineSeconds")
    if isinstance(deadline, int) and not 0 < deadline < 1 << 31:
        why = "must be between 1 and 2147483647, inclusive"
        return [invalid(f"{path}.activeDeadlineSeconds", deadline, why)]
    return []


def shared_names(containers: list[Any], others: list[Any], path: str) -> list[FieldError]:
    """Return an error for each of `others` that has the same name as a container."""
    taken = {string_at(container, "name") for container in containers}
    return [
        duplicate(f"{path}[{index}].name", string_at(other, "name"))
        for index, other in enumerate(others)
        if string_at(other, "name") in taken
    ]


def containers_errors(containers: list[Any], path: str, volumes: set[str]) -> list[FieldError]:
    """Validate containers; `volumes` are the names that they may mount."""
    errors = named_errors(containers, path, names.dns_label)
    for index, container in enumerate(containers):
        errors += _container_errors(container, f"{path}[{index}]", volumes)
    return errors


def _container_errors(container: JsonObject, path: str, volumes: set[str]) -> list[FieldError]:
    image = string_at(container, "image")
    errors = []
    if not image:
        errors.append(required(f"{path}.image"))
    elif image.strip() != image:
        why = "must not have leading or trailing whitespace"
        errors.append(invalid(f"{path}.image", image, why))
    errors += choice_errors(container, path, "imagePullPolicy", _PULL)
    errors += _ports_errors(list_at(container, "ports"), f"{path}.ports")
    errors += _environment_errors(list_at(container, "env"), f"{path}.env")
    errors += _bulk_environment_errors(list_at(container, "envFrom"), f"{path}.envFrom")
    errors += _mount_errors(list_at(container, "volumeMounts"), f"{path}.volumeMounts", volumes)
    errors += _resource_errors(object_at(container, "resources"), f"{path}.resources")
    errors += _user_errors(object_at(container, "securityContext"), f"{path}.securityContext")
    for name in ("postStart", "preStop"):
        handler = member(container, "lifecycle", name)
        if handler is not None:
            errors += _handler_errors(handler, f"{path}.lifecycle.{name}")
    for name in ("livenessProbe", "readinessProbe", "startupProbe"):
        if member(container, name) is not None:
            errors += _probe_errors(object_at(container, name), f"{path}.{name}", name)
    return errors


def _ports_errors(ports: list[Any], path: str) -> list[FieldError]:
    errors, seen = [], set()
    for index, port in enumerate(ports):
        where, name = f"{path}[{index}]", string_at(port, "name")
        if name:
            errors += [invalid(f"{where}.name", name, one) for one in names.port_name(name)]
            if name in seen:
                errors.append(duplicate(f"{where}.name", name))
            seen.add(name)
        if not member(port, "containerPort"):
            errors.append(required(f"{where}.containerPort"))
        else:
            errors += port_errors(member(port, "containerPort"), f"{where}.containerPort")
        if member(port, "hostPort"):
            errors += port_errors(member(port, "hostPort"), f"{where}.hostPort")
        errors += choice_errors(port, where, "protocol", PROTOCOLS)
    return errors


def _environment_errors(variables: list[Any], path: str) -> list[FieldError]:
    errors = []
    for index, variable in enumerate(variables):
        name, where = string_at(variable, "name"), f"{path}[{index}]"
        if not name:
            errors.append(required(f"{where}.name"))
        else:
            problems = names.environment_name(name)
            errors += [invalid(f"{where}.name", name, problem) for problem in problems]
        source = member(variable, "valueFrom")
        if source is not None and string_at(variable, "value"):
            errors.append(
                invalid(f"{where}.valueFrom", "", "may not be specified when `value` is not empty")
            )
        elif source is not None and len(source) != 1:
            why = (
                "must specify one of: `fieldRef`, `resourceFieldRef`, `configMapKeyRef` or"
                " `secretKeyRef`"
            )
            errors.append(invalid(f"{where}.valueFrom", "", why))
        elif source is not None:
            errors += _source_errors(source, f"{where}.valueFrom")
    return errors


def _source_errors(source: JsonObject, path: str) -> list[FieldError]:
    """Validate the source of a variable's value."""
    ((name, reference),) = source.items()
    where = f"{path}.{name}"
    if name == "fieldRef":
        return field_reference_errors(reference, where, _IN_ENVIRONMENT)
    if name == "resourceFieldRef":
        return resource_reference_errors(reference, where)
    return key_reference_errors(reference, where)


def _bulk_environment_errors(sources: list[Any], path: str) -> list[FieldError]:
    errors = []
    for index, source in enumerate(sources):
        given = [one for one in ("configMapRef", "secretRef") if member(source, one) is not None]
        if not given:
            why = "must specify one of: `configMapRef` or `secretRef`"
            errors.append(invalid(path, "", why))
        elif len(given) > 1:
            why = "may not have more than one field specified at a time"
            errors.append(invalid(path, "", why))
        for kind in given:
            where, name = f"{path}[{index}].{kind}.name", string_at(source, kind, "name")
            if not name:
                errors.append(required(where))
            else:
                errors += [invalid(where, name, one) for one in names.dns_subdomain(name)]
    return errors


def _mount_errors(mounts: list[Any], path: str, volumes: set[str]) -> list[FieldError]:
    errors, seen = [], set()
    for index, mount in enumerate(mounts):
        name, where = string_at(mount, "name"), f"{path}[{index}]"
        place = string_at(mount, "mountPath")
        if not name:
            errors.append(required(f"{where}.name"))
        if name not in volumes:
            errors.append(not_found(f"{where}.name", name))
        if not place:
            errors.append(required(f"{where}.mountPath"))
        elif place in seen:
            errors.append(invalid(f"{where}.mountPath", place, "must be unique"))
        seen.add(place)
    return errors


def _resource_errors(resources: JsonObject, path: str) -> list[FieldError]:
    errors = []
    limits, requests = object_at(resources, "limits"), object_at(resources, "requests")
    for part, amounts in (("limits", limits), ("requests", requests)):
        for name, amount in amounts.items():
            if parse_quantity(amount).nano < 0:
                errors.append(invalid(f"{path}.{part}[{name}]", amount, NEGATIVE))
    for name, request in requests.items():
        limit = limits.get(name)
        if limit is not None and parse_quantity(limit) < parse_quantity(request):
            why = f"must be less than or equal to {name} limit of {limit}"
            errors.append(invalid(f"{path}.requests", request, why))
    return errors


def _probe_errors(probe: JsonObject, path: str, name: str) -> list[FieldError]:
    errors = _handler_errors(probe, path)
    numbers = ("initialDelaySeconds", "timeoutSeconds", "periodSeconds", "failureThreshold")
    errors += count_errors(probe, path, *numbers, "successThreshold")
    if name != "readinessProbe" and member(probe, "successThreshold") not in (None, 1):
        where = f"{path}.successThreshold"
        errors.append(invalid(where, member(probe, "successThreshold"), "must be 1"))
    return errors


def _handler_errors(owner: JsonObject, path: str) -> list[FieldError]:
    """Validate the action of a probe or a hook."""
    handlers = [one for one in _HANDLERS if member(owner, one) is not None]
    errors = [] if handlers else [required(path, "must specify a handler type")]
    errors += [
        forbidden(f"{path}.{one}", "may not specify more than 1 handler type")
        for one in handlers[1:]
    ]
    for handler in handlers[:1]:
        where = f"{path}.{handler}"
        if handler == "exec" and not list_at(owner, "exec", "command"):
            errors.append(required(f"{where}.command"))
        elif handler in ("httpGet", "tcpSocket"):
            errors += port_errors(member(owner, handler, "port"), f"{where}.port")
    return errors
