"""Runs the field manager on objects that have managers in other versions of their resource.

`kube_api.apply` is pure, but a conversion may need a webhook. So a computation that meets such a
conversion is abandoned, and run again once the webhook has responded.
"""

from collections.abc import Callable
from typing import TypeVar

from kvstore_kube.apiserver.registry import rules, scaling
from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.conversion import conversion_of
from kvstore_kube.kube_api.apply.shapes import StructureError
from kvstore_kube.kube_api.apply.versions import Convert
from kvstore_kube.kube_api.crd import CustomResource
from kvstore_kube.kube_api.errors import ApiError
from kvstore_kube.kube_api.objects import JsonObject, compact
from kvstore_kube.kube_api.schema import Schema

T = TypeVar("T")


class _NeedsWebhook(Exception):
    """Carries an object and the apiVersion to convert it to."""


async def with_conversions(call: RegistryCall, compute: Callable[[Convert], T]) -> T:
    """Return the result of `compute`, which may convert the resource's objects."""
    known: dict[tuple[str, str], JsonObject | ApiError] = {}

    def convert(obj: JsonObject, api_version: str) -> tuple[JsonObject, Schema] | None:
        resource = call.resource
        if not isinstance(resource, CustomResource):
            return _built_in(call, obj, api_version)
        version = _custom_version(resource, api_version)
        if not resource.conversion:
            return obj | {"apiVersion": api_version}, version.schema
        found = known.get((compact(obj), api_version))
        if found is None:
            raise _NeedsWebhook(obj, api_version)
        if isinstance(found, ApiError):
            raise StructureError(found.message.removeprefix("Internal error occurred: "))
        return found, version.schema

    while True:
        try:
            return await call.computed(lambda: compute(convert))
        except _NeedsWebhook as need:
            obj, api_version = need.args
        assert isinstance(call.resource, CustomResource)
        key = compact(obj), api_version
        try:
            (known[key],) = await call.context.converter.objects(call.resource, [obj], api_version)
        except ApiError as error:
            known[key] = error


def _custom_version(resource: CustomResource, api_version: str) -> CustomResource:
    if api_version not in resource.versions:
        raise StructureError(f"request to convert CR to an invalid group/version: {api_version}")
    return resource.versions[api_version]


def _check_syntax(api_version: str) -> None:
    if api_version.count("/") > 1:
        raise StructureError(f"unexpected GroupVersion string: {api_version}")


def _built_in(
    call: RegistryCall, obj: JsonObject, api_version: str
) -> tuple[JsonObject, Schema] | None:
    _check_syntax(api_version)
    served = call.context.resources.versions(call.resource)
    versions = {version.api_version: version for version in served}
    if api_version not in versions:
        return None
    conversion = conversion_of(versions.get(obj["apiVersion"], call.resource))
    stored = obj if conversion is None else conversion.to_stored(obj)
    after = versions[api_version]
    return rules.served_form(after, stored), rules.schema(after)


def owned_by_create(call: RegistryCall, new: JsonObject, old: JsonObject | None) -> JsonObject:
    """Like `rules.owned_by_update`, without the managers sent for versions that do not exist."""

    def convert(obj: JsonObject, api_version: str) -> tuple[JsonObject, Schema] | None:
        if isinstance(call.resource, CustomResource):
            _custom_version(call.resource, api_version)
            return obj, rules.schema(call.resource)
        _check_syntax(api_version)
        versions = call.context.resources.versions(call.resource)
        is_known = any(version.api_version == api_version for version in versions)
        return (obj, rules.schema(call.resource)) if is_known else None

    return rules.owned_by_update(call, new, old, convert)


async def owned_by_update(call: RegistryCall, new: JsonObject, old: JsonObject) -> JsonObject:
    """Like `rules.owned_by_update`, comparing in the version of each manager."""
    if call.subresource == "scale" and not scaling.is_tracked(call.resource, old):
        return scaling.disowned(call.resource, new)

    return await with_conversions(
        call, lambda convert: rules.owned_by_update(call, new, old, convert)
    )
