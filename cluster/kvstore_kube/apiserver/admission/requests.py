"""Builds the admission request and the CEL authorizer for webhooks and policies."""

from dataclasses import replace

from kvstore_kube.apiserver.admission_interface import Attributes
from kvstore_kube.apiserver.authorization.rbac import Action, Rbac
from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.registry.versions import converted
from kvstore_kube.apiserver.request.evaluation import on_loop
from kvstore_kube.apiserver.request.user import User, service_account_groups, service_account_name
from kvstore_kube.kube_api.admission.matching import Request
from kvstore_kube.kube_api.built_in import NAMESPACES
from kvstore_kube.kube_api.cel.library.authorizer import Allows
from kvstore_kube.kube_api.objects import JsonObject, object_at, string_at
from kvstore_kube.kube_api.patches import merge_difference, merge_patch
from kvstore_kube.kube_api.resource import Resource

_PARTS = ("verb", "group", "resource", "subresource", "namespace", "name", "path")


def request_of(context: ServerContext, attributes: Attributes) -> Request:
    """Return a request as webhooks and policies see it."""
    labels = None
    if attributes.resource.is_namespaced:
        entry = context.cache.get(context.key(NAMESPACES, "", attributes.namespace))
        labels = {} if entry is None else entry.labels
    return Request(
        uid=context.uid(),
        resource=attributes.resource,
        subresource=attributes.subresource,
        name="" if attributes.is_unnamed else attributes.name,
        namespace=attributes.namespace,
        operation=attributes.operation.value,
        user=attributes.user.to_json(),
        obj=attributes.obj,
        old=attributes.old,
        is_dry_run=attributes.is_dry_run,
        namespace_labels=labels,
        equivalents=_equivalents(context, attributes),
    )


def _equivalents(context: ServerContext, attributes: Attributes) -> list[Resource]:
    """Return the resource's other versions that have the requested subresource."""
    own, part = attributes.resource, attributes.subresource
    return [
        version
        for version in context.resources.versions(own)
        if version.api_version != own.api_version
        and (not part or version.subresource(part) is not None)
    ]


async def seen_as(context: ServerContext, request: Request, resource: Resource) -> Request:
    """Return the request with its objects converted to the version of `resource`.

    Raises:
        ApiError: 500, a conversion webhook failed.
    """
    own, part = request.resource, request.resource.subresource(request.subresource)
    if resource is own:
        return request
    if part is not None and part.kind != own.gvk:  # a Scale is the same in every version
        return replace(request, resource=resource, sent_as=own)
    objects = [obj for obj in (request.obj, request.old) if obj is not None]
    result = iter(await converted(context, objects, own, resource))
    obj = None if request.obj is None else next(result)
    old = None if request.old is None else next(result)
    return replace(request, resource=resource, sent_as=own, obj=obj, old=old)


async def changed_in(
    context: ServerContext, request: Request, seen: Request, patched: JsonObject
) -> JsonObject:
    """Return the object of `request` with the changes that a webhook made in another version.

    `seen` is the request as the webhook received it. Fields missing from that version are
    preserved.

    Raises:
        ApiError: 500, a conversion webhook failed.
    """
    if seen.sent_as is None or seen.obj is None or seen.obj is request.obj:
        return patched
    kind = {"apiVersion": seen.resource.api_version, "kind": seen.resource.kind}
    whole = patched | kind | {"metadata": object_at(patched, "metadata")}
    before, after = await converted(context, [seen.obj, whole], seen.resource, request.resource)
    result: JsonObject = merge_patch(request.obj, merge_difference(before, after))
    return result


def authorizer_of(rbac: Rbac, user: User) -> Allows:
    """Return the function behind CEL's `authorizer`, which checks the user's permissions."""

    def allows(question: JsonObject) -> tuple[bool, str]:
        who = user
        if question.get("account"):
            namespace, name = question["account"]
            who = User(service_account_name(namespace, name), service_account_groups(namespace))
        action = Action(**{part: string_at(question, part) for part in _PARTS})
        return rbac.allows(who, action), rbac.reason(who, action)

    return on_loop(allows)
