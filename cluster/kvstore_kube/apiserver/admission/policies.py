"""ValidatingAdmissionPolicy: validates requests with CEL expressions stored in the cluster."""

import logging
from collections.abc import Iterator, Sequence

from kvstore_kube.apiserver.admission.requests import NAMESPACES, authorizer_of, request_of, seen_as
from kvstore_kube.apiserver.admission_interface import Attributes, Plugin
from kvstore_kube.apiserver.authorization.rbac import Rbac
from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.kube_api.admission.matching import GROUP, Request
from kvstore_kube.kube_api.admission.policies import (
    ValidationFailure,
    applied_to,
    evaluate,
    refusal,
)
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.errors import ApiError
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.kube_api.selectors import label_selector

logger = logging.getLogger(__name__)

_POLICIES = BY_PLURAL[GROUP, "v1", "validatingadmissionpolicies"]
_BINDINGS = BY_PLURAL[GROUP, "v1", "validatingadmissionpolicybindings"]


class _Misconfigured(Exception):
    """A policy or its binding is misconfigured."""


class AdmissionPolicies(Plugin):
    """Evaluates every bound policy, and reports the first denial to the client.

    There is no audit log, so audit annotations go to the server's log.
    """

    def __init__(self, context: ServerContext, rbac: Rbac) -> None:
        self._context = context
        self._rbac = rbac

    async def validate(self, attributes: Attributes) -> None:
        """Evaluate all policies, then raise the error of the first one that denies."""
        bindings = list(self._all(_BINDINGS))
        if not bindings or attributes.resource.group == GROUP:
            return  # policies are exempt from policies, or a bad one could never be removed
        request = request_of(self._context, attributes)
        refusals: list[ApiError] = []
        for policy in self._all(_POLICIES):
            resource = applied_to(object_at(policy, "spec", "matchConstraints"), request)
            in_force = [one for one in bindings if _is_in_force(one, policy, request)]
            if resource is not None and in_force:
                seen = await seen_as(self._context, request, resource)
                for binding in in_force:
                    refusals += self._refusals(policy, binding, seen, attributes)
        if refusals:
            raise refusals[0]

    def _all(self, resource: Resource) -> Iterator[JsonObject]:
        for entry in self._context.cache.range(self._context.prefix(resource)):
            yield entry.decoded()

    def _refusals(
        self, policy: JsonObject, binding: JsonObject, request: Request, attributes: Attributes
    ) -> Iterator[ApiError]:
        names = string_at(policy, "metadata", "name"), string_at(binding, "metadata", "name")
        actions = list_at(binding, "spec", "validationActions")
        for broken in self._broken(policy, binding, request, attributes):
            if "Warn" in actions:
                attributes.warnings.append(
                    f"Validation failed for ValidatingAdmissionPolicy '{names[0]}' with binding"
                    f" '{names[1]}': {broken.message}"
                )
            if "Audit" in actions:
                _audit(
                    request, {"policy": names[0], "binding": names[1], "message": broken.message}
                )
            if "Deny" in actions:
                yield refusal(request, *names, broken)

    def _broken(
        self, policy: JsonObject, binding: JsonObject, request: Request, attributes: Attributes
    ) -> Iterator[ValidationFailure]:
        try:
            found = self._params(policy, object_at(binding, "spec", "paramRef"), request)
        except _Misconfigured as failure:
            if string_at(policy, "spec", "failurePolicy") != "Ignore":
                yield ValidationFailure(f"failed to configure binding: {failure}")
            return
        authorizer = authorizer_of(self._rbac, attributes.user)
        for params in found:
            namespace = self._namespace(request)
            verdict = evaluate(policy, request, authorizer, namespace=namespace, params=params)
            if verdict.annotations:
                _audit(request, verdict.annotations)
            yield from verdict.broken

    def _params(
        self, policy: JsonObject, reference: JsonObject, request: Request
    ) -> Sequence[JsonObject | None]:
        """Return the parameter objects; the policy is evaluated once for each.

        Raises:
            _Misconfigured: the paramKind does not exist, or a required parameter is missing.
        """
        kind = object_at(policy, "spec", "paramKind")
        if not kind or not reference:
            return [None]
        resource = self._context.resources.by_kind(
            string_at(kind, "apiVersion"), string_at(kind, "kind")
        )
        if resource is None:
            shown = f"{string_at(kind, 'apiVersion')}, Kind={string_at(kind, 'kind')}"
            raise _Misconfigured(f"failed to find resource referenced by paramKind: '{shown}'")
        namespace = string_at(reference, "namespace")
        if namespace and not resource.is_namespaced:
            raise _Misconfigured(
                "paramRef.namespace must not be provided for a cluster-scoped `paramKind`"
            )
        namespace = namespace or request.namespace
        if resource.is_namespaced and not namespace:
            raise _Misconfigured(
                "cannot use namespaced paramRef in policy binding that matches cluster-scoped"
                " resources"
            )
        found = self._found(resource, namespace, reference)
        if not found and reference.get("parameterNotFoundAction") == "Deny":
            raise _Misconfigured(
                "no params found for policy binding with `Deny` parameterNotFoundAction"
            )
        return found

    def _found(self, resource: Resource, namespace: str, reference: JsonObject) -> list[JsonObject]:
        cache = self._context.cache
        name = string_at(reference, "name")
        if name:
            entry = cache.get(self._context.key(resource, namespace, name))
            return [] if entry is None else [entry.decoded()]
        selector = label_selector(reference.get("selector"))
        prefix = self._context.prefix(resource, namespace if resource.is_namespaced else "")
        return [one.decoded() for one in cache.range(prefix) if selector.matches(one.labels)]

    def _namespace(self, request: Request) -> JsonObject | None:
        if not request.resource.is_namespaced:
            return None
        entry = self._context.cache.get(self._context.key(NAMESPACES, "", request.namespace))
        return None if entry is None else entry.decoded()


def _is_in_force(binding: JsonObject, policy: JsonObject, request: Request) -> bool:
    if string_at(binding, "spec", "policyName") != string_at(policy, "metadata", "name"):
        return False
    resources = object_at(binding, "spec", "matchResources")
    return applied_to(resources, request, is_binding=True) is not None


def _audit(request: Request, entries: JsonObject) -> None:
    about = {"resource": request.resource.plural, "object": request.name, "annotations": entries}
    logger.info("admission policy audit annotation: %s", entries, extra=about)
