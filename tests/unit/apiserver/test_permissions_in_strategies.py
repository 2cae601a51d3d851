"""Some fields need a permission of their own, beyond that to write their object."""

from typing import Any

import pytest

from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.strategies import strategy_of
from kvstore_kube.apiserver.request.user import User
from kvstore_kube.kube_api.field_errors import aggregate
from tests.support.kube.examples import example, resource_of
from tests.support.kube.rights import Rights

DRIVER = "system:serviceaccount:default:driver"


async def refusal(name: str, *rules: dict[str, Any], node: str = "") -> str:
    """Return the errors of creating an example, or of writing the status of a claim."""
    rights, resource = Rights(), resource_of(name)
    rights.role("mine", *rules)
    rights.bind("mine", {"kind": "User", "name": DRIVER})
    user = User(DRIVER, (), "", {"authentication.kubernetes.io/node-name": (node,)})
    call = RegistryCall(context=rights.context(), resource=resource, user=user, namespace="default")
    strategy, obj = strategy_of(resource), example(name)
    if name == "resourceclaims":
        return aggregate(await strategy.update_errors(call, example(name, with_status=True), obj))
    return aggregate(await strategy.create_errors(call, obj))


def rule(verb: str, group: str, resource: str) -> dict[str, Any]:
    return {"verbs": [verb], "apiGroups": [group], "resources": [resource]}


async def test_the_author_of_a_policy_must_be_able_to_read_its_parameters() -> None:
    assert 'must have "get" permission' in await refusal("validatingadmissionpolicies")
    assert await refusal("validatingadmissionpolicies", rule("get", "a.io", "*")) == "[]"


@pytest.mark.parametrize(
    ("name", "verb"),
    [("validatingadmissionpolicybindings", "get"), ("mutatingadmissionpolicybindings", "list")],
)
async def test_binding_a_missing_policy_needs_the_right_to_read_everything(
    name: str, verb: str
) -> None:
    assert "unable to get policy p" in await refusal(name, rule(verb, "a.io", "*"))
    assert await refusal(name, rule(verb, "*", "*")) == "[]"


async def test_allocations_and_reports_on_devices_need_their_own_permissions() -> None:
    binds = rule("update", "resource.k8s.io", "resourceclaims/binding")
    reports = rule("associated-node:update", "resource.k8s.io", "resourceclaims/driver")
    assert await refusal("resourceclaims", binds, reports, node="node") == "[]"
    assert "status.allocation: Forbidden" in await refusal("resourceclaims", reports, node="node")
    elsewhere = await refusal("resourceclaims", binds, reports, node="other")
    assert elsewhere.startswith("status.devices: Forbidden")
    assert 'verb="[arbitrary-node:update]"' in elsewhere
