"""Validates Ingresses and IngressClasses."""

from typing import Any

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.field_errors import FieldError, invalid, not_supported, required
from kvstore_kube.kube_api.go_syntax import go_list
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, string_at
from kvstore_kube.kube_api.validation.checks import port_errors

_PATH_TYPES = ("Exact", "ImplementationSpecific", "Prefix")


def ingress_errors(obj: JsonObject) -> list[FieldError]:
    """Validate an Ingress."""
    spec = object_at(obj, "spec")
    rules, backend = member(spec, "rules"), member(spec, "defaultBackend")
    errors = []
    if not rules and backend is None:
        why = "either `defaultBackend` or `rules` must be specified"
        errors.append(invalid("spec", go_list(rules, "networking.IngressRule"), why))
    if backend is not None:
        errors += _backend_errors(backend, "spec.defaultBackend")
    for index, tls in enumerate(list_at(spec, "tls")):
        path, secret = f"spec.tls[{index}]", string_at(tls, "secretName")
        for at, host in enumerate(list_at(tls, "hosts")):
            errors += _host_errors(host, f"{path}.hosts[{at}]")
        problems = names.dns_subdomain(secret) if secret else []
        errors += [invalid(f"{path}.secretName", secret, one) for one in problems]
    for index, rule in enumerate(rules or ()):
        path, host = f"spec.rules[{index}]", string_at(rule, "host")
        errors += _host_errors(host, f"{path}.host") if host else []
        if member(rule, "http") is not None:
            errors += _paths_errors(list_at(rule, "http", "paths"), f"{path}.http.paths")
    name = member(spec, "ingressClassName")
    if name is not None:
        errors += [invalid("spec.ingressClassName", name, one) for one in names.dns_subdomain(name)]
    return errors


def _host_errors(host: str, path: str) -> list[FieldError]:
    """Validate a host, whose first label may be `*`."""
    return [invalid(path, host, one) for one in names.dns_subdomain(host.removeprefix("*."))]


def _paths_errors(paths: list[Any], path: str) -> list[FieldError]:
    errors = [] if paths else [required(path)]
    for index, one in enumerate(paths):
        where, kind = f"{path}[{index}]", member(one, "pathType")
        if kind is None:
            errors.append(required(f"{where}.pathType", "pathType must be specified"))
        elif kind not in _PATH_TYPES:
            errors.append(not_supported(f"{where}.pathType", kind, _PATH_TYPES))
        text = string_at(one, "path")
        if kind in ("Exact", "Prefix") and not text.startswith("/"):
            errors.append(invalid(f"{where}.path", text, "must be an absolute path"))
        errors += _backend_errors(object_at(one, "backend"), f"{where}.backend")
    return errors


def _backend_errors(backend: JsonObject, path: str) -> list[FieldError]:
    resource, service = member(backend, "resource"), member(backend, "service")
    if resource is not None and service is not None:
        return [invalid(path, "", "cannot set both resource and service backends")]
    if resource is None and service is None:
        return [invalid(path, "", "resource or service backend is required")]
    return [] if service is None else _service_errors(service, path)


def _service_errors(service: JsonObject, path: str) -> list[FieldError]:
    name, where = string_at(service, "name"), f"{path}.service"
    errors = [] if name else [required(f"{where}.name")]
    errors += [invalid(f"{where}.name", name, one) for one in names.dns_1035_label(name) if name]
    port, number = string_at(service, "port", "name"), member(service, "port", "number")
    if port and number:
        errors.append(invalid(path, "", "cannot set both port name & port number"))
    elif port:
        errors += port_errors(port, f"{where}.port.name")
    elif number:
        errors += port_errors(number, f"{where}.port.number")
    else:
        errors.append(required(path, "port name or number is required"))
    return errors


def ingress_class_errors(obj: JsonObject) -> list[FieldError]:
    """Validate an IngressClass."""
    controller = string_at(obj, "spec", "controller")
    if not controller:
        return [required("spec.controller")]
    domain, slash, path = controller.partition("/")
    if slash and path and not names.dns_subdomain(domain):
        return []
    why = 'must be a domain-prefixed path (such as "acme.io/foo")'
    return [invalid("spec.controller", controller, why)]
