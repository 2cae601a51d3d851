"""Finds the admission policies that apply to a request, with their bindings and parameters."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from kvstore_kube.apiserver.admission.requests import authorizer_of, request_of
from kvstore_kube.apiserver.admission_interface import Attributes, Plugin
from kvstore_kube.apiserver.authorization.rbac import Rbac
from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.kube_api.accessors import name_of
from kvstore_kube.kube_api.admission.matching import GROUP, Request, inputs_of
from kvstore_kube.kube_api.admission.policies import applied_to, is_exempt
from kvstore_kube.kube_api.built_in import NAMESPACES
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.objects import JsonObject, object_at, string_at
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.kube_api.selectors import label_selector


@dataclass(frozen=True, slots=True)
class Invocation:
    """One evaluation of a policy: for one binding, and one of its parameter objects."""

    policy: JsonObject
    binding: JsonObject
    """Empty if the policy itself is misconfigured."""
    resource: Resource
    """The resource in the version that the policy expects."""
    params: JsonObject | None = None
    problem: str = ""
    """Why the policy cannot be evaluated."""

    @property
    def names(self) -> tuple[str, str]:
        """The names of the policy and the binding."""
        return name_of(self.policy), string_at(self.binding, "metadata", "name")

    @property
    def ignores_failures(self) -> bool:
        """Whether the policy's `failurePolicy` is Ignore."""
        return string_at(self.policy, "spec", "failurePolicy") == "Ignore"


class _Misconfigured(Exception):
    """A binding is misconfigured."""


class PolicyPlugin(Plugin):
    """Base class of the plugins for `validating` and `mutating` policies."""

    def __init__(self, context: ServerContext, rbac: Rbac, phase: str) -> None:
        self._context = context
        self._rbac = rbac
        self._phase = phase

    def _all(self, suffix: str) -> list[JsonObject]:
        resource = BY_PLURAL[GROUP, "v1", f"{self._phase}admission{suffix}"]
        entries = self._context.cache.range(self._context.prefix(resource))
        return [entry.decoded() for entry in entries]

    def _invocations(self, attributes: Attributes) -> Iterator[Invocation]:
        """Yield the invocations for a request, in the order of policies and bindings."""
        bindings = self._all("policybindings")
        if not bindings or is_exempt(attributes.resource):
            return
        request = request_of(self._context, attributes)
        for policy in self._all("policies"):
            name = name_of(policy)
            own = [
                binding for binding in bindings if string_at(binding, "spec", "policyName") == name
            ]
            resource = applied_to(object_at(policy, "spec", "matchConstraints"), request)
            if own and resource is not None:
                yield from self._bound(policy, own, request, resource)

    def _bound(
        self, policy: JsonObject, bindings: list[JsonObject], request: Request, resource: Resource
    ) -> Iterator[Invocation]:
        wanted = object_at(policy, "spec", "paramKind")
        version, name = string_at(wanted, "apiVersion"), string_at(wanted, "kind")
        kind = self._context.resources.by_kind(version, name) if wanted else None
        if wanted and kind is None:
            shown = f"{version if '/' in version else f'/{version}'}, Kind={name}"
            why = f"failed to find resource referenced by paramKind: '{shown}'"
            yield Invocation(policy, {}, resource, problem=f"failed to configure policy: {why}")
            return
        for binding in bindings:
            spec = object_at(binding, "spec")
            if applied_to(object_at(spec, "matchResources"), request, is_binding=True) is None:
                continue
            try:
                for params in self._params(kind, object_at(spec, "paramRef"), request):
                    yield Invocation(policy, binding, resource, params)
            except _Misconfigured as failure:
                why = f"failed to configure binding: {failure}"
                yield Invocation(policy, binding, resource, problem=why)

    def _params(
        self, kind: Resource | None, reference: JsonObject, request: Request
    ) -> Sequence[JsonObject | None]:
        """Return the parameter objects.

        Raises:
            _Misconfigured: the reference does not suit the kind, or a required one is missing.
        """
        if kind is None or not reference:
            return [None]
        namespace = string_at(reference, "namespace")
        if namespace and not kind.is_namespaced:
            raise _Misconfigured(
                "paramRef.namespace must not be provided for a cluster-scoped `paramKind`"
            )
        namespace = namespace or request.namespace
        if kind.is_namespaced and not namespace:
            raise _Misconfigured(
                "cannot use namespaced paramRef in policy binding that matches cluster-scoped"
                " resources"
            )
        found = self._found(kind, namespace, reference)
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
        return [entry.decoded() for entry in cache.range(prefix) if selector.matches(entry.labels)]

    def _inputs(
        self, invocation: Invocation, request: Request, attributes: Attributes
    ) -> dict[str, Any]:
        """Return the CEL variables of an invocation."""
        inputs = inputs_of(request, authorizer_of(self._rbac, attributes.user))
        if request.resource.is_namespaced:
            entry = self._context.cache.get(self._context.key(NAMESPACES, "", request.namespace))
            inputs["namespaceObject"] = None if entry is None else entry.decoded()
        return inputs | {"params": invocation.params}
