"""LimitRanges, ResourceQuotas and admission webhooks."""

import base64
import json
from dataclasses import replace
from typing import Any

import pytest

from kvstore_kube.kube_api.admission import limits, quotas, webhooks
from kvstore_kube.kube_api.admission.matching import (
    ConditionFailed,
    Request,
    inputs_of,
    meets_conditions,
)
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.quantity import parse_quantity

PODS = BY_PLURAL["", "v1", "pods"]
SERVICES = BY_PLURAL["", "v1", "services"]
DEPLOYMENTS = BY_PLURAL["apps", "v1", "deployments"]


def pod(*containers: dict[str, Any], **spec: Any) -> dict[str, Any]:
    named = [{"name": f"c{at}", **container} for at, container in enumerate(containers)]
    return {"metadata": {"name": "p"}, "spec": {"containers": named, **spec}}


def needs(**amounts: str) -> dict[str, Any]:
    return {"resources": {"requests": dict(amounts), "limits": dict(amounts)}}


def limit_range(**limit: Any) -> dict[str, Any]:
    return {"spec": {"limits": [{"type": "Container", **limit}]}}


def test_containers_get_default_requests_and_limits() -> None:
    found = pod({}, needs(cpu="1"))
    limits.set_defaults(
        found, [limit_range(default={"cpu": "2"}, defaultRequest={"cpu": "1", "memory": "1Gi"})]
    )
    first, second = (container["resources"] for container in found["spec"]["containers"])
    assert first == {"requests": {"cpu": "1", "memory": "1Gi"}, "limits": {"cpu": "2"}}
    assert second == {"requests": {"cpu": "1", "memory": "1Gi"}, "limits": {"cpu": "1"}}
    assert found["metadata"]["annotations"]["kubernetes.io/limit-ranger"] == (
        "LimitRanger plugin set: cpu, memory request for container c0; cpu limit for container c0;"
        " memory request for container c1"
    )


@pytest.mark.parametrize(
    ("limit", "violation"),
    [
        ({"max": {"cpu": "1"}}, "maximum cpu usage per Container is 1, but limit is 2"),
        ({"min": {"cpu": "3"}}, "minimum cpu usage per Container is 3, but request is 2"),
        (
            {"max": {"memory": "1Gi"}},
            "maximum memory usage per Container is 1Gi.  No limit is specified",
        ),
        ({"type": "Pod", "max": {"cpu": "1"}}, "maximum cpu usage per Pod is 1, but limit is 2"),
    ],
)
def test_amounts_out_of_bounds_are_errors(limit: dict[str, Any], violation: str) -> None:
    assert limits.pod_violations(pod(needs(cpu="2")), [limit_range(**limit)]) == [violation]


def test_a_pod_needs_the_sum_of_its_containers_or_its_largest_init_container() -> None:
    found = pod(
        needs(cpu="1"),
        needs(cpu="1"),
        initContainers=[
            {"name": "side", "restartPolicy": "Always", **needs(cpu="500m")},
            {"name": "big", **needs(cpu="4")},
        ],
    )
    assert limits.pod_resources(found["spec"])["requests"] == {"cpu": "4500m"}


def quota(hard: dict[str, str], **spec: Any) -> dict[str, Any]:
    return {"metadata": {"name": "q2"}, "spec": {"hard": hard, **spec}}


def test_an_exceeded_quota_reports_requested_used_and_limited() -> None:
    delta = quotas.usage(PODS, pod({}))
    why = quotas.exceeded(quota({"pods": "2"}), {"pods": parse_quantity("2")}, delta)
    assert why == "exceeded quota: q2, requested: pods=1, used: pods=2, limited: pods=2"
    assert not quotas.exceeded(quota({"pods": "2"}), {"pods": parse_quantity("1")}, delta)


def test_usage_has_the_names_that_quotas_limit() -> None:
    used = {name: str(amount) for name, amount in quotas.usage(PODS, pod(needs(cpu="1"))).items()}
    assert used == {
        "count/pods": "1", "pods": "1", "cpu": "1", "requests.cpu": "1", "limits.cpu": "1",
    }  # fmt: skip
    node_port = {"spec": {"type": "NodePort", "ports": [{}, {}]}}
    assert str(quotas.usage(SERVICES, node_port)["services.nodeports"]) == "2"
    assert list(quotas.usage(DEPLOYMENTS, {})) == ["count/deployments.apps"]
    assert "pods" not in quotas.usage(PODS, pod({}) | {"status": {"phase": "Succeeded"}})


def test_containers_must_set_the_resources_that_a_quota_limits() -> None:
    assert quotas.unspecified(
        quota({"cpu": "1", "limits.memory": "1Gi"}), pod({}, needs(cpu="1"))
    ) == ("cpu for: c0; limits.memory for: c0,c1")
    first = pod(needs(cpu="1"), initContainers=[{"name": "a"}])
    found = quotas.unspecified(quota({"requests.cpu": "1", "limits.cpu": "1"}), first)
    assert found == "limits.cpu for: a; requests.cpu for: a"


def test_quota_scopes_select_pods() -> None:
    best_effort = quota({"pods": "1"}, scopes=["BestEffort"])
    assert quotas.is_in_scope(best_effort, PODS, pod({}))
    assert not quotas.is_in_scope(best_effort, PODS, pod(needs(cpu="1")))
    assert not quotas.is_in_scope(best_effort, SERVICES, {})
    classes = [{"scopeName": "PriorityClass", "operator": "In", "values": ["high"]}]
    high = quota({"pods": "1"}, scopeSelector={"matchExpressions": classes})
    assert quotas.is_in_scope(high, PODS, pod({}, priorityClassName="high"))
    assert not quotas.is_in_scope(high, PODS, pod({}))
    abroad = quota({"pods": "0"}, scopes=["CrossNamespacePodAffinity"])
    term = {"topologyKey": "zone", "labelSelector": {}}
    wish = {"weight": 1, "podAffinityTerm": term | {"namespaceSelector": {}}}
    for terms, is_abroad in (
        ({"requiredDuringSchedulingIgnoredDuringExecution": [term]}, False),
        ({"requiredDuringSchedulingIgnoredDuringExecution": [term | {"namespaces": ["a"]}]}, True),
        ({"preferredDuringSchedulingIgnoredDuringExecution": [wish]}, True),
    ):
        found = pod({}, affinity={"podAntiAffinity": terms})
        assert quotas.is_in_scope(abroad, PODS, found) is is_abroad


def test_a_quota_without_a_status_is_computed_from_existing_objects() -> None:
    found = quota({"pods": "5"})
    assert quotas.used_of(found) is None
    used = quotas.total(found, [(PODS, pod({})), (PODS, pod({})), (SERVICES, {})])
    charged = quotas.with_usage(found, used, {"pods": parse_quantity("1")})
    assert charged["status"] == {"hard": {"pods": "5"}, "used": {"pods": "3"}}
    assert quotas.used_of(charged) == {"pods": parse_quantity("3")}


REQUEST = Request(
    uid="u", resource=PODS, subresource="", name="p", namespace="d", operation="CREATE",
    user={"username": "me"}, obj=pod({}), old=None, is_dry_run=False,
    namespace_labels={"team": "a"},
)  # fmt: skip
RULE = {
    "operations": ["CREATE"],
    "apiGroups": [""],
    "apiVersions": ["v1"],
    "resources": ["pods"],
    "scope": "*",
}


@pytest.mark.parametrize(
    ("webhook", "is_asked"),
    [
        ({"rules": [RULE]}, True),
        ({"rules": [RULE | {"operations": ["DELETE"]}]}, False),
        ({"rules": [RULE | {"resources": ["*/*"]}]}, True),
        ({"rules": [RULE | {"resources": ["pods/status"]}]}, False),
        ({"rules": [RULE | {"apiGroups": ["apps"]}]}, False),
        ({"rules": [RULE | {"scope": "Cluster"}]}, False),
        ({"rules": [RULE], "namespaceSelector": {"matchLabels": {"team": "a"}}}, True),
        ({"rules": [RULE], "namespaceSelector": {"matchLabels": {"team": "b"}}}, False),
        ({"rules": [RULE], "objectSelector": {"matchLabels": {"x": "y"}}}, False),
    ],
)
def test_rules_and_selectors_decide_which_webhooks_are_called(
    webhook: dict[str, Any], is_asked: bool
) -> None:
    assert webhooks.matched_resource(webhook, REQUEST) is (PODS if is_asked else None)


def test_webhook_configurations_are_exempt_from_webhooks() -> None:
    own = BY_PLURAL["admissionregistration.k8s.io", "v1", "mutatingwebhookconfigurations"]
    everything = {key: ["*"] for key in ("operations", "apiGroups", "apiVersions", "resources")}
    assert (
        webhooks.matched_resource({"rules": [everything]}, replace(REQUEST, resource=own)) is None
    )


EVENTS, OLD_EVENTS = BY_PLURAL["events.k8s.io", "v1", "events"], BY_PLURAL["", "v1", "events"]


@pytest.mark.parametrize(
    ("matcher", "about"),
    [
        ({"rules": [RULE | {"resources": ["events"]}]}, OLD_EVENTS),
        ({"rules": [RULE | {"resources": ["events"]}], "matchPolicy": "Exact"}, None),
        ({"rules": [RULE | {"resources": ["events"], "apiGroups": ["", "events.k8s.io"]}]}, EVENTS),
        ({"rules": [RULE | {"resources": ["pods"]}]}, None),
    ],
)
def test_a_rule_for_another_version_matches_a_request(matcher: dict[str, Any], about: Any) -> None:
    request = replace(REQUEST, resource=EVENTS, equivalents=[OLD_EVENTS])
    assert webhooks.matched_resource(matcher, request) is about


def test_match_conditions_are_evaluated_against_the_request() -> None:
    def webhook(expression: str) -> dict[str, Any]:
        return {"matchConditions": [{"name": "c", "expression": expression}]}

    scope = inputs_of(REQUEST, lambda _: (False, ""))
    assert meets_conditions(webhook("object.metadata.name == 'p'"), scope)
    assert not meets_conditions(webhook("request.operation == 'DELETE'"), scope)
    with pytest.raises(ConditionFailed):
        meets_conditions(webhook("object.nothing == 1"), scope)


WEBHOOK = {"name": "x.y.z", "admissionReviewVersions": ["v1"]}
REVIEW = {"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview"}


def response(**fields: Any) -> bytes:
    return json.dumps(REVIEW | {"response": {"uid": "u", **fields}}).encode()


def test_a_response_allows_denies_or_patches() -> None:
    refused = webhooks.parse_response(
        WEBHOOK, REQUEST, response(allowed=False, status={"message": "no", "code": 403})
    )
    assert refused.refusal is not None
    assert refused.refusal.message == 'admission webhook "x.y.z" denied the request: no'
    patch = [{"op": "add", "path": "/metadata/labels", "value": {"a": "b"}}]
    encoded = base64.b64encode(json.dumps(patch).encode()).decode()
    patched = webhooks.parse_response(
        WEBHOOK, REQUEST, response(allowed=True, patchType="JSONPatch", patch=encoded)
    )
    assert patched.obj is not None
    assert patched.obj["metadata"]["labels"] == {"a": "b"}
    assert REQUEST.obj == pod({})


@pytest.mark.parametrize(
    "body",
    [
        b"", b"[]", response(uid="other", allowed=True),
        json.dumps({"response": {"uid": "u", "allowed": True}}).encode(),
        response(allowed=True, patch="!", patchType="JSONPatch"),
        response(allowed=True, patch="W10=", patchType="Other"),
    ],
)  # fmt: skip
def test_an_invalid_response_is_a_failed_call(body: bytes) -> None:
    with pytest.raises(webhooks.CallFailed):
        webhooks.parse_response(WEBHOOK, REQUEST, body)


def test_a_denial_without_a_code_is_a_bad_request() -> None:
    refused = webhooks.parse_response(WEBHOOK, REQUEST, response(allowed=False)).refusal
    assert refused is not None
    assert (refused.code, refused.reason) == (400, "")
    assert refused.message == 'admission webhook "x.y.z" denied the request without explanation'


def test_a_webhook_gets_the_first_supported_version_of_its_list() -> None:
    old = WEBHOOK | {"admissionReviewVersions": ["v2", "v1beta1", "v1"]}
    assert webhooks.review(old, REQUEST)["apiVersion"] == "admission.k8s.io/v1beta1"
    assert webhooks.review(WEBHOOK, REQUEST)["apiVersion"] == "admission.k8s.io/v1"
    with pytest.raises(webhooks.CallFailed, match="does not accept known AdmissionReview"):
        webhooks.review(WEBHOOK | {"admissionReviewVersions": ["v2"]}, REQUEST)
    patch = base64.b64encode(b'[{"op": "remove", "path": "/spec"}]').decode()
    body = json.dumps({"response": {"allowed": True, "patch": patch}}).encode()
    made = webhooks.parse_response(old, REQUEST, body).obj
    assert made is not None, "v1beta1 needs neither uid nor patchType"
    assert "spec" not in made


def test_failures_are_errors_unless_they_are_ignored() -> None:
    assert webhooks.failed({"name": "x", "failurePolicy": "Ignore"}, "why") is None
    error = webhooks.failed({"name": "x", "failurePolicy": "Fail"}, "why")
    assert error is not None
    assert error.message == (
        'Internal error occurred: failed calling webhook "x": failed to call webhook: why'
    )
