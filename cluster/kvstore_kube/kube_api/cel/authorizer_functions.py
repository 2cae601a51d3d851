"""The `authorizer` of expressions: it says whether a user may do something.

    authorizer.group('apps').resource('deployments').namespace('a').check('create').allowed()

Each call adds a detail to the question, and `check` asks it.
"""

from collections.abc import Callable, Mapping
from typing import Any

from kvstore_kube.kube_api.objects import JsonObject

Allows = Callable[[JsonObject], bool]
"""Answers a question about access. It has a `verb`, and either a `path` or `group`, `resource`,
`subresource`, `namespace` and `name`. `account` is the [namespace, name] of a service account, if
the question is not about the user of the request."""
Step = Callable[..., Any]


def _adding(name: str, *, is_needed: bool = False) -> Step:
    def add(question: Mapping[str, Any], value: str) -> JsonObject:
        if is_needed and not value.strip():
            raise ValueError(f"{name} must not be empty")
        return {**question, name: value}

    return add


def _unused(question: JsonObject, _: str) -> JsonObject:
    """Ignore a selector: roles do not know any."""
    return question


def functions(allows: Allows) -> Mapping[str, Step]:
    """Return the functions, by name."""

    def check(question: Mapping[str, Any], verb: str) -> JsonObject:
        return {"allowed": allows({**question, "verb": verb})}

    return _STEPS | {"check": check}


_STEPS: dict[str, Step] = {
    "path": _adding("path", is_needed=True),
    "group": _adding("group"),
    "serviceAccount": lambda question, namespace, name: {**question, "account": [namespace, name]},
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
