"""Strategies for admission policies and their bindings.

A policy's messages can reveal its parameters, so choosing them requires permission to read them.
"""

from dataclasses import replace

from kvstore_kube.apiserver.authorization.rbac import Action
from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.strategy import Strategy
from kvstore_kube.apiserver.request.user import User
from kvstore_kube.apiserver.storage.codec import decode
from kvstore_kube.kube_api.field_errors import FieldError, forbidden
from kvstore_kube.kube_api.go_syntax import go_printed
from kvstore_kube.kube_api.objects import JsonObject, member, object_at, string_at

_ANYTHING = Action(verb="get", group="*", version="*", resource="*")


class PolicyStrategy(Strategy):
    """Requires the right to read all objects of a policy's `paramKind`."""

    async def create_errors(self, call: RegistryCall, obj: JsonObject) -> list[FieldError]:
        """Authorize the user for the parameters."""
        kind = member(obj, "spec", "paramKind")
        if kind is None:
            return []
        action = replace(_reading(call, kind), name="*", namespace="*")
        if call.context.rbac.allows(call.user, action):
            return []
        why = (
            f'user {_shown(call.user)} must have "get" permission on all objects of the referenced'
            f" paramKind (kind={string_at(kind, 'kind')},"
            f" apiVersion={string_at(kind, 'apiVersion')})"
        )
        return [forbidden("spec.paramKind", why)]

    async def update_errors(
        self, call: RegistryCall, new: JsonObject, old: JsonObject
    ) -> list[FieldError]:
        """Authorize the user for the parameters, if they change."""
        is_same = member(new, "spec", "paramKind") == member(old, "spec", "paramKind")
        return [] if is_same else await self.create_errors(call, new)


class BindingStrategy(Strategy):
    """Requires the right to read the objects that a binding's `paramRef` selects."""

    async def create_errors(self, call: RegistryCall, obj: JsonObject) -> list[FieldError]:
        """Authorize the user for the parameters; for all kinds if theirs is not known yet."""
        reference, context = member(obj, "spec", "paramRef"), call.context
        if reference is None:
            return []
        policy_name, name = string_at(obj, "spec", "policyName"), string_at(reference, "name")
        policy_kind = call.resource.kind.removesuffix("Binding")
        policies = context.resources.by_kind(call.resource.api_version, policy_kind)
        assert policies is not None, "policies are served with their bindings"
        stored = await context.store.get(context.key(policies, "", policy_name))
        kind = object_at(stored and decode(stored.value), "spec", "paramKind")
        verb, reading = "get" if name else "list", _reading(call, kind)
        action = replace(reading, verb=verb, name=name, namespace=string_at(reference, "namespace"))
        if context.rbac.allows(call.user, action):
            return []
        lacking = f'user {_shown(call.user)} does not have "{verb}" permission'
        if stored is None:
            unknown = f"get policy {policy_name}"
        elif kind and action.resource == "*":
            unknown = f"resolve paramKind &{{{kind.get('apiVersion')} {kind.get('kind')}}}"
        else:
            return [forbidden("spec.paramRef", f"{lacking} on the object referenced by paramRef")]
        why = (
            f"unable to {unknown} to determine minimum required permissions and {lacking} for all"
            " groups, versions and resources"
        )
        return [forbidden("spec.paramRef", why)]

    async def update_errors(
        self, call: RegistryCall, new: JsonObject, old: JsonObject
    ) -> list[FieldError]:
        """Authorize the user for the parameters, if they or the policy change."""
        is_same = all(
            member(new, "spec", name) == member(old, "spec", name)
            for name in ("paramRef", "policyName")
        )
        return [] if is_same else await self.create_errors(call, new)


def _reading(call: RegistryCall, kind: JsonObject) -> Action:
    """Return the action of reading parameters, with wildcards for what is unknown."""
    if not kind:
        return _ANYTHING
    api_version = string_at(kind, "apiVersion")
    group, _, version = api_version.rpartition("/")
    found = call.context.resources.by_kind(api_version, string_at(kind, "kind"))
    return replace(_ANYTHING, group=group, version=version, resource=found.plural if found else "*")


def _shown(user: User) -> str:
    extra = {key: list(values) for key, values in user.extra.items()}
    return f"&{{{user.name} {user.uid} {go_printed(list(user.groups))} {go_printed(extra)}}}"
