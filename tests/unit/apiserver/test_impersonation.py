"""The permissions that impersonation needs, with and without constraints."""

from collections.abc import Iterator

import pytest

from kvstore_kube.apiserver.authentication.impersonation import Impersonation
from kvstore_kube.apiserver.authorization.rbac import Action
from kvstore_kube.apiserver.request.user import AUTHENTICATED, User
from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.errors import ApiError
from tests.support.kube.rights import Rights

AGENT = User(
    "system:serviceaccount:ns:agent", extra={"authentication.kubernetes.io/node-name": ("n1",)}
)
LIST_PODS = Action(verb="list", resource="pods", namespace="ns")
ANN, ROBOT = {"User": "ann"}, {"User": "system:serviceaccount:ns:robot"}


@pytest.fixture(autouse=True)
def constrained() -> Iterator[None]:
    with release.serve(release.Release(36)):
        yield


def acting(mode: str, resources: str, headers: dict[str, str], action: Action = LIST_PODS) -> User:
    """Impersonate with the right to list pods as `resources`; without a mode, to do anything."""
    rights = Rights()
    identity = {
        "verbs": [f"impersonate:{mode}" if mode else "impersonate"],
        "apiGroups": ["authentication.k8s.io" if mode else ""],
        "resources": resources.split(),
    }
    target = {"verbs": [f"impersonate-on:{mode}:list"], "apiGroups": [""], "resources": ["pods"]}
    rights.role("r", identity, target)
    rights.bind("r", {"kind": "User", "name": AGENT.name})
    sent = [(f"Impersonate-{name}", value) for name, value in headers.items()]
    return Impersonation(rights.rbac).user(AGENT, sent, action)


@pytest.mark.parametrize(
    ("mode", "resources", "headers", "groups"),
    [
        ("user-info", "users", ANN, ()),
        ("user-info", "users groups uids", ANN | {"Group": "g", "Uid": "1"}, ("g",)),
        ("user-info", "users userextras/a.io/b", ANN | {"Extra-a.io%2Fb": "c"}, ()),
        (
            "serviceaccount",
            "serviceaccounts",
            ROBOT,
            ("system:serviceaccounts", "system:serviceaccounts:ns"),
        ),
        ("arbitrary-node", "nodes", {"User": "system:node:n2"}, ("system:nodes",)),
        ("associated-node", "nodes", {"User": "system:node:n1"}, ("system:nodes",)),
        ("", "users", {"User": "system:node:n1"}, ()),
        ("", "users groups", ANN | {"Group": "system:masters"}, ("system:masters",)),
    ],
)
def test_each_mode_allows_its_identities(mode, resources, headers, groups) -> None:
    user = acting(mode, resources, headers)
    assert (user.name, user.groups) == (headers["User"], (*groups, AUTHENTICATED))


@pytest.mark.parametrize(
    ("mode", "resources", "headers", "why"),
    [
        ("user-info", "groups", ANN, 'cannot impersonate:user-info resource "users"'),
        ("user-info", "users", ANN | {"Group": "g"}, 'resource "groups"'),
        ("user-info", "users", ANN | {"Uid": "1"}, 'resource "uids"'),
        ("user-info", "users", ANN | {"Extra-a.io%2Fb": "c"}, 'resource "userextras/a.io/b"'),
        ("user-info", "*", ANN | {"Group": "system:masters"}, "masters group is not allowed"),
        ("user-info", "*", ANN | {"Extra-plain": "c"}, "an invalid key in extra"),
        ("user-info", "*", ROBOT, "cannot impersonate-on:serviceaccount:list"),
        ("serviceaccount", "*", ROBOT | {"Group": "g"}, "cannot impersonate resource"),
        ("associated-node", "*", {"User": "system:node:n2"}, "impersonate-on:arbitrary-node:list"),
    ],
)
def test_a_mode_allows_no_other_identity(mode, resources, headers, why) -> None:
    with pytest.raises(ApiError, match=why) as refused:
        acting(mode, resources, headers)
    assert refused.value.code == 403


def test_a_mode_allows_no_other_action() -> None:
    with pytest.raises(ApiError, match="cannot impersonate-on:user-info:delete"):
        acting("user-info", "users", ANN, Action(verb="delete", resource="pods"))


def test_constraints_are_unknown_before_1_36() -> None:
    with release.serve(release.Release(35)), pytest.raises(ApiError, match="cannot impersonate r"):
        acting("user-info", "users", ANN)


@pytest.mark.parametrize(("minor", "code"), [(34, 500), (35, 400)])
def test_a_group_needs_a_user(minor: int, code: int) -> None:
    with release.serve(release.Release(minor)), pytest.raises(ApiError) as refused:
        acting("", "*", {"Group": "g"})
    assert refused.value.code == code
