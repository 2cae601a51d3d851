"""ClusterRole aggregation over arbitrary graphs of roles."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvstore_kube.apiserver.authorization.rbac import Action
from kvstore_kube.apiserver.request.user import User
from tests.support.kube.rights import Rights

NAMES = "abcde"
NAME = st.sampled_from(NAMES)


def reached(start: str, edges: set[tuple[str, str]]) -> set[str]:
    """Return the roles that `start` aggregates, transitively and including itself."""
    found = {start}
    for _ in NAMES:
        found |= {part for whole, part in edges if whole in found}
    return found


@pytest.mark.slow
@given(st.sets(st.tuples(NAME, NAME)))
def test_a_role_has_the_rules_of_all_roles_that_it_aggregates(edges: set[tuple[str, str]]) -> None:
    rights = Rights()
    for name in NAMES:
        labels = {f"in-{whole}": "yes" for whole, part in edges if part == name}
        rule = {"verbs": ["get"], "apiGroups": [""], "resources": [name]}
        if any(whole == name for whole, _ in edges):
            rights.aggregate(name, [{"matchLabels": {f"in-{name}": "yes"}}], rule, labels=labels)
        else:
            rights.role(name, rule, labels=labels)
        rights.bind(name, {"kind": "User", "name": name})
    for name in NAMES:
        may = {
            resource
            for resource in NAMES
            if rights.rbac.allows(User(name), Action(verb="get", resource=resource))
        }
        assert may == reached(name, edges)
