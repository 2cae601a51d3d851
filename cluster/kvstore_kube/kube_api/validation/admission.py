"""Validates admission policies and their bindings."""

import re

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.admission.expressions import Use
from kvstore_kube.kube_api.admission.matching import GROUP
from kvstore_kube.kube_api.go_syntax import go_list
from kvstore_kube.kube_api.validation.admission_expressions import Expressions
from kvstore_kube.kube_api.validation.fields import Field, checker, reworded
from kvstore_kube.kube_api.validation.formats import check_conditions
from kvstore_kube.kube_api.validation.webhooks import (
    FAILURE_POLICIES,
    MATCH_POLICIES,
    OPERATIONS,
    REINVOCATION_POLICIES,
    check_match_conditions,
    check_rule,
)

_ANNOTATIONS_MAX = 20
_ANNOTATION_BYTES_MAX = 5 << 10
_IDENTIFIER = re.compile(r"[A-Za-z_]\w*", re.ASCII)
_RESERVED = frozenset(
    {
        *("as", "break", "const", "continue", "else", "false", "for", "function", "if", "import"),
        *("in", "let", "loop", "namespace", "null", "package", "return", "true", "var", "void"),
        "while",
    }
)
_PATH_STEPS = re.compile(
    r"""(?:(?:\.|[^\W\d])[^\s.,\[\]$@{}]*|\[[^\]]*\]|"[^"]*"|'[^']*'|[-+\w @$])*"""
)
_UNCLOSED = {"[": "unterminated array"} | dict.fromkeys("\"'", "unterminated quoted string")
_PATCHES: dict[str, Use] = {"ApplyConfiguration": "applyConfiguration", "JSONPatch": "jsonPatch"}
_MUTATED_OPERATIONS = tuple(operation for operation in OPERATIONS if operation != "DELETE")


def _is_given(field: Field, detail: str = "") -> bool:
    return field.holding(field.text.strip()).require(detail)


def _policy(spec: Field, *, is_mutating: bool) -> Expressions:
    """Check what both kinds of policy have, and return the scope of their other expressions."""
    if spec["failurePolicy"].require_set():
        spec["failurePolicy"].one_of(FAILURE_POLICIES)
    if spec["paramKind"].is_set:
        _param_kind(spec["paramKind"])
    constraints = spec["matchConstraints"]
    if constraints.require_set():
        _matched_resources(constraints)
        constraints["resourceRules"].require()
        if is_mutating:
            _mutated_operations(constraints["resourceRules"])
    expressions = Expressions(has_params=spec["paramKind"].is_set)
    check_match_conditions(spec["matchConditions"], expressions)
    for variable in spec["variables"]:
        name = variable["name"]
        is_identifier = _IDENTIFIER.fullmatch(name.text) and name.text not in _RESERVED
        if _is_given(name, "name is not specified") and not is_identifier:
            name.invalid(reworded(34, "name is not", "must be") + " a valid CEL identifier")
        if _is_given(variable["expression"], "expression is not specified"):
            expressions.declare(name.text, variable["expression"])
    return expressions


def _param_kind(kind: Field) -> None:
    api_version = kind["apiVersion"]
    group, _, version = api_version.text.rpartition("/")
    if "/" in group:
        api_version.invalid(f"unexpected GroupVersion string: {api_version.text}")
    elif api_version.require():
        if group and (problems := names.dns_subdomain(group)):
            api_version.invalid(",".join(problems), group)
        if not version:
            api_version.invalid("version must be specified")
        elif problems := names.dns_1035_label(version):
            api_version.invalid(",".join(problems), version)
    if kind["kind"].require() and (problems := names.dns_1035_label(kind["kind"].text.lower())):
        why = f"may have mixed case, but should otherwise match: {','.join(problems)}"
        kind["kind"].invalid(why)


def _matched_resources(resources: Field) -> None:
    if resources["matchPolicy"].require_set():
        resources["matchPolicy"].one_of(MATCH_POLICIES)
    resources["namespaceSelector"].selector()
    resources["objectSelector"].selector()
    for rule in (*resources["resourceRules"], *resources["excludeResourceRules"]):
        seen: set[str] = set()
        for name in rule["resourceNames"]:
            name.follows(names.path_segment)
            name.unique(seen)
        check_rule(rule)


def _mutated_operations(rules: Field) -> None:
    for rule in rules:
        for operation in rule["operations"]:
            operation.at(f"{rules.path}.operations").one_of(_MUTATED_OPERATIONS)


def _validating_policy(new: Field, _: Field) -> None:
    spec = new["spec"]
    expressions = _policy(spec, is_mutating=False)
    validations, annotations = spec["validations"], spec["auditAnnotations"]
    if not validations and not annotations:
        for field in (validations, annotations):
            field.missing("validations or auditAnnotations must contain at least one item")
    for validation in validations:
        _validation(validation, expressions)
    if len(annotations) > _ANNOTATIONS_MAX:
        annotations.invalid(f"must not have more than {_ANNOTATIONS_MAX} auditAnnotations")
    name, seen = new["metadata"]["name"].text, set[str]()
    for annotation in annotations:
        key, value = annotation["key"], annotation["valueExpression"]
        if name:
            key.holding(f"{name}/{key.text}").follows(names.qualified_name)
        else:
            key.invalid("requires metadata.name be non-empty")
        if len(value.text.strip().encode()) > _ANNOTATION_BYTES_MAX:
            value.missing(f"must not exceed {_ANNOTATION_BYTES_MAX} bytes in length")
        elif _is_given(value, "valueExpression is not specified"):
            expressions.check(value, "annotation")
        key.unique(seen)


def _validation(validation: Field, expressions: Expressions) -> None:
    if _is_given(validation["expression"], "expression is not specified"):
        expressions.check(validation["expression"], "validation")
    computed, message = validation["messageExpression"], validation["message"]
    if computed.text.strip():
        expressions.check(computed, "message")
    elif computed:
        computed.invalid("must be non-empty if specified")
    subject = reworded(34, "message ")
    if message and not message.text.strip():
        message.invalid(f"{subject}must be non-empty if specified")
    elif re.search(r"[\n\r]", message.text.strip()):
        message.invalid(f"{subject}must not contain line breaks")
    validation["reason"].one_of_if_set(("Forbidden", "Invalid", "RequestEntityTooLarge"))


def _path_error(text: str) -> str:
    """Return why a JSONPath cannot be split into its steps, or an empty string."""
    steps = _PATH_STEPS.match(text)
    assert steps is not None, "it may be empty"
    stray = text[steps.end() :][:1]
    if stray in ("", "}"):
        return ""
    return _UNCLOSED.get(stray, f"unrecognized character in action: U+{ord(stray):04X} '{stray}'")


def _validating_policy_status(new: Field, _: Field) -> None:
    for warning in new["status"]["typeChecking"]["expressionWarnings"]:
        warning["warning"].require()
        reference = warning["fieldRef"].holding(warning["fieldRef"].text.strip())
        if reference.require() and (problem := _path_error(reference.text)):
            reference.invalid(f"invalid JSONPath: {problem}")
    check_conditions(new["status"]["conditions"])


def _mutating_policy(new: Field, _: Field) -> None:
    spec = new["spec"]
    expressions = _policy(spec, is_mutating=True)
    spec["mutations"].require("mutations must contain at least one item")
    for mutation in spec["mutations"]:
        if mutation["patchType"].require() and mutation["patchType"].one_of(_PATCHES):
            _mutation(mutation, expressions)
    if spec["reinvocationPolicy"].require():
        spec["reinvocationPolicy"].one_of(REINVOCATION_POLICIES)


def _mutation(mutation: Field, expressions: Expressions) -> None:
    kind = mutation["patchType"].text
    use = _PATCHES[kind]
    if mutation[use].require_set(f"must be specified when patchType is {kind}"):
        expression = mutation[use]["expression"]
        if _is_given(expression):
            expressions.check(expression.holding(expression.text.strip()), use)
    for other in _PATCHES.values():
        if other != use and mutation[other].is_set:
            why = f"must not be specified when patchType is {kind}"
            mutation[other].invalid(why, f"{{{other}}}")


def _binding(spec: Field) -> None:
    spec["policyName"].require_name(names.dns_subdomain)
    if spec["paramRef"].is_set:
        _param_reference(spec["paramRef"])
    if spec["matchResources"].is_set:
        _matched_resources(spec["matchResources"])


def _param_reference(reference: Field) -> None:
    name, selector = reference["name"], reference["selector"]
    name.follows(names.path_segment)
    if name and selector.is_set:
        name.forbidden("name and selector are mutually exclusive")
    selector.selector()
    if name and selector.is_set:
        selector.forbidden("name and selector are mutually exclusive")
    if not name and not selector.is_set:
        reference.missing("one of name or selector must be specified")
    if reference["parameterNotFoundAction"].require():
        reference["parameterNotFoundAction"].one_of(("Deny", "Allow"))


def _validating_binding(new: Field, _: Field) -> None:
    _binding(new["spec"])
    actions, seen = new["spec"]["validationActions"], set[str]()
    for action in actions:
        action.one_of(("Audit", "Deny", "Warn"))
        action.unique(seen)
    if {"Deny", "Warn"} <= seen:
        why = (
            "must not contain both Deny and Warn (repeating the same validation failure information"
            " in the API response and headers serves no purpose)"
        )
        actions.invalid(why, go_list(actions.items, "admissionregistration.ValidationAction"))
    actions.require("at least one validation action is required")


def _mutating_binding(new: Field, _: Field) -> None:
    _binding(new["spec"])
    _mutated_operations(new["spec"]["matchResources"]["resourceRules"])


WRITE_CHECKS = {
    (GROUP, "ValidatingAdmissionPolicy"): checker(_validating_policy),
    (GROUP, "ValidatingAdmissionPolicyBinding"): checker(_validating_binding),
    (GROUP, "MutatingAdmissionPolicy"): checker(_mutating_policy),
    (GROUP, "MutatingAdmissionPolicyBinding"): checker(_mutating_binding),
}
STATUS_CHECKS = {(GROUP, "ValidatingAdmissionPolicy"): checker(_validating_policy_status)}
