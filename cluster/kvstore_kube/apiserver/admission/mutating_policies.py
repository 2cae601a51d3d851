"""MutatingAdmissionPolicy: changes objects with CEL expressions stored in the cluster."""

from functools import partial

from kvstore_kube.apiserver.admission.policy_bindings import Invocation, PolicyPlugin
from kvstore_kube.apiserver.admission.requests import changed_in, request_of, seen_as
from kvstore_kube.apiserver.admission_interface import Attributes
from kvstore_kube.apiserver.authorization.rbac import Rbac
from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.registry import rules
from kvstore_kube.apiserver.request.evaluation import evaluated
from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.admission.mutations import Target, mutate, refusal
from kvstore_kube.kube_api.errors import ApiError, internal
from kvstore_kube.kube_api.objects import JsonObject, copied, quoted, string_at
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.kube_api.schema import schema_of


class MutatingPolicies(PolicyPlugin):
    """Applies every bound policy in turn; each sees the changes of the previous ones.

    As upstream, a mutation that succeeds causes a reinvocation even if it changes nothing, and
    then every policy with `reinvocationPolicy: IfNeeded` that has run runs again.
    """

    def __init__(self, context: ServerContext, rbac: Rbac) -> None:
        super().__init__(context, rbac, "mutating")

    async def mutate(self, attributes: Attributes) -> None:
        """Apply all policies, then raise the errors of those whose failures are not ignored."""
        if not release.enabled("MutatingAdmissionPolicy"):
            return
        invocations = list(self._invocations(attributes))
        failures = [
            (invocation, invocation.problem) for invocation in invocations if invocation.problem
        ]
        for invocation in invocations:
            if not invocation.problem and (
                not attributes.is_reinvocation or _repeats(invocation, attributes)
            ):
                failures += [
                    (invocation, why) for why in await self._invoke(invocation, attributes)
                ]
        failures = [
            (invocation, why) for invocation, why in failures if not invocation.ignores_failures
        ]
        if failures:
            request, messages = request_of(self._context, attributes), list(map(_message, failures))
            raise refusal(request, messages, is_misconfigured=bool(failures[0][0].problem))

    async def _invoke(self, invocation: Invocation, attributes: Attributes) -> list[str]:
        """Change the object in place, and return the failures."""
        own = request_of(self._context, attributes)
        request = await seen_as(self._context, own, invocation.resource)
        target = _target(request.resource, request.subresource)
        if target is None:
            return []
        inputs = self._inputs(invocation, request, attributes)
        outcome = await evaluated(partial(mutate, invocation.policy, inputs, target))
        if outcome.obj is not None and attributes.obj is not None:
            changed = copied(await changed_in(self._context, own, request, outcome.obj))
            attributes.obj.clear()
            attributes.obj.update(changed)
            attributes.mutation_results[_key(invocation)] = None
        return outcome.failures


def _key(invocation: Invocation) -> str:
    params = (string_at(invocation.params, "metadata", part) for part in ("namespace", "name"))
    return "/".join(("policy", *invocation.names, *params))


def _repeats(invocation: Invocation, attributes: Attributes) -> bool:
    is_wanted = string_at(invocation.policy, "spec", "reinvocationPolicy") == "IfNeeded"
    return is_wanted and _key(invocation) in attributes.mutation_results


def _message(failure: tuple[Invocation, str]) -> str:
    (policy, binding), why = failure[0].names, failure[1]
    who = f"'{policy}' with binding '{binding}'" if binding else quoted(policy)
    return f"policy {who} denied request: {why}"


def _target(resource: Resource, subresource: str) -> Target | None:
    """Return how to mutate a request's object; None if it has no schema, as connect options."""
    part = resource.subresource(subresource)
    kind = resource.gvk if part is None else part.kind
    is_own = kind == resource.gvk
    schema = rules.schema(resource) if is_own else schema_of(kind)
    if schema is None:
        return None
    shape = rules.shape(resource) if is_own else rules.shape_of(kind)

    def decode(obj: JsonObject) -> JsonObject:
        try:
            typed, unknown = shape(obj)
        except ApiError as error:
            raise internal(error.message.rpartition(f"handled as a {kind.kind}: ")[2]) from None
        if unknown and not (is_own and resource.is_custom):
            fields = ", ".join(f"unknown field {quoted(path)}" for path in unknown)
            raise internal(f"strict decoding error: {fields}")
        return rules.defaulted(resource, typed) if is_own else typed

    return Target(kind, schema, decode)
