"""Converts objects between the storage version and the requested version."""

from collections.abc import Iterable, Sequence

from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.registry import rules
from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.conversion import conversion_of
from kvstore_kube.apiserver.storage.entries import Change, Entry
from kvstore_kube.kube_api.crd import CustomResource
from kvstore_kube.kube_api.crd.shaping import custom_loaded, custom_stored
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kube_api.resource import Resource


async def served(call: RegistryCall, obj: JsonObject) -> JsonObject:
    """Return a stored object in the version of the call's resource.

    Raises:
        ApiError: 500, its conversion webhook failed.
    """
    resource = call.resource
    if isinstance(resource, CustomResource) and resource.conversion:
        obj = custom_loaded(obj, resource)
        obj = (await call.context.converter.objects(resource, [obj], resource.api_version))[0]
    return await call.computed(lambda: rules.served_form(resource, obj))


async def stored(call: RegistryCall, obj: JsonObject) -> JsonObject:
    """Return an object in its stored version.

    Raises:
        ApiError: 500, its conversion webhook failed.
    """
    resource = call.resource
    if isinstance(resource, CustomResource):
        stored = (version for version in resource.versions.values() if version.is_stored)
        version = next(stored, resource)
        (obj,) = await call.context.converter.objects(resource, [obj], version.api_version)
        return await call.computed(lambda: custom_stored(obj, version))
    conversion = conversion_of(resource)
    return obj if conversion is None else conversion.to_stored(obj)


async def converted(
    context: ServerContext, objects: Sequence[JsonObject], before: Resource, after: Resource
) -> list[JsonObject]:
    """Convert objects from the version of `before` to that of `after`.

    Raises:
        ApiError: 500, the conversion webhook failed.
    """
    if isinstance(after, CustomResource):
        return await context.converter.objects(after, objects, after.api_version)
    between = conversion_of(before)
    stored = objects if between is None else [between.to_stored(obj) for obj in objects]
    return [rules.served_form(after, obj) for obj in stored]


def needs_webhook(resource: Resource) -> bool:
    """Whether a webhook has to convert stored objects before they are served."""
    return isinstance(resource, CustomResource) and bool(resource.conversion)


async def served_entries(call: RegistryCall, entries: Sequence[Entry]) -> Sequence[Entry]:
    """Return stored entries in the served version, if a conversion webhook is needed for that.

    Raises:
        ApiError: 500, the conversion webhook failed.
    """
    resource = call.resource
    if not entries or not isinstance(resource, CustomResource) or not needs_webhook(resource):
        return entries
    return await call.context.converter.entries(resource, entries)


async def served_changes(call: RegistryCall, changes: Sequence[Change]) -> Sequence[Change]:
    """Return changes of stored objects, converted like `served_entries`."""
    if not needs_webhook(call.resource):
        return changes
    touched = dict.fromkeys(_entries(changes))
    result = dict(zip(touched, await served_entries(call, list(touched)), strict=True))
    return [
        Change(
            result[change.entry],
            None if change.previous is None else result[change.previous],
            is_delete=change.is_delete,
        )
        for change in changes
    ]


def _entries(changes: Iterable[Change]) -> Iterable[Entry]:
    for change in changes:
        yield change.entry
        if change.previous is not None:
            yield change.previous
