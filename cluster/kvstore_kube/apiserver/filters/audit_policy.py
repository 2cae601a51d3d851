"""An audit policy (`audit.k8s.io/v1`): which requests are logged, and in how much detail. Pure."""

from collections.abc import Iterator
from typing import Annotated, Literal

import msgspec

from kvstore_kube.apiserver.authorization.rbac import Action
from kvstore_kube.apiserver.config_files import InvalidFile, parsed
from kvstore_kube.apiserver.request.user import User
from kvstore_kube.kube_api.names import dns_subdomain

Level = Literal["None", "Metadata", "Request", "RequestResponse"]
Stage = Literal["RequestReceived", "ResponseStarted", "ResponseComplete", "Panic"]


class GroupResources(msgspec.Struct, rename="camel", frozen=True):
    """Resources of one API group; all of them if there are none."""

    group: str = ""
    resources: tuple[str, ...] = ()
    resource_names: tuple[str, ...] = ()

    def matches(self, action: Action) -> bool:
        """Whether a resource request is for one of these resources."""
        if self.group not in ("*", action.group):
            return False
        if self.resource_names and action.name not in self.resource_names:
            return False
        spellings = {"*", action.whole_resource, f"{action.resource}/*"}
        if action.subresource:
            spellings.add(f"*/{action.subresource}")
        return not self.resources or not spellings.isdisjoint(self.resources)


class Rule(msgspec.Struct, rename="camel", frozen=True):
    """The level for some requests. An empty list matches everything."""

    level: Level
    users: tuple[str, ...] = ()
    user_groups: tuple[str, ...] = ()
    verbs: tuple[str, ...] = ()
    resources: tuple[GroupResources, ...] = ()
    namespaces: tuple[str, ...] = ()
    paths: tuple[str, ...] = msgspec.field(default=(), name="nonResourceURLs")
    omit_stages: tuple[Stage, ...] = ()
    omit_managed_fields: bool | None = None

    def matches(self, user: User | None, action: Action) -> bool:
        """Whether the rule applies; `user` is None if authentication failed."""
        conditions = (
            (self.users, (user.name,) if user else ()),
            (self.user_groups, user.groups if user else ()),
            (self.verbs, (action.verb,)),
            (self.namespaces, (action.namespace,) if action.resource else ()),
        )
        if any(wanted and set(wanted).isdisjoint(actual) for wanted, actual in conditions):
            return False
        if self.resources:
            return bool(action.resource) and any(group.matches(action) for group in self.resources)
        return not self.paths or (
            not action.resource and any(_covers(path, action.path) for path in self.paths)
        )


def _covers(pattern: str, path: str) -> bool:
    return path.startswith(pattern[:-1]) if pattern.endswith("*") else path == pattern


class Policy(msgspec.Struct, rename="camel", frozen=True):
    """Rules, of which the first that matches decides."""

    api_version: Literal["audit.k8s.io/v1"]
    kind: Literal["Policy"]
    rules: Annotated[tuple[Rule, ...], msgspec.Meta(min_length=1)]
    omit_stages: tuple[Stage, ...] = ()
    omit_managed_fields: bool = False

    def decide(self, user: User | None, action: Action) -> Rule:
        """Return the level and the omissions for a request, with the policy's own filled in."""
        rule = next((rule for rule in self.rules if rule.matches(user, action)), Rule("None"))
        own = rule.omit_managed_fields
        return Rule(
            rule.level,
            omit_stages=self.omit_stages + rule.omit_stages,
            omit_managed_fields=self.omit_managed_fields if own is None else own,
        )


def parse(text: bytes) -> Policy:
    """Read a policy in YAML or JSON. Like kube-apiserver, ignore unknown fields.

    Raises:
        InvalidFile: the text is not a valid policy.
    """
    policy = parsed(text, Policy)
    problems = [
        f"rules[{index}].{problem}"
        for index, rule in enumerate(policy.rules)
        for problem in _problems(rule)
    ]
    if problems:
        raise InvalidFile("; ".join(problems))
    return policy


def _problems(rule: Rule) -> Iterator[str]:
    if rule.paths and (rule.resources or rule.namespaces):
        yield "nonResourceURLs: rules cannot apply to both regular resources and non-resource URLs"
    for index, path in enumerate(rule.paths):
        where = f"nonResourceURLs[{index}]: non-resource URL"
        if path != "*" and not path.startswith("/"):
            yield f"{where} rules must begin with a '/' character"
        if "*" in path[:-1]:
            yield f"{where} wildcards '*' must be the final character of the rule"
    for group in rule.resources:
        if group.group not in ("", "*"):
            yield from (f"resources.group: {problem}" for problem in dns_subdomain(group.group))
        if group.resource_names and not group.resources:
            yield "resources.resourceNames: using resourceNames requires at least one resource"
