"""Validation rejects what Kubernetes rejects, with the same messages."""

from typing import Any

import pytest

from kvstore_kube.kube_api import release, validation
from kvstore_kube.kube_api.catalogue import served
from kvstore_kube.kube_api.decoding import decoded
from kvstore_kube.kube_api.defaults import defaulted
from kvstore_kube.kube_api.field_errors import aggregate
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.kube_api.schema import definition

LABELS = {"app": "web"}
POD = {"containers": [{"name": "c", "image": "i"}]}
TEMPLATE = {"metadata": {"labels": LABELS}, "spec": POD}
OWNER = {"selector": {"matchLabels": LABELS}, "template": TEMPLATE}


def resource(plural: str) -> Resource:
    return next(resource for resource in served() if resource.plural == plural)


def complete(plural: str, **body: Any) -> dict[str, Any]:
    kind = resource(plural)
    named = {"metadata": {"name": "x", "uid": "u", **body.pop("metadata", {})}} | body
    obj, _ = decoded(named, definition(kind.definition), kind.gvk)
    return defaulted(kind.gvk, obj)


def wrong(plural: str, **body: Any) -> str:
    return aggregate(validation.create_errors(resource(plural).gvk, complete(plural, **body)))


def wrong_update(plural: str, old: dict[str, Any], new: dict[str, Any]) -> str:
    kind = resource(plural).gvk
    return aggregate(
        validation.update_errors(kind, complete(plural, **new), complete(plural, **old))
    )


def pod(**container: Any) -> dict[str, Any]:
    return {"containers": [{"name": "c", "image": "i", **container}]}


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        ({}, "spec.containers: Required value"),
        (pod(image=""), "spec.containers[0].image: Required value"),
        (
            {"containers": [{"name": "a", "image": "i"}, {"name": "a", "image": "i"}]},
            'spec.containers[1].name: Duplicate value: "a"',
        ),
        (
            POD | {"restartPolicy": "Sometimes"},
            'spec.restartPolicy: Unsupported value: "Sometimes": supported values: "Always",'
            ' "OnFailure", "Never"',
        ),
        (
            pod(volumeMounts=[{"name": "v", "mountPath": "/"}]),
            'spec.containers[0].volumeMounts[0].name: Not found: "v"',
        ),
        (
            pod(resources={"requests": {"cpu": "2"}, "limits": {"cpu": "1"}}),
            'spec.containers[0].resources.requests: Invalid value: "2": must be less than or equal'
            " to cpu limit of 1",
        ),
        (
            pod(ports=[{"containerPort": 0}]),
            "spec.containers[0].ports[0].containerPort: Required value",
        ),
        (
            pod(ports=[{"containerPort": 70000}]),
            "spec.containers[0].ports[0].containerPort: Invalid value: 70000: must be between 1 and"
            " 65535, inclusive",
        ),
        (
            pod(livenessProbe={}),
            "spec.containers[0].livenessProbe: Required value: must specify a handler type",
        ),
        (POD, "[]"),
    ],
)
def test_a_pod(spec: dict[str, Any], message: str) -> None:
    assert wrong("pods", spec=spec) == message


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"containers": [{"name": "c", "image": "new"}]}, "[]"),
        ({"activeDeadlineSeconds": 5}, "[]"),
        ({"tolerations": [{"key": "k", "operator": "Exists"}]}, "[]"),
        ({"hostname": "h"}, "spec: Forbidden: pod updates may not change fields other than"),
        (
            {"schedulingGates": [{"name": "g"}]},
            "spec.schedulingGates[0].name: Forbidden: only deletion is allowed, but found new"
            " scheduling gate 'g'",
        ),
    ],
)
def test_few_fields_of_a_pod_may_change(change: dict[str, Any], message: str) -> None:
    assert wrong_update("pods", {"spec": POD}, {"spec": POD | change}).startswith(message)


@pytest.mark.parametrize("plural", ["deployments", "replicasets", "daemonsets", "statefulsets"])
@release.serve(release.Release(33))
def test_the_selector_of_a_controller_matches_its_template_and_cannot_change(plural: str) -> None:
    assert wrong(plural, spec=OWNER) == "[]"
    unselected = wrong(plural, spec={"template": TEMPLATE})
    assert "`selector` does not match template `labels`" in unselected
    assert ("spec.selector: Required value" in unselected) is (plural != "daemonsets")
    other = OWNER | {"selector": {"matchLabels": {"app": "db"}}}
    assert wrong(plural, spec=other) == (
        'spec.template.metadata.labels: Invalid value: map[string]string{"app":"web"}: `selector`'
        " does not match template `labels`"
    )
    assert "spec" in wrong_update(plural, {"spec": other}, {"spec": OWNER})
    never = OWNER | {
        "template": {"metadata": {"labels": LABELS}, "spec": POD | {"restartPolicy": "Never"}}
    }
    assert wrong(plural, spec=never) == (
        'spec.template.spec.restartPolicy: Unsupported value: "Never": supported values: "Always"'
    )


def test_a_rollout_must_be_able_to_add_or_remove_a_pod() -> None:
    strategy = {"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 0}}
    with release.serve(release.Release(37)):
        assert wrong("deployments", spec=OWNER | {"strategy": strategy}) == (
            "spec.strategy.rollingUpdate.maxUnavailable: Invalid value: 0: may not be 0 when"
            " `maxSurge` is 0"
        )
    assert wrong(
        "deployments", spec=OWNER | {"progressDeadlineSeconds": 5, "minReadySeconds": 5}
    ) == ("spec.progressDeadlineSeconds: Invalid value: 5: must be greater than minReadySeconds")


def test_a_job_needs_a_finite_restart_policy_and_its_template_is_immutable() -> None:
    own: dict[str, Any] = {"manualSelector": True, "selector": {"matchLabels": {"a": "b"}}}
    labels = {"metadata": {"labels": {"a": "b"}}}
    ending = own | {"template": labels | {"spec": POD | {"restartPolicy": "Never"}}}
    assert wrong("jobs", spec=ending) == "[]"
    assert "restartPolicy" in wrong("jobs", spec={"template": {"spec": POD}})
    changed = own | {"template": labels | {"spec": pod(image="new") | {"restartPolicy": "Never"}}}
    assert "spec.template" in wrong_update("jobs", {"spec": ending}, {"spec": changed})
    suspended = ending | {"suspend": True}
    assert "spec.template" in wrong_update("jobs", {"spec": suspended}, {"spec": changed})
    pinned = POD | {"restartPolicy": "Never", "nodeSelector": {"a": "b"}}
    moved = own | {"template": labels | {"spec": pinned}}
    assert wrong_update("jobs", {"spec": suspended}, {"spec": moved}) == "[]"


def test_a_service_needs_ports_and_names_for_several() -> None:
    assert wrong("services", spec={}) == "spec.ports: Required value"
    assert wrong("services", spec={"clusterIP": "None", "clusterIPs": ["None"]}) == "[]"
    assert wrong("services", spec={"ports": [{"port": 1}, {"port": 2, "name": "b"}]}) == (
        "spec.ports[0].name: Required value"
    )
    old, new = (
        {"spec": {"ports": [{"port": 1}], "clusterIP": address, "clusterIPs": [address]}}
        for address in ("10.0.0.1", "10.0.0.2")
    )
    assert wrong_update("services", old, new) == (
        'spec.clusterIPs[0]: Invalid value: ["10.0.0.2"]: may not change once set'
    )


def test_secrets_and_config_maps() -> None:
    assert wrong("secrets", type="kubernetes.io/tls") == (
        "[data[tls.crt]: Required value, data[tls.key]: Required value]"
    )
    assert "a valid config key must consist of" in wrong("configmaps", data={"a/b": ""})
    frozen = {"immutable": True, "data": {"a": "1"}}
    assert wrong_update("configmaps", frozen, frozen | {"data": {"a": "2"}}) == (
        "data: Forbidden: field is immutable when `immutable` is set"
    )


def test_the_role_of_a_binding_cannot_change() -> None:
    def bound(name: str) -> dict[str, Any]:
        return {"roleRef": {"kind": "Role", "name": name}}

    assert wrong("rolebindings", **bound("a")) == "[]"
    assert wrong_update("rolebindings", bound("a"), bound("b")).startswith("roleRef: Invalid value")


def test_every_kind_is_validated_without_a_crash_and_an_unchanged_one_may_be_updated() -> None:
    for kind in served():
        obj, _ = decoded({"metadata": {"name": "x"}}, definition(kind.definition), kind.gvk)
        obj = defaulted(kind.gvk, obj)
        validation.create_errors(kind.gvk, obj)
        changed = obj | {"metadata": {"name": "x", "labels": {"a": "b"}}, "status": {}}
        assert not [
            error
            for error in validation.update_errors(kind.gvk, changed, obj)
            if kind.kind
            != "CustomResourceDefinition"  # its update check revalidates the whole object
        ], kind.kind


@pytest.mark.parametrize(
    ("role", "message"),
    [
        (
            {"aggregationRule": {}},
            "aggregationRule.clusterRoleSelectors: Required value: at least one clusterRoleSelector"
            " required if aggregationRule is non-nil",
        ),
        (
            {
                "aggregationRule": {
                    "clusterRoleSelectors": [{"matchExpressions": [{"key": "a", "operator": "Is"}]}]
                }
            },
            "[aggregationRule.clusterRoleSelectors[0].matchExpressions[0].operator: Invalid value:"
            ' "Is": not a valid selector operator, aggregationRule.clusterRoleSelectors[0]: Invalid'
            " value: null: invalid label selector.]",
        ),
        (
            {"rules": [{"verbs": ["get"], "nonResourceURLs": ["/x"], "resources": ["pods"]}]},
            'rules[0].nonResourceURLs: Invalid value: ["/x"]: rules cannot apply to both regular'
            " resources and non-resource URLs",
        ),
    ],
)
def test_a_malformed_role_is_refused(role: dict[str, Any], message: str) -> None:
    with release.serve(release.Release(37)):
        assert wrong("clusterroles", **role) == message


PARENT = {"resource": "services", "name": "web", "namespace": "n"}


@pytest.mark.parametrize(
    ("plural", "spec", "message"),
    [
        ("ipaddresses", {"parentRef": PARENT}, "[]"),
        ("ipaddresses", {}, "spec.parentRef: Required value"),
        (
            "ipaddresses",
            {"parentRef": {"resource": "services"}},
            "spec.parentRef.name: Required value",
        ),
        ("servicecidrs", {"cidrs": ["10.0.0.0/24", "fd00::/64"]}, "[]"),
        ("servicecidrs", {}, "spec.cidrs: Required value: at least one CIDR required"),
        (
            "servicecidrs",
            {"cidrs": ["10.0.0.0"]},
            'spec.cidrs[0]: Invalid value: "10.0.0.0": must be a valid CIDR value, (e.g.'
            " 10.9.8.0/24 or 2001:db8::/64)",
        ),
        (
            "servicecidrs",
            {"cidrs": ["10.0.0.0/24", "10.0.1.0/24"]},
            'spec.cidrs: Invalid value: ["10.0.0.0/24","10.0.1.0/24"]: may specify no more than one'
            " IP for each IP family, i.e 192.168.0.0/24 and 2001:db8::/64",
        ),
    ],
)
def test_ip_addresses_need_a_parent_and_service_cidrs_distinct_families(
    plural: str, spec: dict[str, Any], message: str
) -> None:
    with release.serve(release.Release(37)):
        assert wrong(plural, spec=spec) == message


def test_parent_refs_are_immutable_and_cidrs_may_add_the_other_family() -> None:
    old, other = {"spec": {"parentRef": PARENT}}, {"spec": {"parentRef": PARENT | {"name": "b"}}}
    assert "field is immutable" in wrong_update("ipaddresses", old, other)
    one, two = {"spec": {"cidrs": ["10.0.0.0/24"]}}, {"spec": {"cidrs": ["10.0.0.0/24", "f::/64"]}}
    assert wrong_update("servicecidrs", one, two) == "[]"
    assert "field is immutable" in wrong_update("servicecidrs", two, one)


def test_addresses_of_either_family_are_names_of_ip_addresses() -> None:
    rule = resource("ipaddresses").name_rule
    assert not rule("2001:db8::1")
    assert not rule("10.0.0.1")
    assert rule("web")


@pytest.mark.parametrize(
    ("name", "is_one"),
    [
        ("net.ipv4.ip_forward", True),
        ("net/ipv4/ip_forward", True),
        ("foo-", False),
        ("bar..", False),
        ("a" * 254, False),
    ],
)
def test_the_name_of_a_sysctl_is_checked(name: str, is_one: bool) -> None:
    spec = POD | {"securityContext": {"sysctls": [{"name": name, "value": "1"}]}}
    assert (wrong("pods", spec=spec) == "[]") is is_one


@pytest.mark.parametrize(
    ("schedule", "why"),
    [
        ("61 * * * *", "end of range (61) above maximum (59): 61"),
        ("* * * *", "expected exactly 5 fields, found 4: [* * * *]"),
        ("@sometimes", "unrecognized descriptor: @sometimes"),
        (
            "TZ=UTC 0 0 * * *",
            "cannot use TZ or CRON_TZ in schedule, use timeZone field instead",
        ),
    ],
)
def test_a_schedule_that_the_controller_cannot_parse_is_rejected(schedule: str, why: str) -> None:
    job = {"template": {"spec": POD | {"restartPolicy": "Never"}}}
    good = {"spec": {"schedule": "*/5 0 * * mon", "jobTemplate": {"spec": job}}}
    bad = {"spec": good["spec"] | {"schedule": schedule}}
    assert wrong("cronjobs", **good) == "[]"
    assert wrong("cronjobs", **bad) == f'spec.schedule: Invalid value: "{schedule}": {why}'
    assert wrong_update("cronjobs", bad, bad | {"metadata": {"labels": LABELS}}) == "[]"
