"""Evaluates the expressions of ValidatingAdmissionPolicies.

See "Validating Admission Policy" in the Kubernetes documentation. A policy takes effect through
bindings, which also select its `params` and the actions to take when a request fails validation.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Any

from kvstore_kube.kube_api.admission.expressions import Evaluation, ExpressionFailed, OutOfBudget
from kvstore_kube.kube_api.admission.matching import (
    GROUP,
    ConditionFailed,
    Request,
    is_selected,
    matched,
    meets_conditions,
)
from kvstore_kube.kube_api.cel import COST_BUDGET, message_of
from kvstore_kube.kube_api.errors import ApiError, forbidden
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kube_api.resource import Resource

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
    index: int = field(default=0, compare=False)
    """The position of the validation in its policy."""


@dataclass(slots=True)
class Verdict:
    """The result of evaluating one policy against a request, with one `params` object."""

    broken: list[ValidationFailure] = field(default_factory=list)
    annotations: dict[str, str] = field(default_factory=dict)
    """The annotations for the audit log."""
    denials: list[ValidationFailure] = field(default_factory=list)
    """Failed annotations and misconfigurations, which deny whatever the binding's actions are."""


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


def is_exempt(resource: Resource) -> bool:
    """Whether policies do not see a resource, lest a bad policy lock everybody out for good."""
    if resource.group == GROUP:
        return resource.kind.endswith(("AdmissionPolicy", "AdmissionPolicyBinding"))
    return resource.group in ("authentication.k8s.io", "authorization.k8s.io")


def evaluate(policy: JsonObject, inputs: Mapping[str, Any]) -> Verdict:
    """Evaluate a policy that matches a request, whose CEL variables are `inputs`.

    An evaluation error counts as a failed validation, unless `failurePolicy` is Ignore.
    """
    spec, verdict = object_at(policy, "spec"), Verdict()
    try:
        if meets_conditions(spec, {**inputs, "namespaceObject": None}):
            verdict.broken += _validate(spec, inputs)
            _annotate(policy, inputs, verdict)
    except (ConditionFailed, OutOfBudget) as failure:
        return Verdict(_failed(spec, str(failure)))
    return verdict


def _failed(spec: JsonObject, why: str, index: int = 0) -> list[ValidationFailure]:
    return [] if spec.get("failurePolicy") == "Ignore" else [ValidationFailure(why, index=index)]


def _without_authorizer(inputs: Mapping[str, Any]) -> Mapping[str, Any]:
    return {name: value for name, value in inputs.items() if not name.startswith("authorizer")}


def _validate(spec: JsonObject, inputs: Mapping[str, Any]) -> Iterator[ValidationFailure]:
    evaluation, validations = Evaluation(spec, inputs, COST_BUDGET), list_at(spec, "validations")
    outcomes: list[bool | ExpressionFailed] = []
    for validation in validations:
        try:
            value = evaluation.value(string_at(validation, "expression"), "validation")
            outcomes.append(value is True)
        except ExpressionFailed as failure:
            outcomes.append(failure)
    messages = None
    for index, (validation, outcome) in enumerate(zip(validations, outcomes, strict=True)):
        if isinstance(outcome, ExpressionFailed):
            yield from _failed(spec, str(outcome), index)
        elif not outcome:
            messages = messages or Evaluation(spec, _without_authorizer(inputs), evaluation.budget)
            reason = string_at(validation, "reason") or "Invalid"
            try:
                yield ValidationFailure(_message(validation, messages), reason, index)
            except OutOfBudget as failure:
                yield from _failed(spec, f"failed messageExpression: {failure}", index)


def _message(validation: JsonObject, evaluation: Evaluation) -> str:
    expression = string_at(validation, "messageExpression")
    try:
        computed = message_of(evaluation.value(expression, "message")) if expression else ""
    except ExpressionFailed:
        computed = ""  # as in Kubernetes, which only logs the error
    message = computed or string_at(validation, "message").strip()
    return message or f"failed expression: {string_at(validation, 'expression').strip()}"


def _annotate(policy: JsonObject, inputs: Mapping[str, Any], verdict: Verdict) -> None:
    spec = object_at(policy, "spec")
    if not spec.get("auditAnnotations"):
        return
    evaluation = Evaluation(spec, _without_authorizer(inputs), COST_BUDGET)
    for annotation in list_at(spec, "auditAnnotations"):
        try:
            value = evaluation.value(string_at(annotation, "valueExpression"), "annotation")
        except ExpressionFailed as failure:
            verdict.denials += _failed(spec, str(failure))
            continue
        if isinstance(value, str) and value.strip():
            name = f"{string_at(policy, 'metadata', 'name')}/{string_at(annotation, 'key')}"
            verdict.annotations[name] = value.strip()[:ANNOTATION_CHARS_MAX]


def refusal(request: Request, policy: str, binding: str, broken: ValidationFailure) -> ApiError:
    """Return the error for a request that a policy denies."""
    where = f" with binding '{binding}'" if binding else ""
    message = f"ValidatingAdmissionPolicy '{policy}'{where} denied request: {broken.message}"
    error = forbidden(request.own.plural, request.own.group, request.name or "Unknown", message)
    details = (error.details or {}) | {"causes": [{"message": message}]}
    code = CODES.get(broken.reason, HTTPStatus.UNPROCESSABLE_ENTITY)
    return ApiError(code, broken.reason, error.message, details=details)
