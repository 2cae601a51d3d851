"""Admission requests, as webhooks and policies see them, and the rules that match them."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from kvstore_kube.kube_api.admission.expressions import Evaluation, ExpressionFailed, OutOfBudget
from kvstore_kube.kube_api.cel.library import authorizer
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, string_at
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.kube_api.selectors import selects

GROUP = "admissionregistration.k8s.io"
"""The API group of webhooks and policies. Its own objects are exempt from webhooks."""
CONDITIONS_COST_BUDGET = 2_500_000


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """The attributes of a request under admission."""

    uid: str
    resource: Resource
    """The resource whose version `obj` and `old` are in."""
    subresource: str
    name: str
    namespace: str
    operation: str
    user: JsonObject
    obj: JsonObject | None
    old: JsonObject | None
    is_dry_run: bool
    namespace_labels: Mapping[str, Any] | None
    """The labels of the request's namespace; None for cluster-scoped objects."""
    equivalents: Sequence[Resource] = ()
    """Other versions of the resource to which its objects can be converted."""
    sent_as: Resource | None = None
    """The resource that the client requested, if the objects were converted from it."""

    @property
    def own(self) -> Resource:
        """The resource that the client requested."""
        return self.sent_as or self.resource

    def to_json(self) -> JsonObject:
        """Return the AdmissionRequest, without the objects."""
        review: JsonObject = {
            "uid": self.uid,
            "kind": _kind(self.resource, self.subresource),
            "resource": _plural(self.resource),
            "requestKind": _kind(self.own, self.subresource),
            "requestResource": _plural(self.own),
            "operation": self.operation,
            "userInfo": self.user,
            "dryRun": self.is_dry_run,
            "options": None,
        }
        if options := _OPTIONS.get(self.operation):
            review["options"] = {"kind": options, "apiVersion": "meta.k8s.io/v1"}
        if self.name:
            review["name"] = self.name
        if self.namespace:
            review["namespace"] = self.namespace
        if self.subresource:
            review |= {"subResource": self.subresource, "requestSubResource": self.subresource}
        return review


def _kind(resource: Resource, subresource: str) -> JsonObject:
    """Return the kind of the objects in the request; a Scale differs from its resource's kind."""
    part = resource.subresource(subresource)
    kind = resource.gvk if part is None else part.kind
    return {"group": kind.group, "version": kind.version, "kind": kind.kind}


def _plural(resource: Resource) -> JsonObject:
    return {"group": resource.group, "version": resource.version, "resource": resource.plural}


_OPTIONS = {
    "CREATE": "CreateOptions",
    "UPDATE": "UpdateOptions",
    "DELETE": "DeleteOptions",
}
"""CONNECT requests have no options."""


def matched(rules: Sequence[JsonObject], matcher: JsonObject, request: Request) -> Resource | None:
    """Return the resource through which a webhook's or policy's rules match a request, or None.

    This is the request's own resource if a rule names it. Otherwise it is an equivalent version of
    that resource, unless `matcher` has `matchPolicy: Exact`.
    """
    own = request.resource
    if any(_is_about(rule, request, own) for rule in rules):
        return own
    if string_at(matcher, "matchPolicy") == "Exact":
        return None
    matching = (
        equivalent
        for rule in rules
        for equivalent in request.equivalents
        if _is_about(rule, request, equivalent)
    )
    return next(matching, None)


def _is_about(rule: JsonObject, request: Request, resource: Resource) -> bool:
    """Whether a rule would match the request if it were for `resource`."""
    names = list_at(rule, "resourceNames")
    if names and request.name not in names:
        return False
    plural = f"{resource.plural}/{request.subresource}" if request.subresource else resource.plural
    wanted = {plural, "*/*"} | ({f"{resource.plural}/*", f"*/{request.subresource}"})
    if not request.subresource:
        wanted.add("*")
    scope = string_at(rule, "scope") or "*"
    is_in_scope = scope == "*" or (scope == "Namespaced") == resource.is_namespaced
    return (
        bool({request.operation, "*"} & set(list_at(rule, "operations")))
        and bool({resource.group, "*"} & set(list_at(rule, "apiGroups")))
        and bool({resource.version, "*"} & set(list_at(rule, "apiVersions")))
        and bool(wanted & set(list_at(rule, "resources")))
        and is_in_scope
    )


def _selects(selector: Any, labels: Mapping[str, Any]) -> bool:
    return not selector or selects(selector, labels)


def is_selected(matcher: JsonObject, request: Request) -> bool:
    """Whether the selectors of `matcher` select the request's namespace and object."""
    return _namespace_matches(matcher, request) and _object_matches(matcher, request)


def _namespace_matches(matcher: JsonObject, request: Request) -> bool:
    selector = member(matcher, "namespaceSelector")
    if request.resource.plural == "namespaces" and not request.resource.group:
        labels = object_at(request.obj or request.old, "metadata", "labels")
        return _selects(selector, labels)
    return request.namespace_labels is None or _selects(selector, request.namespace_labels)


def _object_matches(matcher: JsonObject, request: Request) -> bool:
    selector = member(matcher, "objectSelector")
    return any(
        _selects(selector, object_at(obj, "metadata", "labels"))
        for obj in (request.obj, request.old)
        if obj is not None
    )


class ConditionFailed(Exception):
    """A match condition could not be evaluated for this request."""


def inputs_of(request: Request, allows: authorizer.Allows) -> dict[str, Any]:
    """Return the CEL variables for expressions about a request."""
    resource = {
        "group": request.own.group,
        "resource": request.own.plural,
        "subresource": request.subresource,
        "namespace": request.namespace,
        "name": request.name,
    }
    about = {"object": request.obj, "oldObject": request.old, "request": request.to_json()}
    return {**about, "namespaceObject": None, **authorizer.variables(allows, resource)}


def meets_conditions(matcher: JsonObject, inputs: Mapping[str, Any]) -> bool:
    """Whether all `matchConditions` of a webhook or a policy hold.

    Raises:
        ConditionFailed: they cost too much, or one could not be evaluated and no other is false.
    """
    if not matcher.get("matchConditions"):
        return True
    evaluation = Evaluation(matcher | {"variables": []}, inputs, CONDITIONS_COST_BUDGET)
    values, problems = [], {}
    for condition in list_at(matcher, "matchConditions"):
        try:
            values.append(evaluation.value(string_at(condition, "expression"), "condition"))
        except ExpressionFailed as failure:
            problems[str(failure)] = True
        except OutOfBudget as failure:
            raise ConditionFailed(str(failure)) from None
    if any(value is not True for value in values):
        return False
    if problems:
        joined = ", ".join(problems)
        raise ConditionFailed(joined if len(problems) == 1 else f"[{joined}]")
    return True
