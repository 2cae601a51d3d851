"""The CEL `authorizer` variable, which checks a user's permissions.

    authorizer.group('apps').resource('deployments').namespace('a').check('create').allowed()

Each call adds an attribute to the access check, and `check` performs it.
"""

from collections.abc import Callable, Mapping
from typing import Any

from kvstore_kube.kube_api.objects import JsonObject

Allows = Callable[[JsonObject], bool]
"""Authorizes an access check.

The check has a `verb`, and either a `path` or `group`, `resource`, `subresource`, `namespace` and
`name`. `account` is the [namespace, name] of a service account to check instead of the request's
user.
"""
Step = Callable[..., Any]


def _adding(name: str, *, is_needed: bool = False) -> Step:
    def add(attributes: Mapping[str, Any], value: str) -> JsonObject:
        if is_needed and not value.strip():
            raise ValueError(f"{name} must not be empty")
        return {**attributes, name: value}

    return add


def _unused(attributes: JsonObject, _: str) -> JsonObject:
    """Ignore a selector, as RBAC does."""
    return attributes


def functions(allows: Allows) -> Mapping[str, Step]:
    """Return the authorizer's CEL functions, by name."""

    def check(attributes: Mapping[str, Any], verb: str) -> JsonObject:
        return {"allowed": allows({**attributes, "verb": verb})}

    return _STEPS | {"check": check}


_STEPS: dict[str, Step] = {
    "path": _adding("path", is_needed=True),
    "group": _adding("group"),
    "serviceAccount": lambda attributes, namespace, name: {
        **attributes,
        "account": [namespace, name],
    },
    "resource": _adding("resource", is_needed=True),
    "subresource": _adding("subresource"),
    "namespace": _adding("namespace"),
    "name": _adding("name"),
    "fieldSelector": _unused,
    "labelSelector": _unused,
    "allowed": lambda decision: decision["allowed"],
    "reason": lambda _: "",
    "errored": lambda _: False,
    "error": lambda _: "",
}
NAMES = frozenset(_STEPS) | {"check"}
