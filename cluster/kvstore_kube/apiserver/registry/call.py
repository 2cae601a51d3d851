"""The arguments of one registry operation."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TypeVar

from kvstore_kube.apiserver.admission_interface import Attributes, Operation
from kvstore_kube.apiserver.authorization.rbac import Action
from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.request import offloading
from kvstore_kube.apiserver.request.options import DeleteOptions, WriteOptions
from kvstore_kube.apiserver.request.user import User
from kvstore_kube.kube_api.accessors import name_of, namespace_of
from kvstore_kube.kube_api.empties import Empties
from kvstore_kube.kube_api.errors import (
    ApiError,
    conflict,
    name_mismatch,
    name_missing,
    namespace_mismatch,
    not_found,
)
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kube_api.resource import Resource

Result = TypeVar("Result")


@dataclass(slots=True, kw_only=True)
class RegistryCall:
    """The target, user and options of an operation, for a client or for the server itself."""

    context: ServerContext
    resource: Resource
    user: User
    namespace: str = ""
    name: str = ""
    subresource: str = ""
    options: WriteOptions = field(default_factory=WriteOptions)
    manager: str = "unknown"
    """The field manager, which owns the fields that this request sets."""
    is_patch: bool = False
    """Whether the operation is a patch rather than a full replacement."""
    warnings: list[str] = field(default_factory=list)
    size_bytes: int = 0
    """The size of the body or of the stored object, whichever is larger."""
    empties: Empties = field(default_factory=dict)
    """The empty lists and maps of the built-in object that was sent."""

    @property
    def key(self) -> str:
        """The object's key in the store."""
        return self.context.key(self.resource, self.namespace, self.name)

    async def computed(self, step: Callable[[], Result]) -> Result:
        """Return the result of a pure step, which runs in a thread if the object is large."""
        return await offloading.computed(self.size_bytes, step)

    def check_may_create(self) -> None:
        """Authorize `create`, for an update or apply that turns out to create the object.

        Raises:
            ApiError: 403.
        """
        action = Action(
            verb="create",
            group=self.resource.group,
            version=self.resource.version,
            resource=self.resource.plural,
            subresource=self.subresource,
            namespace=self.namespace,
            name=self.name,
        )
        self.context.rbac.check(self.user, action)

    def check_identity(self, obj: JsonObject) -> None:
        """Check that the object's name and namespace match the URL.

        Raises:
            ApiError: 400.
        """
        self.check_namespace(obj)
        name = name_of(obj)
        if not name:
            raise name_missing(self.name)
        if name != self.name:
            raise name_mismatch(name, self.name)

    def check_namespace(self, obj: JsonObject) -> None:
        """Check that the object's namespace, if set, matches the URL.

        Raises:
            ApiError: 400.
        """
        named = namespace_of(obj)
        if self.resource.is_namespaced and named not in ("", self.namespace):
            raise namespace_mismatch()

    def not_found(self) -> ApiError:
        """Return the NotFound error for this object."""
        return not_found(self.resource.plural, self.resource.group, self.name)

    def conflict(self, *why: str) -> ApiError:
        """Return the Conflict error for this object."""
        return conflict(self.resource.plural, self.resource.group, self.name, *why)

    def attributes(
        self,
        operation: Operation,
        obj: JsonObject | None,
        old: JsonObject | None = None,
        *,
        options: DeleteOptions | None = None,
    ) -> Attributes:
        """Return the admission attributes of this operation."""
        return Attributes(
            operation=operation,
            resource=self.resource,
            namespace=self.namespace,
            name=self.name,
            user=self.user,
            subresource=self.subresource,
            obj=obj,
            old=old,
            options=options or self.options,
            warnings=self.warnings,
            empties=self.empties,
        )
