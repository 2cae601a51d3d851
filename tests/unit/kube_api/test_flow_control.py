"""The default FlowSchemas classify requests into flows."""

import pytest

from kvstore_kube.kube_api.default_levels import objects
from kvstore_kube.kube_api.flow_control import RequestAttributes, levels, schemas

MADE = list(objects())
SCHEMAS = schemas(obj for obj in MADE if obj["kind"] == "FlowSchema")
LEVELS = levels(obj for obj in MADE if obj["kind"] == "PriorityLevelConfiguration")
AUTHENTICATED = ("system:authenticated",)
ACCOUNTS = ("system:serviceaccounts", *AUTHENTICATED)


def request(
    user: str,
    groups: tuple[str, ...] = AUTHENTICATED,
    what: str = "list pods",
    *,
    namespace: str = "default",
    account: str = "",
) -> RequestAttributes:
    verb, resource = what.split()
    resource, _, group = resource.partition(".")
    is_path = resource.startswith("/")
    return RequestAttributes(
        user=user,
        groups=groups,
        account=(account, user) if account else None,
        verb=verb,
        group=group,
        resource="" if is_path else resource,
        namespace="" if is_path else namespace,
        path=resource if is_path else "",
    )


@pytest.mark.parametrize(
    ("request_", "schema", "flow"),
    [
        (request("root", ("system:masters",)), "exempt", ""),
        (request("system:anonymous", ("system:unauthenticated",), "get /readyz"), "probes", ""),
        (request("bob", AUTHENTICATED, "get /version"), "global-default", "bob"),
        (request("bob"), "global-default", "bob"),
        (request("bob", namespace=""), "global-default", "bob"),
        (request("x", ACCOUNTS, account="default"), "service-accounts", "x"),
        (
            request("x", ACCOUNTS, account="kube-system"),
            "kube-system-service-accounts",
            "default",
        ),
        (
            request("system:kube-scheduler", what="update leases.coordination.k8s.io"),
            "system-leader-election",
            "system:kube-scheduler",
        ),
        (request("system:kube-scheduler", what="update pods"), "kube-scheduler", "default"),
        (
            request("system:node:a", ("system:nodes",), "patch nodes/status", namespace=""),
            "system-node-high",
            "system:node:a",
        ),
        (request("system:node:a", ("system:nodes",)), "system-nodes", "system:node:a"),
    ],
)
def test_the_first_matching_schema_decides_the_flow(
    request_: RequestAttributes, schema: str, flow: str
) -> None:
    found = next(schema for schema in SCHEMAS if schema.matches(request_))
    assert (found.name, found.flow(request_)) == (schema, (schema, flow))


def test_levels_divide_the_seats_by_their_shares() -> None:
    total = sum(level.shares for level in LEVELS.values() if not level.is_exempt)
    places = {
        name: level.seats(600, total) for name, level in LEVELS.items() if not level.is_exempt
    }
    assert places == {
        "catch-all": 13,
        "global-default": 49,
        "leader-election": 25,
        "node-high": 98,
        "system": 74,
        "workload-high": 98,
        "workload-low": 245,
    }
    assert [LEVELS["catch-all"].waiting_max, LEVELS["system"].waiting_max] == [0, 300]
