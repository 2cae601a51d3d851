"""Users who may edit roles cannot grant permissions that they do not hold."""

from typing import Any

import pytest

from kvstore_kube.apiserver.admission.rbac_escalation import GROUP, RbacEscalation
from kvstore_kube.apiserver.admission_interface import Attributes, Operation
from kvstore_kube.apiserver.request.user import User
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.errors import ApiError
from kvstore_kube.kube_api.objects import JsonObject
from tests.support.kube.rights import Rights

EVE = User("eve", ("devs", "system:authenticated"))
ROLES = {
    "verbs": ["create", "get", "patch", "update"],
    "apiGroups": [GROUP],
    "resources": ["clusterroles", "clusterrolebindings"],
}
SECRETS = {"verbs": ["get", "list"], "apiGroups": [""], "resources": ["secrets"]}
NOT_HELD = (
    'is forbidden: user "eve" (groups=["devs" "system:authenticated"]) is attempting to grant RBAC'
    ' permissions not currently held:\n{APIGroups:[""], Resources:["secrets"],'
    ' Verbs:["get" "list"]}'
)
AGGREGATES = {"clusterRoleSelectors": [{"matchLabels": {"to": "mine"}}]}
ONLY_ADMINISTRATORS = "must have cluster-admin privileges to use the aggregationRule"


@pytest.fixture
def rights() -> Rights:
    """Eve may edit roles and bindings, by a role that she may edit, too."""
    made = Rights()
    made.role("mine", ROLES)
    made.bind("mine", {"kind": "User", "name": "eve"})
    return made


async def refusal(
    rights: Rights, plural: str, new: JsonObject, old: JsonObject | None = None
) -> str:
    """Return why Eve may not write an object, or "" if she may."""
    context: Any = rights
    attributes = Attributes(
        operation=Operation.CREATE if old is None else Operation.UPDATE,
        resource=BY_PLURAL[GROUP, "v1", plural],
        namespace="",
        name=new["metadata"]["name"],
        user=EVE,
        obj=new,
        old=old,
    )
    try:
        await RbacEscalation(context, rights.rbac).validate(attributes)
    except ApiError as error:
        return f"{error.code}: {error.message}"
    return ""


def role(name: str, *rules: JsonObject, labels: JsonObject | None = None) -> JsonObject:
    return {"metadata": {"name": name, "labels": labels or {}}, "rules": list(rules)}


def binding(name: str) -> JsonObject:
    subject = {"kind": "User", "name": "eve"}
    return {
        "metadata": {"name": name},
        "roleRef": {"kind": "ClusterRole", "name": name},
        "subjects": [subject],
    }


async def test_a_role_may_only_have_permissions_that_its_author_holds(rights: Rights) -> None:
    assert await refusal(rights, "clusterroles", role("a", ROLES)) == ""
    message = await refusal(rights, "clusterroles", role("a", SECRETS))
    assert message == f'403: clusterroles.{GROUP} "a" {NOT_HELD}'


async def test_a_stronger_role_cannot_be_labeled_into_an_aggregate(rights: Rights) -> None:
    new = role("strong", SECRETS, labels={"to": "mine"})
    assert NOT_HELD in await refusal(rights, "clusterroles", new, role("strong", SECRETS))


async def test_only_administrators_may_set_an_aggregation_rule(rights: Rights) -> None:
    plain, whole = role("mine", ROLES), role("mine", ROLES) | {"aggregationRule": AGGREGATES}
    for new, old in ((whole, None), (whole, plain), (plain, whole)):
        assert ONLY_ADMINISTRATORS in await refusal(rights, "clusterroles", new, old)
    rights.role("all", {"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]})
    rights.bind("all", {"kind": "User", "name": "eve"})
    assert await refusal(rights, "clusterroles", whole) == ""


async def test_a_role_that_does_not_exist_yet_cannot_be_bound(rights: Rights) -> None:
    message = await refusal(rights, "clusterrolebindings", binding("later"))
    assert message == f'404: clusterroles.{GROUP} "later" not found'
    may_bind = {"verbs": ["bind"], "apiGroups": [GROUP], "resources": ["clusterroles"]}
    rights.role("binder", may_bind | {"resourceNames": ["later"]})
    rights.bind("binder", {"kind": "User", "name": "eve"})
    assert await refusal(rights, "clusterrolebindings", binding("later")) == ""


async def test_a_binding_is_checked_on_every_update(rights: Rights) -> None:
    rights.role("strong", SECRETS)
    old = binding("strong")
    new = old | {"metadata": {"name": "strong", "labels": {"a": "b"}}}
    assert NOT_HELD in await refusal(rights, "clusterrolebindings", new, old)


async def test_the_garbage_collector_needs_none_of_the_rights_in_a_role(rights: Rights) -> None:
    for plural, old in (
        ("clusterroles", role("s", SECRETS)),
        ("clusterrolebindings", binding("s")),
    ):
        old["metadata"] |= {"finalizers": ["foregroundDeletion"], "resourceVersion": "7"}
        new = old | {"metadata": {k: v for k, v in old["metadata"].items() if k != "finalizers"}}
        assert await refusal(rights, plural, new, old) == ""


async def test_escalate_permission_on_one_role_does_not_allow_creating_another(
    rights: Rights,
) -> None:
    escalate = {"verbs": ["escalate"], "apiGroups": [GROUP], "resources": ["clusterroles"]}
    rights.role("escalator", escalate | {"resourceNames": ["a"]})
    rights.bind("escalator", {"kind": "User", "name": "eve"})
    assert await refusal(rights, "clusterroles", role("a", SECRETS), role("a")) == ""
    assert NOT_HELD in await refusal(rights, "clusterroles", role("b", SECRETS), role("b"))
    assert NOT_HELD in await refusal(rights, "clusterroles", role("a", SECRETS))
