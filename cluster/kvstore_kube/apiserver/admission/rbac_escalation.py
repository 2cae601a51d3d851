"""Prevents privilege escalation: users can only grant permissions that they hold."""

from kvstore_kube.apiserver.admission_interface import Attributes, Operation, Plugin
from kvstore_kube.apiserver.authorization.rbac import (
    EVERYTHING,
    Action,
    Rbac,
    Rule,
    escalation,
    rule_of,
)
from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.storage.codec import decode
from kvstore_kube.kube_api import field_errors
from kvstore_kube.kube_api.errors import ApiError, forbidden, invalid, not_found
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, quoted, same, string_at

GROUP = "rbac.authorization.k8s.io"
_ROLES, _BINDINGS = (
    frozenset({"roles", "clusterroles"}),
    frozenset({"rolebindings", "clusterrolebindings"}),
)
_GC_FIELDS = ("finalizers", "ownerReferences", "managedFields")
"""Metadata that the garbage collector may change without holding the role's permissions."""


class RbacEscalation(Plugin):
    """Checks every write to a role or binding for privilege escalation."""

    def __init__(self, context: ServerContext, rbac: Rbac) -> None:
        self._context = context
        self._rbac = rbac

    async def validate(self, attributes: Attributes) -> None:
        """Reject roles and bindings that grant more than the user holds."""
        obj, resource = attributes.obj, attributes.resource
        if resource.group != GROUP or obj is None:
            return
        if resource.plural in _ROLES:
            self._check_role(attributes, obj)
        elif resource.plural in _BINDINGS:
            await self._check_binding(attributes, obj)

    def _check_role(self, attributes: Attributes, role: JsonObject) -> None:
        """Check the whole role at each change: even a new label may aggregate it into another."""
        # A create has no name in its URL, so rules with resourceNames do not apply.
        name = "" if attributes.operation is Operation.CREATE else attributes.name
        if self._may(attributes, "escalate", attributes.resource.plural, name):
            return
        if _changes_only_gc_fields(attributes):
            return
        self._check(attributes, [rule_of(rule) for rule in list_at(role, "rules")])
        if (_aggregates(role) or _aggregates(attributes.old)) and escalation(
            self._rbac, attributes.user, EVERYTHING, attributes.namespace
        ):
            why = "must have cluster-admin privileges to use the aggregationRule"
            raise _forbidden(attributes, why)

    async def _check_binding(self, attributes: Attributes, binding: JsonObject) -> None:
        reference = object_at(binding, "roleRef")
        if attributes.operation is Operation.UPDATE:
            before = object_at(attributes.old or {}, "roleRef")
            if before != reference:
                problem = field_errors.invalid("roleRef", reference, "cannot change roleRef")
                raise invalid(attributes.resource.kind, GROUP, attributes.name, [problem])
        plural = "clusterroles" if reference.get("kind") == "ClusterRole" else "roles"
        name = string_at(reference, "name")
        if self._may(attributes, "bind", plural, name) or _changes_only_gc_fields(attributes):
            return
        # Read from the store: a role is often created just before its binding.
        key = self._rbac.role_key(reference, attributes.namespace)
        stored = await self._context.store.get(key)
        if stored is None:
            raise not_found(plural, GROUP, name)
        self._check(attributes, self._rbac.rules_of(decode(stored.value)))

    def _may(self, attributes: Attributes, verb: str, plural: str, name: str) -> bool:
        action = Action(
            verb=verb, group=GROUP, resource=plural, namespace=attributes.namespace, name=name
        )
        return self._rbac.allows(attributes.user, action)

    def _check(self, attributes: Attributes, rules: list[Rule]) -> None:
        missing = escalation(self._rbac, attributes.user, rules, attributes.namespace)
        if missing:
            user = attributes.user
            groups = " ".join(quoted(group) for group in user.groups)
            shown = "\n".join(sorted({str(rule) for rule in missing}))
            why = (
                f"user {quoted(user.name)} (groups=[{groups}]) is attempting to grant RBAC"
                f" permissions not currently held:\n{shown}"
            )
            raise _forbidden(attributes, why)


def _forbidden(attributes: Attributes, why: str) -> ApiError:
    return forbidden(attributes.resource.plural, GROUP, attributes.name, why)


def _aggregates(role: JsonObject | None) -> bool:
    return bool(list_at(role, "aggregationRule", "clusterRoleSelectors"))


def _changes_only_gc_fields(attributes: Attributes) -> bool:
    """Whether the update only changes metadata that the garbage collector manages."""
    if attributes.obj is None or attributes.old is None:
        return False
    return same(_without_gc_fields(attributes.obj), _without_gc_fields(attributes.old))


def _without_gc_fields(obj: JsonObject) -> JsonObject:
    aside = (*_GC_FIELDS, "resourceVersion")  # the new object does not have it yet
    metadata = object_at(obj, "metadata").items()
    return obj | {"metadata": {name: value for name, value in metadata if name not in aside}}
