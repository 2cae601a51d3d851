"""Validates webhook configurations, admission policies and their bindings."""

import re
from collections.abc import Callable, Iterable, Mapping

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.admission.matching import GROUP
from kvstore_kube.kube_api.admission.policies import CODES
from kvstore_kube.kube_api.cel import authorizer_functions
from kvstore_kube.kube_api.cel.expressions import ExpressionSyntaxError, compiled
from kvstore_kube.kube_api.field_errors import (
    FieldError,
    duplicate,
    forbidden,
    invalid,
    not_supported,
    required,
)
from kvstore_kube.kube_api.go_syntax import go_list
from kvstore_kube.kube_api.objects import (
    JsonObject,
    integer_at,
    list_at,
    member,
    object_at,
    string_at,
)
from kvstore_kube.kube_api.validation.checks import choice_errors, named_errors, selector_errors

_TIMEOUT_S_MAX = 30
_OPERATIONS = ("CONNECT", "CREATE", "DELETE", "UPDATE", "*")
_CONDITION = frozenset({"object", "oldObject", "request", "authorizer"})
_VALIDATION = _CONDITION | {"namespaceObject", "variables"}
_IDENTIFIER = re.compile(r"[A-Za-z_]\w*", re.ASCII)
_EMPTY = "validations or auditAnnotations must contain at least one item"
_EITHER = "name and selector are mutually exclusive"


def _webhook_name(name: str) -> list[str]:
    problems = names.dns_subdomain(name)
    if not problems and name.count(".") < 2:  # noqa: PLR2004
        return ["should be a domain with at least three segments separated by dots"]
    return problems


def _version_errors(versions: list[str], path: str) -> list[FieldError]:
    if not versions:
        return [required(path, "must specify one of v1, v1beta1")]
    errors = [
        invalid(f"{path}[{index}]", version, one)
        for index, version in enumerate(versions)
        for one in names.dns_1035_label(version)
    ]
    if not {"v1", "v1beta1"} & set(versions):
        why = "must include at least one of v1, v1beta1"
        errors.append(invalid(path, go_list(versions), why))
    return errors


def _webhooks(obj: JsonObject) -> list[FieldError]:
    webhooks = list_at(obj, "webhooks")
    errors = named_errors(webhooks, "webhooks", _webhook_name)
    for index, webhook in enumerate(webhooks):
        path = f"webhooks[{index}]"
        versions = list_at(webhook, "admissionReviewVersions")
        errors += _version_errors(versions, f"{path}.admissionReviewVersions")
        for at, rule in enumerate(list_at(webhook, "rules")):
            errors += _rule_errors(rule, f"{path}.rules[{at}]")
        effects = member(webhook, "sideEffects")
        if effects is None:
            why = "must specify one of None, NoneOnDryRun"
            errors.append(required(f"{path}.sideEffects", why))
        elif effects not in ("None", "NoneOnDryRun"):
            errors.append(not_supported(f"{path}.sideEffects", effects, ("None", "NoneOnDryRun")))
        timeout = integer_at(webhook, "timeoutSeconds", default=1)
        if not 1 <= timeout <= _TIMEOUT_S_MAX:
            why = "the timeout value must be between 1 and 30 seconds"
            errors.append(invalid(f"{path}.timeoutSeconds", timeout, why))
        client = object_at(webhook, "clientConfig")
        if bool(string_at(client, "url")) == bool(member(client, "service")):
            why = "exactly one of url or service is required"
            errors.append(required(f"{path}.clientConfig", why))
        elif member(client, "service") is not None:
            errors += [
                required(f"{path}.clientConfig.service.{name}", f"service {name} is required")
                for name in ("name", "namespace")
                if not string_at(client, "service", name)
            ]
        conditions = list_at(webhook, "matchConditions")
        errors += _condition_errors(conditions, f"{path}.matchConditions", _CONDITION)
    return errors


def _expression_errors(
    text: str, path: str, variables: frozenset[str], *, missing: str = "expression is not specified"
) -> list[FieldError]:
    if not text.strip():
        return [required(path, missing)]
    try:
        compiled(text, variables, authorizer_functions.NAMES)
    except ExpressionSyntaxError as error:
        return [invalid(path, text, f"compilation failed: {error}")]
    return []


def _condition_errors(
    conditions: Iterable[JsonObject], path: str, variables: frozenset[str]
) -> list[FieldError]:
    errors = named_errors(conditions, path, names.qualified_name)
    for index, condition in enumerate(conditions):
        where, text = f"{path}[{index}].expression", string_at(condition, "expression")
        errors += _expression_errors(text, where, variables, missing="")
    return errors


def _policy(obj: JsonObject) -> list[FieldError]:
    spec = object_at(obj, "spec")
    errors = choice_errors(spec, "spec", "failurePolicy", ("Fail", "Ignore"))
    params = frozenset({"params"} if spec.get("paramKind") else ())
    for name in ("apiVersion", "kind") if params else ():
        if not string_at(spec, "paramKind", name):
            errors.append(required(f"spec.paramKind.{name}"))
    constraints = member(spec, "matchConstraints")
    if constraints is None:
        errors.append(required("spec.matchConstraints"))
    else:
        errors += _resource_errors(constraints, "spec.matchConstraints")
        if not list_at(constraints, "resourceRules"):
            errors.append(required("spec.matchConstraints.resourceRules"))
    conditions = list_at(spec, "matchConditions")
    errors += _condition_errors(conditions, "spec.matchConditions", _CONDITION | params)
    variables = _VALIDATION | params
    for index, variable in enumerate(list_at(spec, "variables")):
        where, name = f"spec.variables[{index}]", string_at(variable, "name")
        if not name.strip():
            errors.append(required(f"{where}.name", "name is not specified"))
        elif not _IDENTIFIER.fullmatch(name):
            errors.append(invalid(f"{where}.name", name, "name is not a valid CEL identifier"))
        text = string_at(variable, "expression")
        errors += _expression_errors(text, f"{where}.expression", variables)
    validations, annotations = list_at(spec, "validations"), list_at(spec, "auditAnnotations")
    if not validations and not annotations:
        errors += [required("spec.validations", _EMPTY), required("spec.auditAnnotations", _EMPTY)]
    for index, validation in enumerate(validations):
        errors += _validation_errors(validation, f"spec.validations[{index}]", variables)
    return errors + _annotation_errors(annotations, "spec.auditAnnotations", variables)


def _validation_errors(
    validation: JsonObject, path: str, variables: frozenset[str]
) -> list[FieldError]:
    text, message = string_at(validation, "expression"), string_at(validation, "message")
    errors = _expression_errors(text, f"{path}.expression", variables)
    message_expression = string_at(validation, "messageExpression")
    if message_expression.strip():
        errors += _expression_errors(message_expression, f"{path}.messageExpression", variables)
    elif message_expression:
        why = "must be non-empty if specified"
        errors.append(invalid(f"{path}.messageExpression", message_expression, why))
    if message and not message.strip():
        errors.append(invalid(f"{path}.message", message, "message must be non-empty if specified"))
    elif "\n" in message.strip():
        errors.append(invalid(f"{path}.message", message, "message must not contain line breaks"))
    return errors + choice_errors(validation, path, "reason", sorted(CODES), is_required=False)


def _annotation_errors(
    annotations: Iterable[JsonObject], path: str, variables: frozenset[str]
) -> list[FieldError]:
    errors, seen = [], set()
    for index, annotation in enumerate(annotations):
        where, key = f"{path}[{index}]", string_at(annotation, "key")
        errors += [invalid(f"{where}.key", key, one) for one in names.qualified_name(f"a/{key}")]
        if key in seen:
            errors.append(duplicate(f"{where}.key", key))
        seen.add(key)
        errors += _expression_errors(
            string_at(annotation, "valueExpression"),
            f"{where}.valueExpression",
            variables,
            missing="valueExpression is not specified",
        )
    return errors


def _resource_errors(resources: JsonObject, path: str) -> list[FieldError]:
    errors = choice_errors(resources, path, "matchPolicy", ("Equivalent", "Exact"))
    for name in ("namespaceSelector", "objectSelector"):
        errors += selector_errors(member(resources, name), f"{path}.{name}")
    for name in ("resourceRules", "excludeResourceRules"):
        for index, rule in enumerate(list_at(resources, name)):
            errors += _rule_errors(rule, f"{path}.{name}[{index}]")
    return errors


def _rule_errors(rule: JsonObject, path: str) -> list[FieldError]:
    errors = [
        required(f"{path}.{name}")
        for name in ("operations", "apiGroups", "apiVersions", "resources")
        if not list_at(rule, name)
    ]
    errors += [
        required(f"{path}.{name}[{index}]")
        for name in ("apiVersions", "resources")
        for index, one in enumerate(list_at(rule, name))
        if not one
    ]
    operations = list_at(rule, "operations")
    if len(operations) > 1 and "*" in operations:
        why = "if '*' is present, must not specify other operations"
        errors.append(invalid(f"{path}.operations", operations, why))
    return errors + [
        not_supported(f"{path}.operations[{index}]", one, sorted(_OPERATIONS))
        for index, one in enumerate(operations)
        if one not in _OPERATIONS
    ]


def _binding(obj: JsonObject) -> list[FieldError]:
    spec = object_at(obj, "spec")
    name = string_at(spec, "policyName")
    errors = [] if name else [required("spec.policyName")]
    errors += [invalid("spec.policyName", name, one) for one in names.dns_subdomain(name) if name]
    if "paramRef" in spec:
        errors += _reference_errors(object_at(spec, "paramRef"), "spec.paramRef")
    if "matchResources" in spec:
        errors += _resource_errors(object_at(spec, "matchResources"), "spec.matchResources")
    return errors + _action_errors(list_at(spec, "validationActions"), "spec.validationActions")


def _reference_errors(reference: JsonObject, path: str) -> list[FieldError]:
    errors = []
    has_name, selector = bool(string_at(reference, "name")), member(reference, "selector")
    if has_name and selector is not None:
        errors += [forbidden(f"{path}.{one}", _EITHER) for one in ("name", "selector")]
    elif not has_name and selector is None:
        errors.append(required(path, "one of name or selector must be specified"))
    errors += selector_errors(selector, f"{path}.selector")
    return errors + choice_errors(reference, path, "parameterNotFoundAction", ("Deny", "Allow"))


def _action_errors(actions: list[str], path: str) -> list[FieldError]:
    supported = ("Audit", "Deny", "Warn")
    errors = [
        not_supported(f"{path}[{index}]", action, supported)
        for index, action in enumerate(actions)
        if action not in supported
    ]
    errors += [
        duplicate(f"{path}[{index}]", action)
        for index, action in enumerate(actions)
        if action in actions[:index]
    ]
    if {"Deny", "Warn"} <= set(actions):
        why = (
            "must not contain both Deny and Warn (repeating the same validation failure information"
            " in the API response and headers serves no purpose)"
        )
        errors.append(invalid(path, actions, why))
    if not actions:
        errors.append(required(path, "at least one validation action is required"))
    return errors


CHECKS: Mapping[tuple[str, str], Callable[[JsonObject], list[FieldError]]] = {
    (GROUP, "MutatingWebhookConfiguration"): _webhooks,
    (GROUP, "ValidatingWebhookConfiguration"): _webhooks,
    (GROUP, "ValidatingAdmissionPolicy"): _policy,
    (GROUP, "ValidatingAdmissionPolicyBinding"): _binding,
}
