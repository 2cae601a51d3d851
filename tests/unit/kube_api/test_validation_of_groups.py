"""The kinds outside the core group are validated as by the release that is served."""

import json
from typing import Any

import pytest

from kvstore_kube.kube_api import release, validation
from kvstore_kube.kube_api.catalogue import served
from tests.support.kube.examples import EXAMPLES, errors_of, example, examples, resource_of

TEMPLATE = "spec.template.spec"
SUSPENDED = {"status.conditions": [{"type": "Suspended", "status": "True"}]}


@pytest.mark.parametrize("minor", [33, 37])
def test_every_example_is_accepted_with_its_status(minor: int) -> None:
    with release.serve(release.Release(minor)):
        kinds = {resource.gvk for resource in served()}
        for name in (name for name in examples() if resource_of(name).gvk in kinds):
            for operation in ("create", "update", "status", "progress"):
                assert errors_of(name, operation, {}) == [], (name, operation)


@pytest.mark.parametrize("minor", [33, 37])
def test_a_mistake_gets_the_errors_that_kube_apiserver_gave(minor: int) -> None:
    """A line of the file has an example, an operation, one change, and the recorded errors."""
    with release.serve(release.Release(minor)):
        for line in (EXAMPLES / f"refused_by_1.{minor}.jsonl").read_text().splitlines():
            name, operation, changes, errors = json.loads(line)
            assert errors_of(name, operation, changes) == errors, line


@pytest.mark.parametrize(
    ("name", "change", "refused_by"),
    [
        ("statefulsets", {f"{TEMPLATE}.containers.0.image": ""}, [34, 35, 36, 37]),
        ("horizontalpodautoscalers", {"spec.scaleTargetRef.apiVersion": None}, [34, 35, 36, 37]),
        ("horizontalpodautoscalers", {"spec.minReplicas": 0}, [33, 34, 35, 36]),
        ("networkpolicies", {"spec.ingress.0.from.0.ipBlock.cidr": "10.0.0.1/8"}, [36, 37]),
        ("endpointslices", {"endpoints.0.addresses": ["10.01.1.1"]}, [36, 37]),
        ("endpointslices", {"endpoints.0.addresses": ["127.0.0.1"]}, []),
        ("ingresses", {"spec.rules.0.http.paths.0.backend.service.name": "1st"}, [33, 34, 35]),
    ],
)
def test_rules_come_and_go_with_releases(
    name: str, change: dict[str, Any], refused_by: list[int]
) -> None:
    for minor in release.MINORS:
        with release.serve(release.Release(minor)):
            assert bool(errors_of(name, "create", change)) is (minor in refused_by), minor


@pytest.mark.parametrize(("minor", "may_resize"), [(35, False), (36, True)])
def test_a_suspended_job_may_get_other_resources_since_1_36(minor: int, may_resize: bool) -> None:
    change = {f"{TEMPLATE}.containers.0.resources.limits.cpu": "2"}
    with release.serve(release.Release(minor)):
        assert (errors_of("jobs-suspended", "update", change) == []) is may_resize
        assert errors_of("jobs-suspended", "update", change, SUSPENDED | {"status.active": 1})


@pytest.mark.parametrize(
    ("expression", "problem"),
    [
        ("device.attributes['a.io'].model.matches('^a.*')", ""),
        ("device.capacity['a.io'].memory.compareTo(quantity('1Gi')) >= 0", ""),
        ("cel.bind(a, device.attributes['a.io'], a.v.isGreaterThan(semver('1.0.0')) && a.on)", ""),
        ("device.attributes['a.io'].on", ""),
        ("device.driver", "must evaluate to bool or the unknown type, not string"),
        ("device.vendor == ''", "undefined field 'vendor'"),
        ("device.attributes.all(a, " * 4 + "true))))", "too complex, exceeds cost limit"),
    ],
)
def test_a_selector_of_devices_is_compiled(expression: str, problem: str) -> None:
    errors = errors_of("deviceclasses", "create", {"spec.selectors.0.cel.expression": expression})
    assert [problem in error for error in errors] == ([True] if problem else []), errors


def test_a_stored_object_keeps_an_error_but_gets_no_new_one() -> None:
    stored = {"spec.strategy.rollingUpdate.maxUnavailable": "200%"}
    assert errors_of("deployments", "create", stored)
    assert errors_of("deployments", "update", {"spec.replicas": 5}, stored) == []
    assert errors_of("deployments", "update", {"spec.replicas": -5}, stored) == [
        "spec.replicas: Invalid value: -5: must be greater than or equal to 0"
    ]


def test_a_default_that_a_stored_object_lacks_is_no_change_of_an_immutable_field() -> None:
    new, old = example("jobs-indexed"), example("jobs-indexed")
    del old["spec"]["podFailurePolicy"]["rules"][1]["onPodConditions"][0]["status"]
    assert validation.update_errors(resource_of("jobs").gvk, new, old) == []


def test_a_stored_job_that_both_succeeded_and_failed_can_finish() -> None:
    both = [{"type": kind, "status": "True"} for kind in ("SuccessCriteriaMet", "FailureTarget")]
    failed = {"status.conditions": [*both, {"type": "Failed", "status": "True"}]}
    stored = {"status.conditions": both, "status.completionTime": None}
    assert errors_of("jobs", "progress", failed, stored) == []


@pytest.mark.parametrize(
    ("name", "change", "warning"),
    [
        ("deployments", {"metadata.name": "a.b"}, "metadata.name: this is used in Pod names"),
        ("statefulsets", {"spec.revisionHistoryLimit": -1}, "retains all historical revisions"),
        ("endpointslices-names", {}, "spec.addressType: FQDN endpoints are deprecated"),
        (
            "networkpolicies",
            {"spec.ingress.0.from.0.ipBlock.cidr": "10.0.0.1/8"},
            'is ambiguous in this context (should be "10.0.0.0/8" or "10.0.0.1/32"?)',
        ),
    ],
)
def test_what_is_doubtful_gets_a_warning(name: str, change: dict[str, Any], warning: str) -> None:
    (found,) = validation.write_warnings(resource_of(name).gvk, example(name, change), None)
    assert warning in found
