"""API Priority and Fairness: parses and matches FlowSchemas and PriorityLevelConfigurations.

A request belongs to the first schema that matches it, by precedence and then by name. The schema
names a priority level, and defines how its requests are divided into flows.
"""

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from kvstore_kube.kube_api.accessors import name_of, uid_of
from kvstore_kube.kube_api.objects import JsonObject, integer_at, list_at, object_at, string_at

SHARES = 30
"""The default `nominalConcurrencyShares`."""
_PRECEDENCE = 1000
_ANY = "*"


@dataclass(frozen=True, slots=True, kw_only=True)
class RequestAttributes:
    """The attributes of a request that FlowSchemas match.

    `resource` may include a subresource, as in `pods/log`, and is empty for a non-resource URL.
    """

    user: str
    groups: Sequence[str]
    account: tuple[str, str] | None
    """The namespace and name of a service account."""
    verb: str
    group: str
    resource: str
    namespace: str
    path: str


@dataclass(frozen=True, slots=True)
class _Rules:
    """One rule of a FlowSchema: its subjects, and the requests that it matches for them."""

    users: frozenset[str]
    groups: frozenset[str]
    accounts: frozenset[tuple[str, str]]
    resources: tuple[JsonObject, ...]
    paths: tuple[JsonObject, ...]

    def match(self, request: RequestAttributes) -> bool:
        return self._is_of(request) and (
            any(_resource_matches(rule, request) for rule in self.resources)
            if request.resource
            else any(_path_matches(rule, request) for rule in self.paths)
        )

    def _is_of(self, request: RequestAttributes) -> bool:
        if not self.users.isdisjoint((request.user, _ANY)):
            return True
        if _ANY in self.groups or not self.groups.isdisjoint(request.groups):
            return True
        account = request.account
        return account is not None and not self.accounts.isdisjoint((account, (account[0], _ANY)))


@dataclass(frozen=True, slots=True, kw_only=True)
class FlowSchema:
    """Assigns requests to a priority level."""

    name: str
    uid: str
    level: str
    precedence: int
    distinguisher: str
    rules: tuple[_Rules, ...]

    def matches(self, request: RequestAttributes) -> bool:
        """Whether the schema matches a request."""
        return any(rules.match(request) for rules in self.rules)

    def flow(self, request: RequestAttributes) -> tuple[str, str]:
        """Return a request's flow identifier. Each flow has its own queue."""
        by_method = {"ByUser": request.user, "ByNamespace": request.namespace}
        return self.name, by_method.get(self.distinguisher, "")


@dataclass(frozen=True, slots=True, kw_only=True)
class Level:
    """A priority level: its share of concurrency, and the queue limit of each flow."""

    name: str
    uid: str
    is_exempt: bool
    shares: int
    waiting_max: int
    """The queue limit of a flow; 0 rejects any request that cannot run immediately."""
    lendable_percent: int = 0
    """The part of its seats that other levels may use while it does not."""
    borrowing_percent_max: int | None = None

    def seats(self, total: int, shares: int) -> int:
        """Return this level's part of `total` seats; `shares` is the sum over all levels."""
        return max(1, math.ceil(total * self.shares / shares))


def schemas(objects: Iterable[JsonObject]) -> list[FlowSchema]:
    """Parse FlowSchemas, and return them in matching order."""
    parsed = [
        FlowSchema(
            name=name_of(obj),
            uid=uid_of(obj),
            level=string_at(obj, "spec", "priorityLevelConfiguration", "name"),
            precedence=integer_at(obj, "spec", "matchingPrecedence", default=_PRECEDENCE),
            distinguisher=string_at(obj, "spec", "distinguisherMethod", "type"),
            rules=tuple(map(_rules, list_at(obj, "spec", "rules"))),
        )
        for obj in objects
    ]
    return sorted(parsed, key=lambda schema: (schema.precedence, schema.name))


def levels(objects: Iterable[JsonObject]) -> dict[str, Level]:
    """Parse PriorityLevelConfigurations, and return them by name."""
    by_name = {}
    for obj in objects:
        limited = object_at(obj, "spec", "limited")
        queuing = object_at(limited, "limitResponse", "queuing")
        name = name_of(obj)
        by_name[name] = Level(
            name=name,
            uid=uid_of(obj),
            is_exempt=string_at(obj, "spec", "type") == "Exempt",
            shares=integer_at(limited, "nominalConcurrencyShares", default=SHARES),
            # Kubernetes shuffle-shards each flow over a hand of queues; we use one queue of the
            # same total length.
            waiting_max=integer_at(queuing, "queueLengthLimit") * integer_at(queuing, "handSize"),
            lendable_percent=integer_at(limited, "lendablePercent"),
            borrowing_percent_max=limited.get("borrowingLimitPercent"),
        )
    return by_name


def _rules(rules: JsonObject) -> _Rules:
    subjects = list_at(rules, "subjects")
    return _Rules(
        users=frozenset(string_at(subject, "user", "name") for subject in subjects) - {""},
        groups=frozenset(string_at(subject, "group", "name") for subject in subjects) - {""},
        accounts=frozenset(
            (string_at(account, "namespace"), string_at(account, "name"))
            for account in (object_at(subject, "serviceAccount") for subject in subjects)
            if account
        ),
        resources=tuple(list_at(rules, "resourceRules")),
        paths=tuple(list_at(rules, "nonResourceRules")),
    )


def _has(rule: JsonObject, part: str, wanted: str) -> bool:
    listed = list_at(rule, part)
    return wanted in listed or _ANY in listed


def _resource_matches(rule: JsonObject, request: RequestAttributes) -> bool:
    if not (
        _has(rule, "verbs", request.verb)
        and _has(rule, "apiGroups", request.group)
        and _has(rule, "resources", request.resource)
    ):
        return False
    if request.namespace:
        return _has(rule, "namespaces", request.namespace)
    return bool(rule.get("clusterScope"))


def _path_matches(rule: JsonObject, request: RequestAttributes) -> bool:
    return _has(rule, "verbs", request.verb) and any(
        path in (_ANY, request.path)
        or (path.endswith("/*") and request.path.startswith(path.removesuffix("*")))
        for path in list_at(rule, "nonResourceURLs")
    )
