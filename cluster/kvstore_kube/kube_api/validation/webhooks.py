"""Validates webhook configurations, and the rules and conditions that policies share with them."""

import re

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.admission.matching import GROUP
from kvstore_kube.kube_api.go_syntax import go_list
from kvstore_kube.kube_api.objects import quoted
from kvstore_kube.kube_api.validation.admission_expressions import Expressions
from kvstore_kube.kube_api.validation.fields import Field, checker, reworded
from kvstore_kube.kube_api.validation.formats import check_domain, check_service_port

FAILURE_POLICIES = ("Fail", "Ignore")
MATCH_POLICIES = ("Equivalent", "Exact")
REINVOCATION_POLICIES = ("IfNeeded", "Never")
OPERATIONS = ("*", "CONNECT", "CREATE", "DELETE", "UPDATE")
_TIMEOUT_S_MAX = 30
_CONDITIONS_MAX = 64
_FORM = "; desired format: https://host[/path]"
_URL = re.compile(
    r"(?:(?P<scheme>[A-Za-z][-+.A-Za-z0-9]*):)?(?://(?:(?P<user>[^/?#]*)@)?(?P<host>[^/?#]*))?"
    r"(?P<path>[^?#]*)(?:\?(?P<query>[^#]*))?(?:#(?P<fragment>.*))?",
    re.DOTALL,
)


def _configuration(new: Field, _: Field) -> None:
    seen: set[str] = set()
    for webhook in new["webhooks"]:
        _webhook(webhook)
        _review_versions(webhook["admissionReviewVersions"])
        if webhook["name"]:
            webhook["name"].unique(seen)


def _webhook(webhook: Field) -> None:
    if webhook["name"].require():
        check_domain(webhook["name"], segments_min=3)
    for rule in webhook["rules"]:
        check_rule(rule)
    webhook["failurePolicy"].one_of_if_set(FAILURE_POLICIES)
    webhook["matchPolicy"].one_of_if_set(MATCH_POLICIES)
    if webhook["sideEffects"].require_set("must specify one of None, NoneOnDryRun"):
        webhook["sideEffects"].one_of(("None", "NoneOnDryRun"))
    timeout = webhook["timeoutSeconds"]
    if timeout.is_set and not 1 <= timeout.number <= _TIMEOUT_S_MAX:
        timeout.invalid("the timeout value must be between 1 and 30 seconds")
    webhook["namespaceSelector"].selector()
    webhook["objectSelector"].selector()
    webhook["reinvocationPolicy"].one_of_if_set(REINVOCATION_POLICIES)
    client = webhook["clientConfig"]
    if client["url"].is_set == client["service"].is_set:
        client.missing("exactly one of url or service is required")
    elif client["url"].is_set:
        check_url(client["url"])
    else:
        check_service(client["service"])
    check_match_conditions(webhook["matchConditions"], Expressions(has_params=False))


def _review_versions(versions: Field) -> None:
    if not versions.require("must specify one of v1, v1beta1"):
        return
    seen = set()
    for version in versions:
        if version.text in seen:
            version.invalid("duplicate version")
        else:
            version.follows(names.dns_1035_label)
        seen.add(version.text)
    if not seen & {"v1", "v1beta1"}:
        versions.invalid("must include at least one of v1, v1beta1")


def check_url(url: Field) -> None:
    """Check the URL of a webhook."""
    match = _URL.fullmatch(url.text)
    assert match is not None, "every part is optional"
    parts = match.groupdict("")
    if problem := _syntax_error(url.text, parts):
        url.missing(f"url must be a valid URL: parse {quoted(url.text)}: {problem}{_FORM}")
        return
    if (scheme := parts["scheme"].lower()) != "https":
        url.invalid(f"'https' is the only allowed URL scheme{_FORM}", scheme)
    if not parts["host"]:
        url.invalid(f"host must be specified{_FORM}", "")
    if match["user"] is not None:
        url.invalid("user information is not permitted in the URL", parts["user"])
    if parts["fragment"]:
        url.invalid("fragments are not permitted in the URL", parts["fragment"])
    if parts["query"]:
        url.invalid("query parameters are not permitted in the URL", parts["query"])


def _syntax_error(text: str, parts: dict[str, str]) -> str:
    """Return why Go cannot parse a URL, or an empty string."""
    host = parts["host"]
    port = re.search(r":[^:\]]*$", host)
    stray = re.search(r"[ \\^`{|}]", host)
    escape = re.search(r"%(?![0-9A-Fa-f]{2}).{0,2}", parts["path"])
    is_relative = not parts["scheme"] and not host
    problems = (
        re.search(r"[\x00-\x1f\x7f]", text) and "net/url: invalid control character in URL",
        text.startswith(":") and "missing protocol scheme",
        is_relative
        and ":" in parts["path"].partition("/")[0]
        and "first path segment in URL cannot contain colon",
        host.startswith("[") and "]" not in host and "missing ']' in host",
        port and re.search("[^0-9]", port[0][1:]) and f"invalid port {quoted(port[0])} after host",
        stray and f"invalid character {quoted(stray[0])} in host name",
        escape and f"invalid URL escape {quoted(escape[0])}",
    )
    return next((problem for problem in problems if isinstance(problem, str)), "")


def check_service(service: Field) -> None:
    """Check the reference to a webhook's Service."""
    # Kubernetes reports a missing name under `namespace`, and the reverse.
    for reported, read in (("name", "namespace"), ("namespace", "name")):
        if not service[read]:
            service[reported].missing(reworded(34, f"service {reported} is required"))
    check_service_port(service["port"])
    path = service["path"]
    if path.text in ("", "/"):
        return
    if not path.text.startswith("/"):
        path.invalid("must start with a '/'")
    for index, segment in enumerate(path.text[1:].removesuffix("/").split("/")):
        if not segment:
            path.invalid(f"segment[{index}] may not be empty")
            continue
        for problem in names.dns_subdomain(segment):
            path.invalid(f"segment[{index}]: {problem}")


def check_match_conditions(conditions: Field, expressions: Expressions) -> None:
    """Check the `matchConditions` of a webhook or a policy."""
    conditions.items_max(_CONDITIONS_MAX)
    seen: set[str] = set()
    for condition in conditions:
        expression = condition["expression"].holding(condition["expression"].text.strip())
        if expression.require():
            expressions.check(expression, "condition")
        if condition["name"].require():
            condition["name"].follows(names.qualified_name)
            condition["name"].unique(seen)


def check_rule(rule: Field) -> None:
    """Check the operations and resources that a webhook or a policy applies to."""
    _wildcard_list(rule["operations"], "operations", "admissionregistration.OperationType")
    for operation in rule["operations"]:
        operation.one_of(OPERATIONS)
    _wildcard_list(rule["apiGroups"], "API groups")
    _wildcard_list(rule["apiVersions"], "API versions")
    for version in rule["apiVersions"]:
        version.require()
    _resources(rule["resources"])
    rule["scope"].one_of_if_set(("*", "Cluster", "Namespaced"))


def _wildcard_list(field: Field, what: str, go_type: str = "string") -> None:
    if field.require() and len(field) > 1 and "*" in field.items:
        why = f"if '*' is present, must not specify other {what}"
        field.invalid(why, go_list(field.items, go_type))


def _resources(resources: Field) -> None:
    resources.require()
    earlier, last_plain = set[str](), "*"
    for pattern in resources:
        resource, slash, subresource = pattern.text.partition("/")
        if pattern.require() and not slash:
            last_plain = resource  # as in Kubernetes, a name before `*` goes unnoticed
        for wildcard in (f"{resource}/*", f"*/{subresource}"):
            if slash and wildcard in earlier:
                pattern.invalid(f"if '{wildcard}' is present, must not specify {pattern.text}")
        earlier.add(pattern.text)
    if len(resources) > 1 and "*/*" in earlier:
        resources.invalid("if '*/*' is present, must not specify other resources")
    if "*" in earlier and last_plain != "*":
        why = "if '*' is present, must not specify other resources without subresources"
        resources.invalid(why)


WRITE_CHECKS = {
    (GROUP, "MutatingWebhookConfiguration"): checker(_configuration),
    (GROUP, "ValidatingWebhookConfiguration"): checker(_configuration),
}
