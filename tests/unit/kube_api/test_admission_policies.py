"""The evaluation and validation of ValidatingAdmissionPolicies."""

from dataclasses import replace
from typing import Any

import pytest

from kvstore_kube.kube_api.admission.matching import Request, inputs_of
from kvstore_kube.kube_api.admission.policies import (
    ValidationFailure,
    Verdict,
    applied_to,
    evaluate,
    is_exempt,
    refusal,
)
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.defaults import defaulted
from kvstore_kube.kube_api.validation import create_errors

POLICIES = BY_PLURAL["admissionregistration.k8s.io", "v1", "validatingadmissionpolicies"]
BINDINGS = BY_PLURAL["admissionregistration.k8s.io", "v1", "validatingadmissionpolicybindings"]
REQUEST = Request(
    uid="u", resource=BY_PLURAL["apps", "v1", "deployments"], subresource="", name="web",
    namespace="d", operation="CREATE", user={"username": "me"},
    obj={"metadata": {"name": "web", "labels": {"a": "b"}}, "spec": {"replicas": 6}}, old=None,
    is_dry_run=False, namespace_labels={"team": "a"},
)  # fmt: skip
RULE = {
    "operations": ["CREATE", "UPDATE"],
    "apiGroups": ["apps"],
    "apiVersions": ["v1"],
    "resources": ["deployments"],
    "scope": "*",
}


def policy(*validations: dict[str, Any], **spec: Any) -> dict[str, Any]:
    return {
        "metadata": {"name": "few"},
        "spec": {"matchConstraints": {"resourceRules": [RULE]}, "validations": [*validations]}
        | spec,
    }


def verdict(checked: dict[str, Any], *, params: Any = None, request: Request = REQUEST) -> Verdict:
    inputs = inputs_of(request, lambda attributes: (attributes["verb"] == "get", ""))
    namespace = {"metadata": {"labels": {"team": "a"}}}
    return evaluate(checked, inputs | {"namespaceObject": namespace, "params": params})


@pytest.mark.parametrize(
    ("validation", "broken"),
    [
        ({"expression": "object.spec.replicas <= 6"}, []),
        ({"expression": "oldObject == null && request.operation == 'CREATE'"}, []),
        ({"expression": "namespaceObject.metadata.labels.team == 'a'"}, []),
        ({"expression": "authorizer.requestResource.check('get').allowed()"}, []),
        (
            {"expression": "object.spec.replicas <= 5"},
            [ValidationFailure("failed expression: object.spec.replicas <= 5")],
        ),
        (
            {"expression": "false", "message": "no", "reason": "Forbidden"},
            [ValidationFailure("no", "Forbidden")],
        ),
        (
            {
                "expression": "false",
                "message": "no",
                "messageExpression": "'not ' + string(object.spec.replicas)",
            },
            [ValidationFailure("not 6")],
        ),
        (
            {"expression": "false", "message": "no", "messageExpression": "object.nothing"},
            [ValidationFailure("no")],
        ),
    ],
)
def test_each_validation_passes_or_fails(validation: Any, broken: list[ValidationFailure]) -> None:
    assert verdict(policy(validation)).broken == broken


def test_an_evaluation_error_fails_the_policy_unless_failures_are_ignored() -> None:
    found = policy({"expression": "object.nothing == 1"})
    assert "object.nothing == 1" in verdict(found).broken[0].message
    found["spec"]["failurePolicy"] = "Ignore"
    assert verdict(found).broken == []


def test_every_expression_may_use_params_and_variables() -> None:
    found = policy(
        {"expression": "variables.fits", "message": "too many"},
        paramKind={"apiVersion": "v1", "kind": "ConfigMap"},
        variables=[
            {"name": "most", "expression": "int(params.data.most)"},
            {"name": "fits", "expression": "object.spec.replicas <= variables.most"},
        ],
        auditAnnotations=[{"key": "most", "valueExpression": "'of ' + params.data.most"}],
    )
    assert verdict(found, params={"data": {"most": "5"}}).broken == [ValidationFailure("too many")]
    assert verdict(found, params={"data": {"most": "6"}}) == Verdict([], {"few/most": "of 6"})
    message = verdict(found, params={"data": {}}).broken[0].message
    assert 'composited variable "most" fails to evaluate' in message


def test_a_variable_may_fail_if_no_expression_uses_it() -> None:
    found = policy(
        {"expression": "!has(object.spec.paused) || variables.paused"},
        variables=[{"name": "paused", "expression": "object.spec.paused"}],
    )
    assert verdict(found).broken == []


def test_match_conditions_filter_requests() -> None:
    condition = {"name": "c", "expression": "object.metadata.name != 'web'"}
    assert verdict(policy({"expression": "false"}, matchConditions=[condition])).broken == []


@pytest.mark.parametrize(
    ("resources", "is_selected"),
    [
        ({"resourceRules": [RULE]}, True),
        ({"resourceRules": [RULE | {"resourceNames": ["db"]}]}, False),
        ({"resourceRules": [RULE], "excludeResourceRules": [RULE]}, False),
        ({"resourceRules": [RULE], "objectSelector": {"matchLabels": {"a": "c"}}}, False),
        ({}, False),
    ],
)
def test_constraints_select_requests(resources: Any, is_selected: bool) -> None:
    assert (applied_to(resources, REQUEST) is not None) is is_selected


def test_a_binding_without_rules_selects_what_its_policy_does() -> None:
    assert applied_to({}, REQUEST, is_binding=True) is REQUEST.resource
    elsewhere = {"namespaceSelector": {"matchLabels": {"team": "b"}}}
    assert applied_to(elsewhere, REQUEST, is_binding=True) is None


def test_the_reason_of_a_denial_determines_its_status_code() -> None:
    error = refusal(REQUEST, "few", "here", ValidationFailure("no"))
    assert (error.code, error.reason) == (422, "Invalid")
    assert error.message == (
        "deployments.apps \"web\" is forbidden: ValidatingAdmissionPolicy 'few' with binding"
        " 'here' denied request: no"
    )
    assert (
        refusal(replace(REQUEST, name=""), "few", "here", ValidationFailure("no", "Forbidden")).code
        == 403
    )


@pytest.mark.parametrize(
    ("spec", "problem"),
    [
        ({}, None),
        ({"validations": []}, "spec.validations: Required value: validations or auditAnnotations"),
        ({"matchConstraints": None}, "spec.matchConstraints: Required value"),
        (
            {"validations": [{"expression": "stranger"}]},
            'spec.validations[0].expression: Invalid value: "stranger": compilation failed',
        ),
        ({"validations": [{"expression": "object.x"}]}, "must evaluate to bool but got dyn"),
        ({"validations": [{"expression": "request.uid == ''"}]}, "undefined field 'uid'"),
        (
            {
                "variables": [{"name": "a", "expression": "[1]"}],
                "validations": [{"expression": "variables.a == 1"}],
            },
            "applied to '(list(int), int)'",
        ),
        ({"validations": [{"expression": "params.x"}]}, "undeclared reference to 'params'"),
        (
            {"variables": [{"name": "a-b", "expression": "1"}]},
            'spec.variables[0].name: Invalid value: "a-b": must be a valid CEL identifier',
        ),
        (
            {"validations": [{"expression": "true", "reason": "Because"}]},
            'spec.validations[0].reason: Unsupported value: "Because"',
        ),
    ],
)
def test_a_policy_is_checked_when_it_is_created(spec: Any, problem: str | None) -> None:
    found = policy({"expression": "true"})
    found["spec"] = {k: v for k, v in (found["spec"] | spec).items() if v is not None}
    found |= {"apiVersion": POLICIES.api_version, "kind": POLICIES.kind}
    errors = [str(error) for error in create_errors(POLICIES.gvk, defaulted(POLICIES.gvk, found))]
    assert (errors == []) if problem is None else any(problem in error for error in errors), errors


@pytest.mark.parametrize(
    ("spec", "problem"),
    [
        ({}, None),
        ({"validationActions": []}, "at least one validation action is required"),
        ({"validationActions": ["Deny", "Warn"]}, "must not contain both Deny and Warn"),
        ({"paramRef": {"parameterNotFoundAction": "Deny"}}, "one of name or selector must be"),
    ],
)
def test_a_binding_is_checked_when_it_is_created(spec: Any, problem: str | None) -> None:
    found = {"spec": {"policyName": "few", "validationActions": ["Deny"]} | spec}
    errors = [str(error) for error in create_errors(BINDINGS.gvk, found)]
    assert (errors == []) if problem is None else any(problem in error for error in errors), errors


@pytest.mark.parametrize(
    ("group", "plural", "exempt"),
    [
        (POLICIES.group, "validatingadmissionpolicies", True),
        (POLICIES.group, "mutatingadmissionpolicybindings", True),
        (POLICIES.group, "validatingwebhookconfigurations", False),
        ("authorization.k8s.io", "subjectaccessreviews", True),
    ],
)
def test_policies_see_everything_but_policies_and_reviews(
    group: str, plural: str, *, exempt: bool
) -> None:
    assert is_exempt(BY_PLURAL[group, "v1", plural]) is exempt


def test_validations_and_match_conditions_have_budgets() -> None:
    check = {"expression": "authorizer.requestResource.check('get').allowed()"}
    assert not verdict(policy(*[check] * 28, matchConditions=[check] * 7)).broken
    for found in (policy(*[check] * 29), policy(matchConditions=[check] * 8)):
        (failure,) = verdict(found).broken
        assert "running out of cost budget" in failure.message
