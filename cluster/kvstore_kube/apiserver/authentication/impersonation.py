"""Impersonation: the `Impersonate-*` headers, and the permissions that they need.

The verb `impersonate` allows everything that the other user may do. Constrained impersonation
(KEP-5284) needs two permissions instead: `impersonate:MODE` on the identity, and
`impersonate-on:MODE:VERB` on the target of the request.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from urllib.parse import unquote

from kvstore_kube.apiserver.authorization.rbac import Action, Rbac, denied
from kvstore_kube.apiserver.request.user import (
    ANONYMOUS,
    AUTHENTICATED,
    MASTERS,
    UNAUTHENTICATED,
    User,
    service_account_groups,
    service_account_of,
)
from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.errors import ApiError, bad_request, internal
from kvstore_kube.kube_api.objects import quoted

HEADER_PREFIX = "impersonate-"
_GROUP = "authentication.k8s.io"
_NODE_PREFIX, _NODES = "system:node:", "system:nodes"
_NODE_NAME = "authentication.kubernetes.io/node-name"
_UNCONSTRAINED, _OWN_NODE = "", "associated-node"
_WILDCARD_FROM = 4
"""For this many groups or extra values, a permission for the name `*` covers them all."""
_USERS_MAX = 10_000


class Impersonation:
    """Decides whom a request acts as."""

    def __init__(self, rbac: Rbac) -> None:
        self._rbac = rbac
        self._last_modes: dict[str, str] = {}
        """By user: the mode that last succeeded. It is tried first, and its error is reported."""

    def user(self, user: User, headers: Iterable[tuple[str, str]], action: Action) -> User:
        """Return the user that a request for `action` impersonates, or else `user`.

        Raises:
            ApiError: 403; 400 (500 before 1.35) if the headers name no user.
        """
        wanted = _wanted(headers)
        if wanted is None:
            return user
        last = self._last_modes.get(user.name)
        refusals = []
        for mode in sorted(_modes(user, wanted), key=lambda mode: mode != last):
            try:
                self._check(mode, user, wanted, action)
            except ApiError as refusal:
                refusals.append(refusal)
                continue
            if len(self._last_modes) >= _USERS_MAX:
                self._last_modes.clear()
            self._last_modes[user.name] = mode
            return replace(wanted, groups=_groups(mode, wanted))
        raise refusals[0]

    def _check(self, mode: str, user: User, wanted: User, action: Action) -> None:
        if mode:
            self._rbac.check(user, replace(action, verb=f"impersonate-on:{mode}:{action.verb}"))
        identity = _identity(mode, wanted.name)
        self._rbac.check(user, identity)
        other = Action(verb=identity.verb, group=_GROUP)
        if wanted.uid:
            self._rbac.check(user, replace(other, resource="uids", name=wanted.uid))
        groups = replace(other, group=identity.group, resource="groups")
        if mode and "" in wanted.groups:
            raise _refused(user, groups, "the empty string group")
        if mode and MASTERS in wanted.groups:
            raise _refused(user, replace(groups, name=MASTERS), f"the {MASTERS} group")
        each = [replace(groups, name=group) for group in wanted.groups]
        self._check_all(mode, user, each, replace(groups, name="*"))
        extras = replace(other, resource="userextras")
        if mode and (refusal := next(_extra_refusals(user, extras, wanted), None)):
            raise refusal
        each = [
            replace(extras, subresource=key, name=value)
            for key, values in wanted.extra.items()
            for value in values
        ]
        self._check_all(mode, user, each, replace(extras, subresource="*", name="*"))

    def _check_all(self, mode: str, user: User, each: list[Action], wildcard: Action) -> None:
        if not (mode and len(each) >= _WILDCARD_FROM and self._rbac.allows(user, wildcard)):
            for action in each:
                self._rbac.check(user, action)


def _wanted(headers: Iterable[tuple[str, str]]) -> User | None:
    """Return the user that the headers describe, with only the groups that they name."""
    given: dict[str, list[str]] = {}
    for header, value in headers:
        if (name := header.lower()).startswith(HEADER_PREFIX):
            given.setdefault(name.removeprefix(HEADER_PREFIX), []).append(value)
    if not given:
        return None
    extra = {
        unquote(name.removeprefix("extra-")): tuple(values)  # header names cannot have slashes
        for name, values in given.items()
        if name.startswith("extra-")
    }
    name, uid = (given.get(part, [""])[0] for part in ("user", "uid"))
    wanted = User(name, tuple(given.get("group", ())), uid, extra)
    if name:
        return wanted
    if wanted == User(""):
        return None
    problem = f"requested {wanted.to_json()} without impersonating a user"
    raise bad_request(problem) if release.since(35) else internal(problem)


def _modes(user: User, wanted: User) -> Iterator[str]:
    """Yield the modes that could allow an impersonation, the narrowest first."""
    if release.enabled("ConstrainedImpersonation"):
        node, is_plain = _node_of(wanted.name), wanted == User(wanted.name)
        if not node and service_account_of(wanted.name) is None:
            yield "user-info"
        elif is_plain and not node:
            yield "serviceaccount"
        elif is_plain:
            if service_account_of(user.name) and user.extra.get(_NODE_NAME) == (node,):
                yield _OWN_NODE
            yield "arbitrary-node"
    yield _UNCONSTRAINED


def _node_of(user: str) -> str:
    name = user.removeprefix(_NODE_PREFIX)
    return name if name != user and not names.dns_subdomain(name) else ""


def _identity(mode: str, user: str) -> Action:
    """Return the permission for the user name."""
    action = Action(verb="impersonate", resource="users", name=user)
    if mode:
        action = replace(action, verb=f"impersonate:{mode}", group=_GROUP)
    if account := service_account_of(user):
        return replace(action, resource="serviceaccounts", namespace=account[0], name=account[1])
    if mode and (node := _node_of(user)):
        return replace(action, resource="nodes", name="*" if mode == _OWN_NODE else node)
    return action


def _extra_refusals(user: User, action: Action, wanted: User) -> Iterator[ApiError]:
    for key, values in wanted.extra.items():
        domain, _, path = key.partition("/")
        if not key:
            yield _refused(user, action, "the empty string key in extra")
        elif not path or names.dns_subdomain(domain):
            why = (
                f": extra.key: Invalid value: {quoted(key)}: must be a domain-prefixed path"
                ' (such as "acme.io/foo")'
            )
            yield _refused(user, action, "an invalid key in extra", why)
        elif key != key.lower():
            yield _refused(user, action, "a non-lowercase key in extra", f": {quoted(key)}")
        elif "" in values:
            yield _refused(user, action, "the empty string value in extra")


def _refused(user: User, action: Action, what: str, why: str = "") -> ApiError:
    error = denied(user, action)
    message = f"{error.message}: impersonating {what} is not allowed{why}"
    return ApiError(error.code, error.reason, message, details=error.details)


def _groups(mode: str, wanted: User) -> tuple[str, ...]:
    groups = wanted.groups
    if mode and _node_of(wanted.name):
        groups = (_NODES,)
    elif not groups and (account := service_account_of(wanted.name)):
        groups = service_account_groups(account[0])
    is_anonymous = wanted.name == ANONYMOUS or UNAUTHENTICATED in groups
    implied = UNAUTHENTICATED if is_anonymous else AUTHENTICATED
    return groups if implied in groups else (*groups, implied)
