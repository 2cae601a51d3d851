"""The `authorizer` variable, which checks a user's permissions.

    authorizer.group('apps').resource('deployments').namespace('a').check('create').allowed()

Each call adds an attribute to the access check, and `check` performs it.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.cel import types
from kvstore_kube.kube_api.cel.effort import spend
from kvstore_kube.kube_api.cel.errors import EvaluationError
from kvstore_kube.kube_api.cel.overloads import (
    LIST_COST,
    OBJECT_COST,
    Cost,
    Estimate,
    method,
    scaled,
)
from kvstore_kube.kube_api.cel.values import Extension
from kvstore_kube.kube_api.objects import JsonObject

Allows = Callable[[JsonObject], tuple[bool, str]]
"""Authorizes an access check, and gives the reason.

The check has a `verb`, and either a `path` or `group`, `resource`, `subresource`, `namespace`,
`name` and selectors. `account` is the [namespace, name] of a service account to check instead of
the request's user.
"""
_CHECK_COST = 350_000


@dataclass(frozen=True, slots=True, eq=False)
class _Question(Extension):
    allows: Allows
    attributes: JsonObject


class _Authorizer(_Question):
    TYPE = types.AUTHORIZER


class _PathCheck(_Question):
    TYPE = types.PATH_CHECK


class _GroupCheck(_Question):
    TYPE = types.GROUP_CHECK


class _ResourceCheck(_Question):
    TYPE = types.RESOURCE_CHECK


@dataclass(frozen=True, slots=True)
class _Decision(Extension):
    TYPE = types.DECISION
    is_allowed: bool
    reason: str


def variables(allows: Allows, resource: JsonObject) -> Mapping[str, Any]:
    """Return the variables for a request about `resource`, which has the attributes of a check."""
    return {
        "authorizer": _Authorizer(allows, {}),
        "authorizer.requestResource": _ResourceCheck(allows, resource),
    }


def _adding(name: str, step: type[_Question]) -> Callable[[_Question, str], _Question]:
    def add(question: _Question, value: str) -> _Question:
        if name in ("path", "resource") and not value.strip():
            raise EvaluationError(f"{name} must not be empty")
        return step(question.allows, question.attributes | {name: value})

    return add


def _service_account(question: _Question, namespace: str, name: str) -> _Authorizer:
    if names.dns_subdomain(name):
        raise EvaluationError("Invalid service account name")
    if names.dns_label(namespace):
        raise EvaluationError("Invalid service account namespace")
    return _Authorizer(question.allows, {"account": [namespace, name]})


def _check(question: _Question, verb: str) -> _Decision:
    spend(500)
    return _Decision(*question.allows(question.attributes | {"verb": verb}))


def _selector_cost(length: int) -> int:
    return LIST_COST + scaled(length) + scaled(length, 0.5) * (LIST_COST + OBJECT_COST)


_CHECK = Cost(
    lambda *_: Estimate(_CHECK_COST), lambda *_: _CHECK_COST, is_by_name=True, is_quick=True
)
_SELECTOR = Cost(
    lambda _, text: Estimate(_selector_cost(text.size)), lambda _, text: _selector_cost(len(text))
)
_NARROWING = "resource_check, string -> resource_check"

OVERLOADS = (
    method("path", "authorizer, string -> path_check", _adding("path", _PathCheck)),
    method("group", "authorizer, string -> group_check", _adding("group", _GroupCheck)),
    method("serviceAccount", "authorizer, string, string -> authorizer", _service_account),
    method(
        "resource", "group_check, string -> resource_check", _adding("resource", _ResourceCheck)
    ),
    *(
        method(name, _NARROWING, _adding(name, _ResourceCheck))
        for name in ("subresource", "namespace", "name")
    ),
    *(
        method(name, _NARROWING, _adding(name, _ResourceCheck), _SELECTOR)
        for name in ("fieldSelector", "labelSelector")
    ),
    method("check", "path_check, string -> decision", _check, _CHECK),
    method("check", "resource_check, string -> decision", _check, _CHECK),
    method("allowed", "decision -> bool", lambda decision: decision.is_allowed),
    method("reason", "decision -> string", lambda decision: decision.reason),
    method("errored", "decision -> bool", lambda _: False),
    method("error", "decision -> string", lambda _: ""),
)
