"""Namespace plugins: the lifecycle check, and the default service account."""

from kvstore_kube.apiserver import bootstrap
from kvstore_kube.apiserver.admission_interface import Attributes, Operation, Plugin
from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.kube_api.built_in import NAMESPACES
from kvstore_kube.kube_api.errors import forbidden, namespace_terminating, not_found
from kvstore_kube.kube_api.objects import member

PROTECTED = frozenset({"default", "kube-system", "kube-public"})


class NamespaceLifecycle(Plugin):
    """Rejects new objects in namespaces that do not exist or are terminating.

    A namespace that is not in the cache is looked up in the store.
    """

    def __init__(self, context: ServerContext) -> None:
        self._context = context

    async def mutate(self, attributes: Attributes) -> None:
        """Reject the request before other plugins do any work."""
        resource = attributes.resource
        if resource.plural == "namespaces" and not resource.group:
            if attributes.operation is Operation.DELETE and attributes.name in PROTECTED:
                why = "this namespace may not be deleted"
                raise forbidden(resource.plural, resource.group, attributes.name, why)
            return
        if attributes.operation is not Operation.CREATE or not resource.is_namespaced:
            return
        namespace = await self._context.look_up(NAMESPACES, "", attributes.namespace)
        if namespace is None:
            raise not_found("namespaces", "", attributes.namespace)
        if member(namespace.decoded(), "metadata", "deletionTimestamp") is not None:
            raise namespace_terminating(
                resource.plural, resource.group, attributes.name, attributes.namespace
            )


class DefaultAccounts(Plugin):
    """Creates the `default` service account together with its namespace.

    Kubernetes leaves this to a controller. Here, pods can be created immediately, even where no
    controllers run.
    """

    def __init__(self, context: ServerContext) -> None:
        self._context = context

    async def created(self, attributes: Attributes) -> None:
        """Create the default service account of a new namespace."""
        resource = attributes.resource
        if (resource.group, resource.plural) == ("", "namespaces"):
            await bootstrap.ensure_one(self._context, bootstrap.default_account(attributes.name))
