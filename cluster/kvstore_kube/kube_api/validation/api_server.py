"""Validates the kinds that configure the API server: APIServices and flow control."""

import base64
import math

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.go_syntax import go_struct
from kvstore_kube.kube_api.objects import quoted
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
_DISTINGUISHERS = ("ByNamespace", "ByUser")
_SUBJECTS = {"ServiceAccount": "serviceAccount", "User": "user", "Group": "group"}


def _api_service(new: Field, _: Field) -> None:
    spec, name = new["spec"], new["metadata"]["name"]
    group, version = spec["group"], spec["version"]
    wanted = f"{version.text}.{group.text}"
    if name and name.text != wanted:
        name.invalid(f'must be `spec.version+"."+spec.group`: {quoted(wanted)}')
    if group:
        group.follows(names.dns_subdomain)
    elif version.text != "v1":
        group.missing("only v1 may have an empty group and it better be legacy kube")
    version.follows(names.dns_1035_label)
    for priority, limit in (
        (spec["groupPriorityMinimum"], GROUP_PRIORITY_MAX),
        (spec["versionPriority"], VERSION_PRIORITY_MAX),
    ):
        if not 0 < priority.number <= limit:
            priority.invalid(f"must be positive and less than {limit}", priority.number)
    _service(spec)


def _service(spec: Field) -> None:
    service, bundle, skips = spec["service"], spec["caBundle"], spec["insecureSkipTLSVerify"]
    if not service.is_set:
        if bundle:
            size = len(base64.b64decode(bundle.text))
            bundle.invalid("local APIServices may not have a caBundle", f"{size} bytes")
        if skips:
            skips.invalid("local APIServices may not have insecureSkipTLSVerify")
        return
    service["namespace"].require()
    service["name"].require()
    check_service_port(service["port"])
    if skips and bundle:
        skips.invalid("may not be true if caBundle is present")


def _api_service_status(new: Field, _: Field) -> None:
    for condition in new["status"]["conditions"]:
        condition["status"].one_of(("True", "False", "Unknown"))


def _flow_control_status(new: Field, _: Field) -> None:
    seen: set[str] = set()
    for condition in new["status"]["conditions"]:
        condition["type"].unique(seen)
        condition["type"].require(reworded(34, "must not be empty"))


def _has_type(union: Field, allowed: tuple[str, ...]) -> bool:
    return (not release.since(36) or union["type"].require()) and union["type"].one_of(allowed)


def _flow_schema(new: Field, _: Field) -> None:
    spec = new["spec"]
    precedence, method = spec["matchingPrecedence"], spec["distinguisherMethod"]
    if precedence.number <= 0:
        precedence.invalid("must be a positive value", precedence.number)
    if precedence.number > PRECEDENCE_MAX:
        precedence.invalid(f"must not be greater than {PRECEDENCE_MAX}")
    if precedence.number == 1 and new["metadata"]["name"].text != _EXEMPT:
        precedence.invalid("only the schema named 'exempt' may have matchingPrecedence 1")
    if method.is_set and method["type"].text not in _DISTINGUISHERS:
        shown = go_struct("flowcontrol.FlowDistinguisherMethod", Type=method["type"].text)
        method["type"].unsupported(_DISTINGUISHERS, shown)
    level = spec["priorityLevelConfiguration"]["name"]
    level.require_name(names.dns_subdomain, "must reference a priority level")
    for rule in spec["rules"]:
        rule["subjects"].require("subjects must contain at least one value")
        for subject in rule["subjects"]:
            _subject(subject)
        if not rule["resourceRules"] and not rule["nonResourceRules"]:
            rule.missing("at least one of resourceRules and nonResourceRules has to be non-empty")
        for resource_rule in rule["resourceRules"]:
            _resource_rule(resource_rule)
        for path_rule in rule["nonResourceRules"]:
            _path_rule(path_rule)


def _subject(subject: Field) -> None:
    if not subject["kind"].one_of(sorted(_SUBJECTS)):
        return
    kind = subject["kind"].text
    given = subject[_SUBJECTS[kind]]
    if given.require_set(f"{_SUBJECTS[kind]} is required when subject kind is '{kind}'"):
        given["name"].require()
        if kind == "ServiceAccount":
            if given["name"].text not in ("", "*"):
                given["name"].follows(names.dns_subdomain)
            why = "must specify namespace for service account"
            given["namespace"].require_name(names.dns_label, why)
    for other_kind, name in _SUBJECTS.items():
        if other_kind != kind and subject[name].is_set:
            subject[name].forbidden(f"{name} is forbidden when subject kind is not '{other_kind}'")


def _has_wildcard(values: Field, what: str) -> bool:
    """Whether a list has `*`, which must then be alone."""
    if "*" in values.items and len(values) > 1:
        values.invalid(f"if '*' is present, must not specify other {what}")
    return "*" in values.items


def _verbs(verbs: Field) -> None:
    verbs.require("verbs must contain at least one value")
    if not _has_wildcard(verbs, "verbs") and not set(verbs.items) <= set(_VERBS):
        verbs.unsupported(_VERBS)


def _resource_rule(rule: Field) -> None:
    _verbs(rule["verbs"])
    for name, noun in (("apiGroups", "api group"), ("resources", "resource")):
        rule[name].require(f"resource rules must supply at least one {noun}")
        _has_wildcard(rule[name], f"{noun}s")
    namespaces = rule["namespaces"]
    if not rule["clusterScope"]:
        why = "resource rules that are not cluster scoped must supply at least one namespace"
        namespaces.require(why)
    if not _has_wildcard(namespaces, "namespaces"):
        before = "each member of this list must be '*' or a DNS-1123 label; "
        for namespace in namespaces:
            for problem in names.dns_label(namespace.text):
                namespace.invalid(before + problem)


def _path_rule(rule: Field) -> None:
    _verbs(rule["verbs"])
    urls = rule["nonResourceURLs"]
    urls.require("nonResourceURLs must contain at least one value")
    if not _has_wildcard(urls, "non-resource URLs"):
        for url in urls:
            if why := _url_error(url.text):
                url.invalid(why)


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


def _priority_level(new: Field, _: Field) -> None:
    spec, annotations = new["spec"], new["metadata"]["annotations"]
    limited, exempt, is_exempt = spec["limited"], spec["exempt"], spec["type"].text == "Exempt"
    if annotations[_KEEPS_ZERO_SHARES].is_set:
        annotations.forbidden(f"annotation '{_KEEPS_ZERO_SHARES}' is forbidden")
    if is_exempt != (new["metadata"]["name"].text == _EXEMPT):
        why = reworded(
            34,
            "type must be 'Exempt' if and only if name is 'exempt'",
            "must be 'Exempt' if and only if `name` is 'exempt'",
        )
        spec["type"].invalid(why, spec["type"].text)
    if not _has_type(spec, ("Exempt", "Limited")):
        return
    if is_exempt:
        if limited.is_set:
            limited.forbidden("must be nil if the type is not Limited")
        _shares(exempt)
        return
    if exempt.is_set:
        exempt.forbidden("must be nil if the type is Limited")
    if limited.require_set("must not be empty when type is Limited"):
        _shares(limited, limited["limitResponse"])
        if (borrowed := limited["borrowingLimitPercent"]).number < 0:
            borrowed.invalid("if specified, must be a non-negative integer")


def _shares(level: Field, response: Field | None = None) -> None:
    """Check the shares of a level; the errors of its `response` come between theirs."""
    shares, lent = level["nominalConcurrencyShares"], level["lendablePercent"]
    if shares.number < 0:
        shares.invalid("must be a non-negative integer")
    if response is not None and _has_type(response, ("Queue", "Reject")):
        queuing = response["queuing"]
        if response["type"].text == "Reject":
            if queuing.is_set:
                queuing.forbidden("must be nil if limited.limitResponse.type is not Limited")
        elif queuing.require_set("must not be empty if limited.limitResponse.type is Limited"):
            _queuing(queuing)
    if not 0 <= lent.number <= 100:  # noqa: PLR2004 - percent
        lent.invalid("must be between 0 and 100, inclusive")


def _queuing(queuing: Field) -> None:
    for name in ("queueLengthLimit", "queues", "handSize"):
        if queuing[name].number <= 0:
            queuing[name].invalid("must be positive")
    queues, hand = queuing["queues"].number, queuing["handSize"].number
    if queues > QUEUES_MAX:
        queuing["queues"].invalid(f"must not be greater than {QUEUES_MAX}")
    if hand > queues:
        queuing["handSize"].invalid(f"should not be greater than queues ({queues})")
    elif hand > 0 and math.ceil(math.log2(queues) * hand) > HASH_BITS_MAX:
        queuing["handSize"].invalid(
            f"required entropy bits of deckSize {queues} and handSize {hand} should not be greater"
            f" than {HASH_BITS_MAX}"
        )


CHECKS = {
    ("apiregistration.k8s.io", "APIService"): checker(_api_service),
    ("flowcontrol.apiserver.k8s.io", "FlowSchema"): checker(_flow_schema),
    ("flowcontrol.apiserver.k8s.io", "PriorityLevelConfiguration"): checker(_priority_level),
}
STATUS_CHECKS = {
    ("apiregistration.k8s.io", "APIService"): checker(_api_service_status),
    ("flowcontrol.apiserver.k8s.io", "FlowSchema"): checker(_flow_control_status),
    ("flowcontrol.apiserver.k8s.io", "PriorityLevelConfiguration"): checker(_flow_control_status),
}
