"""The default FlowSchemas and priority levels of kube-apiserver.

The API server applies them even before they are in the store.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.objects import JsonObject

GROUP = "flowcontrol.apiserver.k8s.io"
API_VERSION = f"{GROUP}/v1"
MANAGER = "api-priority-and-fairness-config-producer-v1"
_AUTOUPDATE = {"apf.kubernetes.io/autoupdate-spec": "true"}
_USER, _NAMESPACE = "ByUser", "ByNamespace"
_EVERYTHING = ("* | * | * | cluster", "* | *")
_LEASES = "get create update | coordination.k8s.io | leases"
_ALL_USERS = ("Group system:unauthenticated", "Group system:authenticated")
_MANAGER, _SCHEDULER = "User system:kube-controller-manager", "User system:kube-scheduler"
_ACCOUNTS = "ServiceAccount kube-system *"


@dataclass(frozen=True, slots=True)
class _Schema:
    """A FlowSchema.

    Rules are `verbs | groups | resources`, followed by `cluster` if they include objects without a
    namespace; or `verbs | paths`. `-` stands for the core group.
    """

    name: str
    level: str
    precedence: int
    distinguisher: str
    subjects: tuple[str, ...]
    rules: tuple[str, ...]


_SCHEMAS = (
    _Schema("exempt", "exempt", 1, "", ("Group system:masters",), _EVERYTHING),
    _Schema("probes", "exempt", 2, "", _ALL_USERS, ("get | /healthz /readyz /livez",)),
    _Schema(
        "system-leader-election",
        "leader-election",
        100,
        _USER,
        (_MANAGER, _SCHEDULER, _ACCOUNTS),
        (_LEASES,),
    ),
    _Schema(
        "endpoint-controller",
        "workload-high",
        150,
        _USER,
        (
            _MANAGER,
            "ServiceAccount kube-system endpoint-controller",
            "ServiceAccount kube-system endpointslicemirroring-controller",
        ),
        ("get create update | - | endpoints",),
    ),
    _Schema(
        "workload-leader-election",
        "leader-election",
        200,
        _USER,
        (_ACCOUNTS,),
        ("get create update | - | endpoints configmaps", _LEASES),
    ),
    _Schema(
        "system-node-high",
        "node-high",
        400,
        _USER,
        ("Group system:nodes",),
        ("* | - | nodes nodes/status | cluster", "* | coordination.k8s.io | leases"),
    ),
    _Schema("system-nodes", "system", 500, _USER, ("Group system:nodes",), _EVERYTHING),
    _Schema("kube-controller-manager", "workload-high", 800, _NAMESPACE, (_MANAGER,), _EVERYTHING),
    _Schema("kube-scheduler", "workload-high", 800, _NAMESPACE, (_SCHEDULER,), _EVERYTHING),
    _Schema(
        "kube-system-service-accounts", "workload-high", 900, _NAMESPACE, (_ACCOUNTS,), _EVERYTHING
    ),
    _Schema(
        "service-accounts",
        "workload-low",
        9000,
        _USER,
        ("Group system:serviceaccounts",),
        _EVERYTHING,
    ),
    _Schema("global-default", "global-default", 9900, _USER, _ALL_USERS, _EVERYTHING),
    _Schema("catch-all", "catch-all", 10000, _USER, _ALL_USERS, _EVERYTHING),
)
_ONLY_IN_33 = ("endpoint-controller", "workload-leader-election")
_QUEUES = {  # shares, lendable percent, queues, hand size
    "global-default": (20, 50, 128, 6),
    "leader-election": (10, 0, 16, 4),
    "node-high": (40, 25, 64, 6),
    "system": (30, 33, 64, 6),
    "workload-high": (40, 50, 128, 6),
    "workload-low": (100, 90, 128, 6),
}
_QUEUE_LENGTH_MAX = 50


def objects() -> Iterator[JsonObject]:
    """Yield the PriorityLevelConfigurations, then the FlowSchemas."""
    rejected = {"nominalConcurrencyShares": 5, "limitResponse": {"type": "Reject"}}
    yield _level("catch-all", {"type": "Limited", "limited": rejected | {"lendablePercent": 0}})
    free = {"nominalConcurrencyShares": 0, "lendablePercent": 0}
    yield _level("exempt", {"type": "Exempt", "exempt": free})
    for name, (shares, lent, queues, hand) in _QUEUES.items():
        queuing = {"queues": queues, "handSize": hand, "queueLengthLimit": _QUEUE_LENGTH_MAX}
        limited = {
            "nominalConcurrencyShares": shares,
            "limitResponse": {"type": "Queue", "queuing": queuing},
            "lendablePercent": lent,
        }
        yield _level(name, {"type": "Limited", "limited": limited})
    for schema in _SCHEMAS:
        if schema.name not in _ONLY_IN_33 or not release.since(34):
            yield _object("FlowSchema", schema.name, _spec(schema))


def _level(name: str, spec: JsonObject) -> JsonObject:
    return _object("PriorityLevelConfiguration", name, spec)


def _object(kind: str, name: str, spec: JsonObject) -> JsonObject:
    metadata = {"name": name, "annotations": dict(_AUTOUPDATE)}
    return {"apiVersion": API_VERSION, "kind": kind, "metadata": metadata, "spec": spec}


def _spec(schema: _Schema) -> JsonObject:
    rules: JsonObject = {"subjects": [_subject(text) for text in schema.subjects]}
    for text in schema.rules:
        parts = [part.split() for part in text.split("|")]
        is_resource_rule = len(parts) > 2  # noqa: PLR2004 - verbs, groups, resources
        name = "resourceRules" if is_resource_rule else "nonResourceRules"
        rules.setdefault(name, []).append(
            _resources(*parts) if is_resource_rule else _paths(*parts)
        )
    spec: JsonObject = {
        "priorityLevelConfiguration": {"name": schema.level},
        "matchingPrecedence": schema.precedence,
        "rules": [rules],
    }
    if schema.distinguisher:
        spec["distinguisherMethod"] = {"type": schema.distinguisher}
    return spec


def _resources(
    verbs: list[str], groups: list[str], resources: list[str], scope: list[str] | None = None
) -> JsonObject:
    rule: JsonObject = {
        "verbs": verbs,
        "apiGroups": ["" if group == "-" else group for group in groups],
        "resources": resources,
        "namespaces": ["*"],
    }
    return rule | ({"clusterScope": True} if scope else {})


def _paths(verbs: list[str], paths: list[str]) -> JsonObject:
    return {"verbs": verbs, "nonResourceURLs": paths}


def _subject(text: str) -> JsonObject:
    kind, *names = text.split()
    if kind == "ServiceAccount":
        return {"kind": kind, "serviceAccount": {"namespace": names[0], "name": names[1]}}
    return {"kind": kind, kind.lower(): {"name": names[0]}}
