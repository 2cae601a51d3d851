"""Validates Ingresses and IngressClasses."""

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.go_syntax import go_list
from kvstore_kube.kube_api.validation.fields import Field, checker, reworded
from kvstore_kube.kube_api.validation.formats import check_domain_path, check_port
from kvstore_kube.kube_api.validation.ip_addresses import check_legacy_address, parse_address

CLASS_ANNOTATION = "kubernetes.io/ingress.class"
_CONTROLLER_BYTES_MAX = 250
_NOT_A_NAME = "must be a DNS name, not an IP address"
_NOT_A_WILDCARD = (
    "a wildcard DNS-1123 subdomain must start with '*.', followed by a valid DNS subdomain, which"
    " must consist of lower case alphanumeric characters, '-' or '.' and end with an alphanumeric"
    " character (e.g. '*.example.com', regex used for validation is"
    r" '\*\.[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')"
)


def _ingress(new: Field, old: Field) -> None:
    spec = new["spec"]
    rules, backend, chosen = spec["rules"], spec["defaultBackend"], spec["ingressClassName"]
    service_name = _service_name_rule(old["spec"])
    if backend.is_set:
        _backend(backend, service_name)
    elif not rules:
        why = "either `defaultBackend` or `rules` must be specified"
        spec.invalid(why, go_list(rules.value, "networking.IngressRule"))
    for rule in rules:
        _rule(rule, service_name)
    for tls in spec["tls"]:
        for host in tls["hosts"]:
            host.follows(_host)
        if tls["secretName"]:
            tls["secretName"].follows(names.dns_subdomain)
    chosen.follows_if_set(names.dns_subdomain)
    annotated = new["metadata"]["annotations"][CLASS_ANNOTATION]
    if not old.is_set and annotated.is_set and chosen.is_set and annotated.text != chosen.text:
        why = "must match `ingressClassName` when both are specified"
        annotated.at(f"annotations.{CLASS_ANNOTATION}").invalid(why)


def _rule(rule: Field, service_name: names.NameRule) -> None:
    host = rule["host"]
    if parse_address(host.text):
        host.invalid(_NOT_A_NAME)
    if host:
        host.follows(_host)
    if rule["http"].is_set:
        rule["http"]["paths"].require()
    for path in rule["http"]["paths"]:
        if path["pathType"].require_set("pathType must be specified"):
            _path(path)
            _backend(path["backend"], service_name)


def _service_name_rule(before: Field) -> names.NameRule:
    """Service names may start with a digit if the gate is on, or if the old Ingress has one."""
    backends = [path["backend"] for rule in before["rules"] for path in rule["http"]["paths"]]
    is_relaxed = release.enabled("RelaxedServiceNameValidation") or any(
        backend["service"]["name"].text[:1].isdigit()
        for backend in (before["defaultBackend"], *backends)
    )
    return names.dns_label if is_relaxed else names.dns_1035_label


def _host(host: str) -> list[str]:
    """Validate a host, whose first label may be `*`."""
    if "*" not in host:
        return names.dns_subdomain(host)
    problems = names.dns_subdomain(f"a{host[1:]}" if host.startswith("*.") else host)
    return [
        problem if problem.startswith("must be no more") else _NOT_A_WILDCARD
        for problem in problems
    ]


def _path(entry: Field) -> None:
    kind, path = entry["pathType"], entry["path"]
    if not kind.one_of(("Exact", "ImplementationSpecific", "Prefix")):
        return
    is_free = kind.text == "ImplementationSpecific"
    if not path.text.startswith("/") and (path or not is_free):
        path.invalid("must be an absolute path", path.text)
    if is_free:
        return
    for part in ("//", "/./", "/../", "%2f", "%2F"):
        if part in path.text:
            path.invalid(f"must not contain '{part}'")
    for suffix in ("/..", "/."):
        if path.text.endswith(suffix):
            path.invalid(f"cannot end with '{suffix}'")


def _backend(backend: Field, service_name: names.NameRule) -> None:
    resource, service = backend["resource"], backend["service"]
    if resource.is_set and service.is_set:
        backend.invalid("cannot set both resource and service backends", "")
    elif resource.is_set:
        _reference(resource)
    elif not service.is_set:
        backend.invalid("resource or service backend is required", "")
    else:
        service["name"].require_name(service_name)
        name, number = service["port"]["name"], service["port"]["number"]
        if name and number:
            backend.invalid("cannot set both port name & port number", "")
        elif name:
            name.follows(names.port_name)
        elif number:
            check_port(number)
        else:
            backend.missing("port name or number is required")


def _reference(reference: Field) -> None:
    reference["apiGroup"].follows_if_set(names.dns_subdomain)
    for name in ("kind", "name"):
        reference[name].require_name(names.path_segment, reworded(34, f"{name} is required"))


def _ingress_status(new: Field, old: Field) -> None:
    stored = {point["ip"].text for point in old["status"]["loadBalancer"]["ingress"]}
    for entry in new["status"]["loadBalancer"]["ingress"]:
        if entry["ip"]:
            check_legacy_address(entry["ip"], stored)
        if hostname := entry["hostname"]:
            hostname.follows(names.dns_subdomain)
            if parse_address(hostname.text):
                hostname.invalid(_NOT_A_NAME)


def _ingress_class(new: Field, old: Field) -> None:
    controller, parameters = new["spec"]["controller"], new["spec"]["parameters"]
    if old.is_set:
        controller.holding(controller.text).keeps(Field(old["spec"]["controller"].text))
    controller.bytes_max(_CONTROLLER_BYTES_MAX)
    check_domain_path(controller)
    if not parameters.is_set:
        return
    _reference(parameters)
    scope, namespace = parameters["scope"], parameters["namespace"]
    scope.one_of(("Cluster", "Namespace"))
    why = f"`parameters.scope` is set to '{scope.text}'"
    if scope.text == "Namespace" and namespace.require_set(why):
        namespace.follows(names.dns_label)
    elif scope.text == "Cluster" and namespace.is_set:
        namespace.forbidden(why)


WRITE_CHECKS = {
    ("networking.k8s.io", "Ingress"): checker(_ingress),
    ("networking.k8s.io", "IngressClass"): checker(_ingress_class),
}
STATUS_CHECKS = {("networking.k8s.io", "Ingress"): checker(_ingress_status)}
