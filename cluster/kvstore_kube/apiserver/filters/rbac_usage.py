"""Which RBAC rules each user has used, has not used, and has lacked."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from itertools import islice

from kvstore_kube.apiserver.authorization.rbac import Action, Rbac, Rule, singles
from kvstore_kube.apiserver.filters.facts import shown
from kvstore_kube.apiserver.request.user import (
    AUTHENTICATED,
    MASTERS,
    SERVICE_ACCOUNTS,
    UNAUTHENTICATED,
    User,
)
from kvstore_kube.kube_api.objects import JsonObject

ENTRIES_MAX = 20_000
"""The limit on users, roles and single permissions together."""
_SINGLES_MAX = 2000
"""How many combinations of verb, resource and name are looked at in one role."""
_EVERYONE = frozenset({AUTHENTICATED, UNAUTHENTICATED, SERVICE_ACCOUNTS})


@dataclass(slots=True)
class _Usage:
    held: dict[str, Sequence[Rule]] = field(default_factory=dict)
    """By role. Remembered, because tests delete their roles before anyone asks for the report."""
    used: dict[str, dict[Rule, None]] = field(default_factory=dict)
    missing: dict[str, dict[Rule, None]] = field(default_factory=dict)
    """By namespace."""


class RbacUsage:
    """Observes the authorizer. It ignores users to whom roles do not matter."""

    def __init__(self, rbac: Rbac) -> None:
        self._rbac = rbac
        self._users: dict[str, _Usage] = {}
        self._entries = 0
        self.is_truncated = False

    def observe(self, user: User, action: Action, is_allowed: bool) -> None:  # noqa: FBT001
        """Record that an action was allowed, or that a request failed for lack of it."""
        name = shown(user.name)
        if MASTERS in user.groups or self._rbac.allows_all:
            return
        if name not in self._users and not self._has_room():
            return
        usage = self._users.setdefault(name, _Usage())
        # Roles that everyone has, such as the one for discovery, are not the user's to trim.
        own = replace(user, groups=tuple(group for group in user.groups if group not in _EVERYONE))
        for grant in self._rbac.grants(own):
            if grant.role not in usage.held and not self._has_room():
                continue
            usage.held[grant.role] = grant.rules
            if grant.namespace in (None, action.namespace):
                for single in _singles(rule for rule in grant.rules if rule.allows(action)):
                    if single.allows(action):
                        self._add(usage.used, grant.role, single)
        if not is_allowed:
            self._add(usage.missing, shown(action.namespace), _rule_for(action))

    def _add(self, rules: dict[str, dict[Rule, None]], key: str, rule: Rule) -> None:
        if rule not in rules.get(key, ()) and self._has_room():
            rules.setdefault(key, {})[rule] = None

    def _has_room(self) -> bool:
        self._entries += 1
        self.is_truncated = self._entries > ENTRIES_MAX
        return not self.is_truncated

    def to_json(self) -> list[JsonObject]:
        """Return each user's rules, as PolicyRules with `role` or `namespace` added."""
        found = []
        for name, usage in sorted(self._users.items()):
            unused = {
                role: [
                    permission
                    for permission in _singles(rules)
                    if permission not in usage.used.get(role, ())
                ]
                for role, rules in usage.held.items()
            }
            parts = {
                "used": _merged("role", usage.used.items()),
                "unused": _merged("role", unused.items()),
                "missing": _merged("namespace", usage.missing.items()),
            }
            if any(parts.values()):
                found.append({"user": name, **parts})
        return found


def _singles(rules: Iterable[Rule]) -> Iterable[Rule]:
    return islice((single for rule in rules for single in singles(rule)), _SINGLES_MAX)


def _rule_for(action: Action) -> Rule:
    verbs = (shown(action.verb),)
    if not action.resource:
        return Rule(verbs, paths=(shown(action.path),))
    return Rule(verbs, (shown(action.group),), (shown(action.whole_resource),))


def _merged(label: str, groups: Iterable[tuple[str, Iterable[Rule]]]) -> list[JsonObject]:
    """Merge single permissions that differ only in the verb."""
    found = []
    for value, rules in sorted(groups, key=lambda group: group[0]):
        verbs: dict[Rule, set[str]] = {}
        for rule in rules:
            verbs.setdefault(replace(rule, verbs=()), set()).update(rule.verbs)
        found += [
            {label: value} | replace(rule, verbs=tuple(sorted(verbs[rule]))).to_json()
            for rule in sorted(verbs, key=str)
        ]
    return found
