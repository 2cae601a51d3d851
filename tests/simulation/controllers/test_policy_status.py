"""A ValidatingAdmissionPolicy's status reports the type errors of its expressions."""

import pytest

from kvstore_kube.apiserver.crd_controller import DEFINITIONS
from kvstore_kube.controllers.policy.admission_policies import POLICIES
from kvstore_kube.informer.api import PatchKind, Ref
from kvstore_kube.kube_api.admission import type_checking
from kvstore_kube.kube_api.cel import types
from kvstore_kube.kube_api.crd.status import is_established
from kvstore_kube.simulation import start_cluster
from tests.simulation.controllers.operator import WIDGET_CRD, WIDGETS
from tests.simulation.controllers.test_cluster import passes

pytestmark = pytest.mark.slow


def matching(group, *resources, **spec):
    rule = {
        "apiGroups": [group],
        "apiVersions": ["v1"],
        "operations": ["*"],
        "resources": resources,
    }
    return {"matchConstraints": {"resourceRules": [rule]}, "paramKind": None, **spec}


def checks(*expressions):
    return [{"expression": expression} for expression in expressions]


PARAMS = {"apiVersion": "v1", "kind": "ConfigMap"}
CASES = [
    (
        matching("apps", "deployments", "deployments/scale", "missing"),
        [
            {
                "expression": "object.spec.replicas > '1'",
                "messageExpression": "string(oldObject.nope)",
            }
        ],
        {
            "[0].expression": "apps/v1, Kind=Deployment: ERROR: <input>:1:22: found no matching"
            " overload for '_>_' applied to '(int, string)'\n | object.spec.replicas > '1'\n"
            " | .....................^\n",
            "[0].messageExpression": "undefined field 'nope'",
        },
    ),
    (
        matching("apps", "deployments", "daemonsets", paramKind=PARAMS),
        checks(
            "object.spec.template.spec.containers.all(c, c.livenessProbe.httpGet.port == 'a')",
            "object.spec.replicas <= int(params.data.most)",
            "params.metadata.creationTimestamp == 1",
        ),
        {"[1].expression": "Kind=DaemonSet", "[2].expression": "^\n\napps/v1, Kind=Deployment"},
    ),
    (
        matching(WIDGETS.group, WIDGETS.plural),
        checks("object.metadata.labels.a == ''", "object.nope == 1"),
        {"[1].expression": "Kind=Widget: ERROR: <input>:1:7: undefined field 'nope'"},
    ),
    (matching("*", "deployments"), checks("object.nope == 1"), {}),
    (
        matching("apiextensions.k8s.io", DEFINITIONS.plural, paramKind=PARAMS | {"kind": "None"}),
        checks("object.spec.versions[0].schema.openAPIV3Schema.type == params.any"),
        {},
    ),
    (
        matching("", "pods", variables=[{"name": "node", "expression": "object.spec.nodeName"}]),
        checks("variables.node == ''", "variables.node == 1"),
        {"[1].expression": "/v1, Kind=Pod: ERROR: <input>:1:16: found no matching overload"},
    ),
]


def test_each_generation_of_a_policy_is_checked():
    async def test(world):
        kube = await start_cluster(world, controllers="validatingadmissionpolicy-status")
        await kube.api.create(DEFINITIONS, WIDGET_CRD)
        await kube.until(lambda: is_established(*kube.objects(DEFINITIONS)))
        first = matching("", "*", validations=checks("true"))
        await kube.api.create(POLICIES, {"metadata": {"name": "p"}, "spec": first})

        def is_checked():
            (policy,) = kube.objects(POLICIES)
            return policy["status"].get("observedGeneration") == policy["metadata"]["generation"]

        for spec, validations, expected in CASES:
            change = {"spec": spec | {"validations": validations}}
            await kube.api.patch(Ref(POLICIES, "", "p"), change, kind=PatchKind.MERGE)
            await kube.until(is_checked)
            checked = kube.objects(POLICIES)[0]["status"]["typeChecking"]
            found = {
                warning["fieldRef"].removeprefix("spec.validations"): warning["warning"]
                for warning in checked.get("expressionWarnings", ())
            }
            assert list(found) == list(expected), found
            assert all(part in found[path] for path, part in expected.items()), found

    passes(test)


def test_a_policy_that_is_too_large_gets_one_warning():
    spec = {"validations": checks(" " * 200_000, "object.nope")}
    (warning,) = type_checking.warnings(spec, {POLICIES.gvk: types.DYN}, None)
    assert warning["warning"].endswith("too large to check")
