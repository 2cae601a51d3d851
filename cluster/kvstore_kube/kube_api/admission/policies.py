"""Evaluates the expressions of ValidatingAdmissionPolicies.

See "Validating Admission Policy" in the Kubernetes documentation. A policy takes effect through
bindings, which also select its `params` and the actions to take when a request fails validation.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from http import HTTPStatus

from kvstore_kube.kube_api.admission.matching import (
    ConditionFailed,
    Request,
    is_selected,
    matched,
    meets_conditions,
    scope_of,
)
from kvstore_kube.kube_api.cel.expressions import FAILURES, Functions, Scope
from kvstore_kube.kube_api.errors import ApiError, forbidden
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kube_api.resource import Resource

MESSAGE_BYTES_MAX = 5 * 1024
ANNOTATION_CHARS_MAX = 10 * 1024
CODES = {
    "Unauthorized": HTTPStatus.UNAUTHORIZED,
    "Forbidden": HTTPStatus.FORBIDDEN,
    "Invalid": HTTPStatus.UNPROCESSABLE_ENTITY,
    "RequestEntityTooLarge": HTTPStatus.REQUEST_ENTITY_TOO_LARGE,
}


@dataclass(frozen=True, slots=True)
class ValidationFailure:
    """A validation that a request did not pass."""

    message: str
    reason: str = "Invalid"


@dataclass(slots=True)
class Verdict:
    """The result of evaluating one policy against a request, with one `params` object."""

    broken: list[ValidationFailure] = field(default_factory=list)
    annotations: dict[str, str] = field(default_factory=dict)
    """The annotations for the audit log."""


def applied_to(
    resources: JsonObject, request: Request, *, is_binding: bool = False
) -> Resource | None:
    """Return the resource through which a policy or a binding matches a request, or None.

    The policy sees the objects in this resource's version. `resources` is a policy's
    `matchConstraints` or a binding's `matchResources`. A binding without rules matches whatever its
    policy matches.
    """
    if matched(list_at(resources, "excludeResourceRules"), resources, request) is not None:
        return None
    if not is_selected(resources, request):
        return None
    rules = list_at(resources, "resourceRules")
    return request.resource if is_binding and not rules else matched(rules, resources, request)


def evaluate(
    policy: JsonObject,
    request: Request,
    authorizer: Functions,
    *,
    namespace: JsonObject | None,
    params: JsonObject | None,
) -> Verdict:
    """Evaluate a policy that matches a request.

    An evaluation error counts as a failed validation, unless `failurePolicy` is Ignore.
    """
    spec = object_at(policy, "spec")
    verdict = Verdict()
    scope = scope_of(request, authorizer)
    if "paramKind" in spec:
        scope.define("params", params)
    try:
        if not meets_conditions(spec, scope):
            return verdict
    except ConditionFailed as failure:
        verdict.broken += _failed(policy, str(failure))
        return verdict
    scope.define("namespaceObject", namespace)
    failures = _define_variables(spec, scope)
    for validation in list_at(spec, "validations"):
        expression = string_at(validation, "expression")
        try:
            if scope.value(expression) is not True:
                reason = string_at(validation, "reason") or "Invalid"
                verdict.broken.append(ValidationFailure(_message(validation, scope), reason))
        except FAILURES as error:
            verdict.broken += _failed(policy, _why(expression, error, failures))
    for annotation in list_at(spec, "auditAnnotations"):
        expression = string_at(annotation, "valueExpression")
        try:
            value = scope.value(expression)
        except FAILURES as error:
            verdict.broken += _failed(policy, _why(expression, error, failures))
            continue
        if isinstance(value, str) and value.strip():
            name = f"{string_at(policy, 'metadata', 'name')}/{string_at(annotation, 'key')}"
            verdict.annotations[name] = value.strip()[:ANNOTATION_CHARS_MAX]
    return verdict


def _define_variables(spec: JsonObject, scope: Scope) -> Mapping[str, str]:
    """Evaluate the policy's `variables` in order; each may use the earlier ones.

    Returns the evaluation errors by variable name. They matter only if another expression uses the
    variable.
    """
    values: JsonObject = {}
    failures: dict[str, str] = {}
    scope.define("variables", values)
    for variable in list_at(spec, "variables"):
        name, expression = string_at(variable, "name"), string_at(variable, "expression")
        try:
            values[name] = scope.value(expression)
        except FAILURES as error:
            why = _why(expression, error, failures)
            failures[name] = f'composited variable "{name}" fails to evaluate: {why}'
        scope.define("variables", values)
    return failures


def _why(expression: str, error: Exception, failures: Mapping[str, str]) -> str:
    causes = (why for name, why in failures.items() if f"variables.{name}" in expression)
    why = next(causes, str(error))
    return f"expression '{expression}' resulted in error: {why}"


def _failed(policy: JsonObject, why: str) -> Iterator[ValidationFailure]:
    if string_at(policy, "spec", "failurePolicy") != "Ignore":
        yield ValidationFailure(why)


def _message(validation: JsonObject, scope: Scope) -> str:
    expression = string_at(validation, "messageExpression")
    if expression:
        try:
            text = scope.value(expression)
        except FAILURES:
            text = ""  # as Kubernetes does, which logs the error
        if isinstance(text, str):
            text = text.strip()
            if text and "\n" not in text and len(text.encode()) <= MESSAGE_BYTES_MAX:
                return text
    message = string_at(validation, "message").strip()
    return message or f"failed expression: {string_at(validation, 'expression').strip()}"


def refusal(request: Request, policy: str, binding: str, broken: ValidationFailure) -> ApiError:
    """Return the error for a request that a policy denies."""
    where = f" with binding '{binding}'" if binding else ""
    message = f"ValidatingAdmissionPolicy '{policy}'{where} denied request: {broken.message}"
    error = forbidden(request.own.plural, request.own.group, request.name or "Unknown", message)
    details = (error.details or {}) | {"causes": [{"message": message}]}
    code = CODES.get(broken.reason, HTTPStatus.UNPROCESSABLE_ENTITY)
    return ApiError(code, broken.reason, error.message, details=details)
