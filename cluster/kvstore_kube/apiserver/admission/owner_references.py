"""OwnerReferencesPermissionEnforcement: ownerReferences must not bypass RBAC.

Setting an owner can get an object deleted, and `blockOwnerDeletion` acts like a finalizer on the
owner. So each needs the permission that it amounts to.
"""

from kvstore_kube.apiserver.admission_interface import Attributes, Operation, Plugin
from kvstore_kube.apiserver.authorization.rbac import Action, Rbac
from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.kube_api.accessors import owners_of
from kvstore_kube.kube_api.errors import ApiError, forbidden
from kvstore_kube.kube_api.objects import JsonObject, quoted, string_at

_FINALIZE_ANYTHING = Action(
    verb="update", group="*", version="*", resource="*", subresource="finalizers", name="*"
)
_NO_REASON = ", <nil>"
"""How Go prints the authorizer's empty reason and error."""


class OwnerReferences(Plugin):
    """Checks the permissions of a user who changes ownerReferences."""

    def __init__(self, context: ServerContext, rbac: Rbac) -> None:
        self._context = context
        self._rbac = rbac

    async def validate(self, attributes: Attributes) -> None:
        """Require `delete` on an existing object, and `update` on a blocked owner's finalizers."""
        resource = attributes.resource
        if attributes.operation not in (Operation.CREATE, Operation.UPDATE):
            return
        if (resource.group, resource.plural, attributes.subresource) == ("", "pods", "status"):
            return  # a kubelet may send back stale metadata
        new = owners_of(attributes.obj)
        old = owners_of(attributes.old)
        if new == old:
            return
        delete = Action(
            verb="delete",
            group=resource.group,
            version=resource.version,
            resource=resource.plural,
            subresource=attributes.subresource,
            namespace=attributes.namespace,
            name=attributes.name,
        )
        is_update = attributes.operation is Operation.UPDATE
        if is_update and not self._rbac.allows(attributes.user, delete):
            why = f"cannot set an ownerRef on a resource you can't delete: {_NO_REASON}"
            raise _refused(attributes, why)
        blocked = {owner.get("uid") for owner in old if owner.get("blockOwnerDeletion")}
        for owner in new:
            if owner.get("blockOwnerDeletion") and owner.get("uid") not in blocked:
                self._check_may_block(attributes, owner)

    def _check_may_block(self, attributes: Attributes, owner: JsonObject) -> None:
        api_version, kind = string_at(owner, "apiVersion"), string_at(owner, "kind")
        served = self._context.resources.discovered()
        resource = next((r for r in served if (r.api_version, r.kind) == (api_version, kind)), None)
        if resource is None:
            if self._rbac.allows(attributes.user, _FINALIZE_ANYTHING):
                return
            raise _refused(
                attributes,
                "cannot set blockOwnerDeletion in this case because cannot find RESTMapping for"
                f" APIVersion {api_version} Kind {kind}: no matches for kind {quoted(kind)} in"
                f" version {quoted(api_version)}",
            )
        finalize = Action(
            verb="update",
            group=resource.group,
            version=resource.version,
            resource=resource.plural,
            subresource="finalizers",
            namespace=attributes.namespace if resource.is_namespaced else "",
            name=string_at(owner, "name"),
        )
        if not self._rbac.allows(attributes.user, finalize):
            raise _refused(
                attributes,
                "cannot set blockOwnerDeletion if an ownerReference refers to a resource you can't"
                f" set finalizers on: {_NO_REASON}",
            )


def _refused(attributes: Attributes, why: str) -> ApiError:
    return forbidden(attributes.resource.plural, attributes.resource.group, attributes.name, why)
