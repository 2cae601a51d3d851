"""The RBAC authorizer, which reads roles and bindings from the watch cache."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace

from kvstore_kube.apiserver.request.info import RequestInfo
from kvstore_kube.apiserver.request.user import MASTERS, User, service_account_name
from kvstore_kube.apiserver.storage.watch_cache import WatchCache
from kvstore_kube.kube_api.accessors import name_of, namespace_of
from kvstore_kube.kube_api.errors import ApiError, forbidden, forbidden_path
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, quoted, string_at
from kvstore_kube.kube_api.selectors import selects

_PARTITIONS = ("clusterroles", "clusterrolebindings", "roles", "rolebindings")


@dataclass(frozen=True, slots=True, kw_only=True)
class Action:
    """The attributes to authorize: a verb on a resource or on a non-resource path."""

    verb: str
    group: str = ""
    version: str = ""
    resource: str = ""
    subresource: str = ""
    namespace: str = ""
    name: str = ""
    path: str = ""
    selected_node: str = field(default="", compare=False)
    """The `spec.nodeName` that the field selector requires. Only the Node authorizer reads it."""

    @property
    def whole_resource(self) -> str:
        """The resource with its subresource, if any: `pods` or `pods/log`."""
        return f"{self.resource}/{self.subresource}" if self.subresource else self.resource


@dataclass(frozen=True, slots=True)
class Rule:
    """A PolicyRule, which permits every combination of the items in its lists."""

    verbs: tuple[str, ...]
    groups: tuple[str, ...] = ()
    resources: tuple[str, ...] = ()
    names: tuple[str, ...] = ()
    paths: tuple[str, ...] = ()

    def allows(self, action: Action) -> bool:
        """Whether the rule permits the action."""
        if action.verb not in self.verbs and "*" not in self.verbs:
            return False
        if not action.resource:
            return any(_path_matches(path, action.path) for path in self.paths)
        return (
            (action.group in self.groups or "*" in self.groups)
            and any(_resource_matches(pattern, action) for pattern in self.resources)
            and (not self.names or action.name in self.names)
        )

    def to_json(self) -> JsonObject:
        """Return the PolicyRule."""
        if self.paths:
            return {"verbs": list(self.verbs), "nonResourceURLs": list(self.paths)}
        rule: JsonObject = {
            "verbs": list(self.verbs),
            "apiGroups": list(self.groups),
            "resources": list(self.resources),
        }
        return rule | ({"resourceNames": list(self.names)} if self.names else {})

    def __str__(self) -> str:
        """Format the rule as in Kubernetes' error messages."""
        parts = {
            "APIGroups": self.groups,
            "Resources": self.resources,
            "NonResourceURLs": self.paths,
            "ResourceNames": self.names,
            "Verbs": self.verbs,
        }
        shown = (f"{name}:{_go_strings(part)}" for name, part in parts.items() if part)
        return f"{{{', '.join(shown)}}}"


EVERYTHING = (Rule(("*",), ("*",), ("*",)), Rule(("*",), paths=("*",)))


def rule_of(policy: JsonObject) -> Rule:
    """Read a PolicyRule."""
    parts = ("verbs", "apiGroups", "resources", "resourceNames", "nonResourceURLs")
    return Rule(*(tuple(map(str, list_at(policy, part))) for part in parts))


def _go_strings(texts: Iterable[str]) -> str:
    """Format strings as Go's %q formats a slice."""
    return f"[{' '.join(quoted(text) for text in texts)}]"


def _path_matches(pattern: str, path: str) -> bool:
    if pattern in ("*", path):
        return True
    return pattern.endswith("*") and path.startswith(pattern[:-1])


def _resource_matches(pattern: str, action: Action) -> bool:
    if pattern in ("*", action.whole_resource):
        return True
    return bool(action.subresource) and pattern == f"*/{action.subresource}"


@dataclass(frozen=True, slots=True)
class Grant:
    """The permissions that a binding grants to one subject."""

    namespace: str | None
    """The namespace that the grant applies to; None means cluster-wide."""
    rules: Sequence[Rule]
    reason: str
    """The authorization reason, which names the binding, role and subject."""
    role: str
    """Such as `ClusterRole view` or `Role default/reader`."""


class Rbac:
    """Authorizes actions. Its index of grants is rebuilt when a role or binding changes."""

    def __init__(self, cache: WatchCache, *, root: str) -> None:
        self._cache = cache
        self._root = root
        self.allows_all = False
        """Whether every action is allowed regardless of roles (AlwaysAllow)."""
        self.node_authorizer: Callable[[User, Action], bool] | None = None
        """Allows actions of kubelets that no role grants."""
        self.observer: Callable[[User, Action, bool], None] | None = None
        """Notified of each action that a role allows, and each denial that fails a request."""
        self._seen: tuple[object, ...] = ()
        self._grants: dict[tuple[str, str], list[Grant]] = {}

    def allows(self, user: User, action: Action) -> bool:
        """Whether the user may perform the action."""
        if MASTERS in user.groups:
            return True
        if self.node_authorizer is not None and self.node_authorizer(user, action):
            return True
        is_allowed = any(rule.allows(action) for rule in self.rules(user, action.namespace))
        if is_allowed and self.observer is not None:
            self.observer(user, action, is_allowed)
        return is_allowed

    def reason(self, user: User, action: Action) -> str:
        """Return the reason why an action is allowed; empty if it is denied or needs no binding."""
        if MASTERS in user.groups:
            return ""
        for grant in self._held(user, action.namespace):
            if any(rule.allows(action) for rule in grant.rules):
                return grant.reason
        return ""

    def check(self, user: User, action: Action) -> None:
        """Authorize an action.

        Raises:
            ApiError: 403.
        """
        if not self.allows(user, action):
            if self.observer is not None:
                self.observer(user, action, False)  # noqa: FBT003  # a callable has no keywords
            raise denied(user, action)

    def rules(self, user: User, namespace: str) -> Iterator[Rule]:
        """Yield the user's rules that apply in a namespace, including cluster-wide rules."""
        if self.allows_all:
            yield from EVERYTHING
            return
        for grant in self._held(user, namespace):
            yield from grant.rules

    def _held(self, user: User, namespace: str) -> Iterator[Grant]:
        return (grant for grant in self.grants(user) if grant.namespace in (None, namespace))

    def grants(self, user: User) -> Iterator[Grant]:
        """Yield what the user is granted in any namespace."""
        self._refresh()
        for subject in [("User", user.name), *(("Group", group) for group in user.groups)]:
            yield from self._grants.get(subject, ())

    def role_key(self, reference: JsonObject, namespace: str) -> str:
        """Return the key of the role that a roleRef in a namespace names."""
        name = string_at(reference, "name")
        if string_at(reference, "kind") == "ClusterRole":
            return f"{self._root}clusterroles/{name}"
        return f"{self._root}roles/{namespace}/{name}"

    def _refresh(self) -> None:
        seen = tuple(self._cache.changed(f"{self._root}{partition}/") for partition in _PARTITIONS)
        if seen == self._seen:
            return
        self._grants = {}
        for entry in self._cache.range(f"{self._root}clusterrolebindings/"):
            self._grant(entry.decoded(), None)
        for entry in self._cache.range(f"{self._root}rolebindings/"):
            binding = entry.decoded()
            self._grant(binding, namespace_of(binding))
        self._seen = seen

    def _grant(self, binding: JsonObject, namespace: str | None) -> None:
        role = object_at(binding, "roleRef")
        entry = self._cache.get(self.role_key(role, namespace or ""))
        if entry is None:
            return  # a binding may be created before its role
        rules = self.rules_of(entry.decoded())
        name = name_of(binding)
        bound = f'RoleBinding "{name}/{namespace}"' if namespace else f'ClusterRoleBinding "{name}"'
        by = f'{bound} of {string_at(role, "kind")} "{string_at(role, "name")}"'
        scope = f"{namespace}/" if string_at(role, "kind") == "Role" else ""
        title = f"{string_at(role, 'kind')} {scope}{string_at(role, 'name')}"
        for subject in list_at(binding, "subjects"):
            kind, name = string_at(subject, "kind"), string_at(subject, "name")
            to = f'{kind} "{name}"'
            if kind == "ServiceAccount":
                where = string_at(subject, "namespace") or namespace or ""
                to = f'{kind} "{name}/{where}"'
                kind, name = "User", service_account_name(where, name)
            grant = Grant(namespace, rules, f"RBAC: allowed by {by} to {to}", title)
            self._grants.setdefault((kind, name), []).append(grant)

    def rules_of(self, role: JsonObject) -> list[Rule]:
        """Return a role's own rules and those of the roles that it aggregates, without duplicates.

        Aggregation is transitive and may have cycles.
        """
        united = {name_of(role): role}
        waiting = [role]
        while waiting:
            selectors = list_at(waiting.pop(), "aggregationRule", "clusterRoleSelectors")
            for entry in self._cache.range(f"{self._root}clusterroles/") if selectors else ():
                if any(selects(selector, entry.labels) for selector in selectors):
                    other = entry.decoded()
                    name = name_of(other)
                    if name not in united:
                        united[name] = other
                        waiting.append(other)
        policies = (policy for part in united.values() for policy in list_at(part, "rules"))
        return list(dict.fromkeys(rule_of(policy) for policy in policies))


def action_of(info: RequestInfo) -> Action:
    """Return the action of a request."""
    if not info.is_resource:
        return Action(verb=info.verb, path=info.path)
    return Action(
        verb=info.verb,
        group=info.group,
        version=info.version,
        resource=info.resource,
        subresource=info.subresource,
        namespace=info.namespace,
        name=info.name or info.selected_name,
        selected_node=info.selected_node,
    )


def denied(user: User, action: Action) -> ApiError:
    """Return the error for a forbidden action."""
    if not action.resource:
        return forbidden_path(user.name, action.verb, action.path)
    where = (
        f"in the namespace {quoted(action.namespace)}"
        if action.namespace
        else "at the cluster scope"
    )
    why = (
        f"User {quoted(user.name)} cannot {action.verb} resource {quoted(action.whole_resource)} in"
        f" API group {quoted(action.group)} {where}"
    )
    return forbidden(action.resource, action.group, action.name, why)


def escalation(rbac: Rbac, user: User, rules: Iterable[Rule], namespace: str) -> list[Rule]:
    """Return the permissions in `rules` that the user does not hold.

    Each combination of a rule's lists is checked separately, since several of the user's rules may
    cover one rule together. Missing verbs for the same resource are merged into one rule.
    """
    if MASTERS in user.groups:
        return []
    own = list(rbac.rules(user, namespace))
    missing: dict[Rule, Rule] = {}
    for wanted in (single for rule in rules for single in singles(rule)):
        if not _covered(own, wanted):
            about = wanted if wanted.paths else replace(wanted, verbs=())
            known = missing.get(about)
            verbs = wanted.verbs if known is None else (*known.verbs, *wanted.verbs)
            missing[about] = replace(wanted, verbs=tuple(dict.fromkeys(verbs)))
    return list(missing.values())


def singles(rule: Rule) -> Iterator[Rule]:
    """Yield a rule for each combination of the items in a rule's lists."""
    for verb in rule.verbs:
        for path in rule.paths:
            yield Rule((verb,), paths=(path,))
        for group in rule.groups:
            for resource in rule.resources:
                for name in rule.names or ("",):
                    yield Rule((verb,), (group,), (resource,), (name,) if name else ())


def _covered(own: Sequence[Rule], wanted: Rule) -> bool:
    return any(_covers(rule, wanted) for rule in own)


def _covers(rule: Rule, wanted: Rule) -> bool:
    def has(given: tuple[str, ...], requested: tuple[str, ...]) -> bool:
        return "*" in given or set(requested) <= set(given)

    if not has(rule.verbs, wanted.verbs):
        return False
    if wanted.paths:
        return all(any(_path_matches(p, path) for p in rule.paths) for path in wanted.paths)
    return (
        has(rule.groups, wanted.groups)
        and (
            has(rule.resources, wanted.resources)
            or all(_covers_part(rule, resource) for resource in wanted.resources)
        )
        and (not rule.names or (bool(wanted.names) and set(wanted.names) <= set(rule.names)))
    )


def _covers_part(rule: Rule, resource: str) -> bool:
    """Whether a rule covers a subresource of all resources, such as `*/scale`."""
    _, is_part, part = resource.partition("/")
    return bool(is_part) and f"*/{part}" in rule.resources
