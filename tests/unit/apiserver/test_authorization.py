"""RBAC on roles and bindings in a cache that the test fills."""

import pytest

from kvstore_kube.apiserver.authorization.rbac import Action, Rule, action_of, escalation
from kvstore_kube.apiserver.request.info import read
from kvstore_kube.apiserver.request.user import User
from tests.support.kube.rights import Rights

BOB = User("bob", ("devs", "system:authenticated"))


@pytest.fixture
def rights() -> Rights:
    return Rights()


READ_PODS = {"verbs": ["get", "list"], "apiGroups": [""], "resources": ["pods"]}


def pods(verb: str, namespace: str = "", **more: str) -> Action:
    return Action(verb=verb, resource="pods", namespace=namespace, **more)


def test_a_cluster_role_binding_applies_in_all_namespaces(rights: Rights) -> None:
    rights.role("r", READ_PODS)
    rights.bind("r", {"kind": "Group", "name": "devs"})
    assert rights.rbac.allows(BOB, pods("list"))
    assert rights.rbac.allows(BOB, pods("get", "anywhere"))
    assert not rights.rbac.allows(BOB, pods("delete", "anywhere"))
    assert not rights.rbac.allows(User("eve"), pods("list"))


def test_a_role_binding_applies_only_in_its_namespace(rights: Rights) -> None:
    rights.role("r", READ_PODS)
    rights.bind("r", {"kind": "User", "name": "bob"}, "here")
    assert rights.rbac.allows(BOB, pods("get", "here"))
    assert not rights.rbac.allows(BOB, pods("get", "there"))
    assert not rights.rbac.allows(BOB, pods("list"))


def test_changes_take_effect_immediately(rights: Rights) -> None:
    rights.role("r", READ_PODS)
    rights.bind("r", {"kind": "User", "name": "bob"})
    assert rights.rbac.allows(BOB, pods("list"))
    rights.role("r")
    assert not rights.rbac.allows(BOB, pods("list"))


def test_a_service_account_is_a_subject_by_namespace_and_name(rights: Rights) -> None:
    rights.role("r", READ_PODS)
    rights.bind("r", {"kind": "ServiceAccount", "name": "robot", "namespace": "a"})
    assert rights.rbac.allows(User("system:serviceaccount:a:robot"), pods("list"))
    assert not rights.rbac.allows(User("system:serviceaccount:b:robot"), pods("list"))


def test_an_aggregated_role_has_the_rules_of_those_it_selects(rights: Rights) -> None:
    rights.role("part", READ_PODS, labels={"to": "whole"})
    rights.aggregate("whole", [{"matchLabels": {"to": "whole"}}])
    rights.bind("whole", {"kind": "User", "name": "bob"})
    assert rights.rbac.allows(BOB, pods("list"))


def test_a_malformed_role_does_not_affect_other_bindings(rights: Rights) -> None:
    unknown = {"matchExpressions": [{"key": "to", "operator": "Maybe"}]}
    rights.aggregate("a", [unknown], READ_PODS)
    rights.bind("a", {"kind": "User", "name": "eve"})
    rights.role("b", READ_PODS)
    rights.bind("b", {"kind": "User", "name": "bob"})
    assert rights.rbac.allows(User("eve"), pods("list"))
    assert rights.rbac.allows(BOB, pods("list"))


@pytest.mark.parametrize(
    ("rule", "action", "allowed"),
    [
        (Rule(("*",), ("*",), ("*",)), pods("get", subresource="log"), True),
        (Rule(("get",), ("",), ("pods",)), pods("get", subresource="log"), False),
        (Rule(("get",), ("",), ("*/log",)), pods("get", subresource="log"), True),
        (Rule(("get",), ("",), ("pods",), ("a",)), pods("get", name="a"), True),
        (Rule(("get",), ("",), ("pods",), ("a",)), pods("get", name="b"), False),
        (Rule(("create",), ("",), ("pods",), ("a",)), pods("create"), False),
        (Rule(("get",), ("apps",), ("pods",)), pods("get"), False),
        (Rule(("get",), paths=("/x/*",)), Action(verb="get", path="/x/y"), True),
        (Rule(("get",), paths=("/x/*",)), Action(verb="get", path="/z"), False),
    ],
)
def test_a_rule_permits_the_combinations_of_its_lists(
    rule: Rule, action: Action, allowed: bool
) -> None:
    assert rule.allows(action) is allowed


@pytest.mark.parametrize(
    ("method", "query", "allowed"),
    [
        ("GET", {"fieldSelector": "metadata.name=a"}, True),
        ("GET", {"fieldSelector": "status.phase!=Failed,metadata.name==a", "watch": "true"}, True),
        ("GET", {"fieldSelector": "metadata.name=b"}, False),
        ("GET", {"fieldSelector": "metadata.name!=a"}, False),
        ("GET", {"fieldSelector": "metadata.name"}, False),
        ("GET", {}, False),
        ("DELETE", {"fieldSelector": "metadata.name=a"}, False),
    ],
)
def test_a_rule_for_one_name_permits_to_list_and_watch_that_object_alone(
    method: str, query: dict[str, str], allowed: bool
) -> None:
    rule = Rule(("list", "watch", "deletecollection"), ("",), ("pods",), ("a",))
    info = read(method, "/api/v1/namespaces/here/pods", query)
    assert rule.allows(action_of(info)) is allowed


def test_granting_permissions_that_the_user_lacks_is_escalation(rights: Rights) -> None:
    rights.role("a", READ_PODS)
    rights.bind("a", {"kind": "User", "name": "bob"})
    rights.role("b", {"verbs": ["get"], "apiGroups": ["apps"], "resources": ["*/scale"]})
    rights.bind("b", {"kind": "User", "name": "bob"})
    held = Rule(("get",), ("",), ("pods",))
    wider = Rule(("get", "delete", "patch"), ("",), ("pods",))
    named = Rule(("list",), ("",), ("pods",), ("one",))
    part = Rule(("get",), ("apps",), ("deployments/scale",))
    assert escalation(rights.rbac, BOB, [held, named, part], "") == []
    assert escalation(rights.rbac, BOB, [held, wider], "") == [
        Rule(("delete", "patch"), ("",), ("pods",))
    ]
    assert escalation(rights.rbac, User("root", ("system:masters",)), [wider], "") == []


def test_always_allow_ignores_roles(rights: Rights) -> None:
    rights.rbac.allows_all = True
    assert rights.rbac.allows(User("eve"), pods("delete", "anywhere"))
    assert rights.rbac.allows(User("eve"), Action(verb="get", path="/metrics"))
    everything = [Rule(("*",), ("*",), ("*",))]
    assert not escalation(rights.rbac, User("eve"), everything, "anywhere")
