"""Validates the kinds that configure the API server: APIServices and flow control."""

import base64
import math
from collections.abc import Callable, Mapping

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.field_errors import (
    FieldError,
    forbidden,
    invalid,
    not_supported,
    required,
)
from kvstore_kube.kube_api.go_syntax import go_list, go_struct
from kvstore_kube.kube_api.objects import (
    JsonObject,
    integer_at,
    list_at,
    member,
    object_at,
    quoted,
    string_at,
)
from kvstore_kube.kube_api.validation.fields import Field, checker, reworded
from kvstore_kube.kube_api.validation.formats import check_service_port

GROUP_PRIORITY_MAX, VERSION_PRIORITY_MAX = 20000, 1000
PRECEDENCE_MAX = 10000
QUEUES_MAX = 10_000_000
HASH_BITS_MAX = 60
"""The hash bits available for shuffle sharding."""
_EXEMPT = "exempt"
_KEEPS_ZERO_SHARES = "flowcontrol.k8s.io/v1beta3-preserve-zero-concurrency-shares"
_VERBS = (
    "create",
    "delete",
    "deletecollection",
    "get",
    "list",
    "patch",
    "proxy",
    "update",
    "watch",
)
_SUBJECTS = {"ServiceAccount": "serviceAccount", "User": "user", "Group": "group"}


def _api_service(obj: JsonObject) -> list[FieldError]:
    spec, name = object_at(obj, "spec"), string_at(obj, "metadata", "name")
    group, version = string_at(spec, "group"), string_at(spec, "version")
    errors = []
    if name and name != f"{version}.{group}":
        why = f'must be `spec.version+"."+spec.group`: {quoted(f"{version}.{group}")}'
        errors.append(invalid("metadata.name", name, why))
    if group:
        errors += [invalid("spec.group", group, problem) for problem in names.dns_subdomain(group)]
    elif version != "v1":
        why = "only v1 may have an empty group and it better be legacy kube"
        errors.append(required("spec.group", why))
    errors += [
        invalid("spec.version", version, problem) for problem in names.dns_1035_label(version)
    ]
    for field, limit in (
        ("groupPriorityMinimum", GROUP_PRIORITY_MAX),
        ("versionPriority", VERSION_PRIORITY_MAX),
    ):
        if not 0 < integer_at(spec, field) <= limit:
            why = f"must be positive and less than {limit}"
            errors.append(invalid(f"spec.{field}", integer_at(spec, field), why))
    return errors + _service_errors(spec)


def _service_errors(given: JsonObject) -> list[FieldError]:
    spec = Field(given, "spec")
    service, bundle, skips = spec["service"], spec["caBundle"], spec["insecureSkipTLSVerify"]
    if not service.is_set:
        if bundle:
            size = len(base64.b64decode(bundle.text))
            bundle.invalid("local APIServices may not have a caBundle", f"{size} bytes")
        if skips:
            skips.invalid("local APIServices may not have insecureSkipTLSVerify")
        return spec.errors
    service["namespace"].require()
    service["name"].require()
    check_service_port(service["port"])
    if skips and bundle:
        skips.invalid("may not be true if caBundle is present")
    return spec.errors


def _api_service_status(new: Field, _: Field) -> None:
    for condition in new["status"]["conditions"]:
        condition["status"].one_of(("True", "False", "Unknown"))


def _flow_control_status(new: Field, _: Field) -> None:
    seen: set[str] = set()
    for condition in new["status"]["conditions"]:
        condition["type"].unique(seen)
        condition["type"].require(reworded(34, "must not be empty"))


def _type_error(path: str, kind: str, supported: list[str]) -> FieldError:
    return not_supported(path, kind, supported) if kind or not release.since(36) else required(path)


def _flow_schema(obj: JsonObject) -> list[FieldError]:
    spec, name = object_at(obj, "spec"), string_at(obj, "metadata", "name")
    errors = []
    precedence = integer_at(spec, "matchingPrecedence")
    where = "spec.matchingPrecedence"
    if precedence <= 0:
        errors.append(invalid(where, precedence, "must be a positive value"))
    if precedence > PRECEDENCE_MAX:
        why = f"must not be greater than {PRECEDENCE_MAX}"
        errors.append(invalid(where, precedence, why))
    if precedence == 1 and name != _EXEMPT:
        why = "only the schema named 'exempt' may have matchingPrecedence 1"
        errors.append(invalid(where, precedence, why))
    distinguisher = member(spec, "distinguisherMethod")
    if distinguisher is not None and distinguisher["type"] not in ("ByNamespace", "ByUser"):
        shown = go_struct("flowcontrol.FlowDistinguisherMethod", Type=distinguisher["type"])
        where = "spec.distinguisherMethod.type"
        errors.append(not_supported(where, shown, ["ByNamespace", "ByUser"]))
    where = "spec.priorityLevelConfiguration.name"
    level = string_at(spec, "priorityLevelConfiguration", "name")
    if level:
        errors += [invalid(where, level, problem) for problem in names.dns_subdomain(level)]
    else:
        errors.append(required(where, "must reference a priority level"))
    for index, rule in enumerate(list_at(spec, "rules")):
        errors += _rule_errors(rule, f"spec.rules[{index}]")
    return errors


def _rule_errors(rule: JsonObject, path: str) -> list[FieldError]:
    subjects = list_at(rule, "subjects")
    errors = []
    if not subjects:
        errors.append(required(f"{path}.subjects", "subjects must contain at least one value"))
    for index, subject in enumerate(subjects):
        errors += _subject_errors(subject, f"{path}.subjects[{index}]")
    of_resources, of_paths = list_at(rule, "resourceRules"), list_at(rule, "nonResourceRules")
    if not of_resources and not of_paths:
        why = "at least one of resourceRules and nonResourceRules has to be non-empty"
        errors.append(required(path, why))
    for index, resource_rule in enumerate(of_resources):
        errors += _resource_rule_errors(resource_rule, f"{path}.resourceRules[{index}]")
    for index, path_rule in enumerate(of_paths):
        errors += _path_rule_errors(path_rule, f"{path}.nonResourceRules[{index}]")
    return errors


def _subject_errors(subject: JsonObject, path: str) -> list[FieldError]:
    kind = string_at(subject, "kind")
    if kind not in _SUBJECTS:
        return [not_supported(f"{path}.kind", kind, sorted(_SUBJECTS))]
    field = _SUBJECTS[kind]
    where, given = f"{path}.{field}", member(subject, field)
    if given is None:
        errors = [required(where, f"{field} is required when subject kind is '{kind}'")]
    elif kind == "ServiceAccount":
        errors = _account_errors(given, where)
    else:
        errors = [] if given.get("name") else [required(f"{where}.name")]
    return errors + [
        forbidden(
            f"{path}.{other}", f"{other} is forbidden when subject kind is not '{other_kind}'"
        )
        for other_kind, other in _SUBJECTS.items()
        if other_kind != kind and member(subject, other) is not None
    ]


def _account_errors(account: JsonObject, path: str) -> list[FieldError]:
    name, namespace = string_at(account, "name"), string_at(account, "namespace")
    errors = []
    if not name:
        errors.append(required(f"{path}.name"))
    elif name != "*":
        errors += [invalid(f"{path}.name", name, problem) for problem in names.dns_subdomain(name)]
    if not namespace:
        why = "must specify namespace for service account"
        return [*errors, required(f"{path}.namespace", why)]
    return errors + [
        invalid(f"{path}.namespace", namespace, problem) for problem in names.dns_label(namespace)
    ]


def _verb_errors(rule: JsonObject, path: str) -> list[FieldError]:
    verbs = list_at(rule, "verbs")
    if not verbs:
        return [required(f"{path}.verbs", "verbs must contain at least one value")]
    if "*" in verbs:
        return _alone_errors(verbs, f"{path}.verbs", "verbs")
    if set(verbs) <= set(_VERBS):
        return []
    return [not_supported(f"{path}.verbs", go_list(verbs), _VERBS)]


def _resource_rule_errors(rule: JsonObject, path: str) -> list[FieldError]:
    errors = _verb_errors(rule, path)
    for field, noun in (("apiGroups", "api group"), ("resources", "resource")):
        given = list_at(rule, field)
        if not given:
            why = f"resource rules must supply at least one {noun}"
            errors.append(required(f"{path}.{field}", why))
        elif "*" in given:
            errors += _alone_errors(given, f"{path}.{field}", f"{noun}s")
    return errors + _namespace_errors(rule, f"{path}.namespaces")


def _namespace_errors(rule: JsonObject, path: str) -> list[FieldError]:
    namespaces = list_at(rule, "namespaces")
    if not namespaces and not rule.get("clusterScope"):
        why = "resource rules that are not cluster scoped must supply at least one namespace"
        return [required(path, why)]
    if "*" in namespaces:
        return _alone_errors(namespaces, path, "namespaces")
    before = "each member of this list must be '*' or a DNS-1123 label; "
    return [
        invalid(f"{path}[{index}]", namespace, f"{before}{problem}")
        for index, namespace in enumerate(namespaces)
        for problem in names.dns_label(namespace)
    ]


def _alone_errors(given: list[str], path: str, what: str) -> list[FieldError]:
    why = f"if '*' is present, must not specify other {what}"
    return [invalid(path, go_list(given), why)] if len(given) > 1 else []


def _path_rule_errors(rule: JsonObject, path: str) -> list[FieldError]:
    errors = _verb_errors(rule, path)
    where, urls = f"{path}.nonResourceURLs", list_at(rule, "nonResourceURLs")
    if not urls:
        return [*errors, required(where, "nonResourceURLs must contain at least one value")]
    if "*" in urls:
        return errors + _alone_errors(urls, where, "non-resource URLs")
    return errors + [
        invalid(f"{where}[{index}]", url, why)
        for index, url in enumerate(urls)
        if (why := _url_error(url))
    ]


def _url_error(url: str) -> str:
    """Return the first error in a non-resource URL, or ""."""
    if not url:
        return "must not be empty"
    if not url.startswith("/"):
        return "must start with slash"
    if " " in url:
        return "must not contain white-space"
    if "//" in url:
        return "must not contain double slash"
    return "wildcard can only do suffix matching" if "*" in url.removesuffix("/*") else ""


def _priority_level(obj: JsonObject) -> list[FieldError]:
    spec, name = object_at(obj, "spec"), string_at(obj, "metadata", "name")
    kind = string_at(spec, "type")
    errors = []
    if _KEEPS_ZERO_SHARES in object_at(obj, "metadata", "annotations"):
        why = f"annotation '{_KEEPS_ZERO_SHARES}' is forbidden"
        errors.append(forbidden("metadata.annotations", why))
    if (kind == "Exempt") != (name == _EXEMPT):
        why = reworded(
            34,
            "type must be 'Exempt' if and only if name is 'exempt'",
            "must be 'Exempt' if and only if `name` is 'exempt'",
        )
        errors.append(invalid("spec.type", kind, why))
    if kind not in ("Exempt", "Limited"):
        return [*errors, _type_error("spec.type", kind, ["Exempt", "Limited"])]
    limited = member(spec, "limited")
    if kind == "Exempt":
        if limited is not None:
            errors.append(forbidden("spec.limited", "must be nil if the type is not Limited"))
        return errors + _share_errors(object_at(spec, "exempt"), "spec.exempt")
    if member(spec, "exempt") is not None:
        errors.append(forbidden("spec.exempt", "must be nil if the type is Limited"))
    if limited is None:
        return [*errors, required("spec.limited", "must not be empty when type is Limited")]
    return errors + _limited_errors(limited, "spec.limited")


def _share_errors(given: JsonObject, path: str) -> list[FieldError]:
    errors = []
    shares, lent = (
        integer_at(given, "nominalConcurrencyShares"),
        integer_at(given, "lendablePercent"),
    )
    if shares < 0:
        where = f"{path}.nominalConcurrencyShares"
        errors.append(invalid(where, shares, "must be a non-negative integer"))
    if not 0 <= lent <= 100:  # noqa: PLR2004 - percent
        why = "must be between 0 and 100, inclusive"
        errors.append(invalid(f"{path}.lendablePercent", lent, why))
    return errors


def _limited_errors(limited: JsonObject, path: str) -> list[FieldError]:
    before = _share_errors(limited, path)
    shares = [error for error in before if error.path.endswith("Shares")]
    lent = [error for error in before if error not in shares]
    errors = [*shares, *_response_errors(object_at(limited, "limitResponse"), path), *lent]
    borrowed = member(limited, "borrowingLimitPercent")
    if borrowed is not None and borrowed < 0:
        why = "if specified, must be a non-negative integer"
        errors.append(invalid(f"{path}.borrowingLimitPercent", borrowed, why))
    return errors


def _response_errors(response: JsonObject, path: str) -> list[FieldError]:
    kind, queuing = string_at(response, "type"), member(response, "queuing")
    where = f"{path}.limitResponse.queuing"
    if kind not in ("Queue", "Reject"):
        return [_type_error(f"{path}.limitResponse.type", kind, ["Queue", "Reject"])]
    if kind == "Reject":
        why = "must be nil if limited.limitResponse.type is not Limited"
        return [forbidden(where, why)] if queuing is not None else []
    if queuing is None:
        why = "must not be empty if limited.limitResponse.type is Limited"
        return [required(where, why)]
    return _queuing_errors(queuing, where)


def _queuing_errors(queuing: JsonObject, path: str) -> list[FieldError]:
    errors = [
        invalid(f"{path}.{name}", queuing[name], "must be positive")
        for name in ("queueLengthLimit", "queues", "handSize")
        if queuing[name] <= 0
    ]
    queues, hand = queuing["queues"], queuing["handSize"]
    if queues > QUEUES_MAX:
        why = f"must not be greater than {QUEUES_MAX}"
        errors.append(invalid(f"{path}.queues", queues, why))
    where = f"{path}.handSize"
    if hand > queues:
        errors.append(invalid(where, hand, f"should not be greater than queues ({queues})"))
    elif hand > 0 and math.ceil(math.log2(queues) * hand) > HASH_BITS_MAX:
        why = (
            f"required entropy bits of deckSize {queues} and handSize {hand} should not be greater"
            f" than {HASH_BITS_MAX}"
        )
        errors.append(invalid(where, hand, why))
    return errors


CHECKS: Mapping[tuple[str, str], Callable[[JsonObject], list[FieldError]]] = {
    ("apiregistration.k8s.io", "APIService"): _api_service,
    ("flowcontrol.apiserver.k8s.io", "FlowSchema"): _flow_schema,
    ("flowcontrol.apiserver.k8s.io", "PriorityLevelConfiguration"): _priority_level,
}
STATUS_CHECKS = {
    ("apiregistration.k8s.io", "APIService"): checker(_api_service_status),
    ("flowcontrol.apiserver.k8s.io", "FlowSchema"): checker(_flow_control_status),
    ("flowcontrol.apiserver.k8s.io", "PriorityLevelConfiguration"): checker(_flow_control_status),
}
