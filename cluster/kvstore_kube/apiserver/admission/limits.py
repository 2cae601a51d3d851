"""LimitRanger and ResourceQuota: the limits of a namespace."""

from collections.abc import Iterator

from kvstore_kube.apiserver.admission_interface import Attributes, Operation, Plugin
from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.storage.codec import decode, stored_bytes
from kvstore_kube.apiserver.storage.store import Modified
from kvstore_kube.kube_api.admission import limits, quotas
from kvstore_kube.kube_api.built_in import (
    LIMIT_RANGES,
    PERSISTENT_VOLUME_CLAIMS,
    PODS,
    RESOURCE_QUOTAS,
)
from kvstore_kube.kube_api.errors import ApiError, conflict, forbidden
from kvstore_kube.kube_api.objects import JsonObject, string_at
from kvstore_kube.kube_api.resource import Resource

ATTEMPTS = 16
"""How many times to attempt a quota update that conflicts with other requests."""


def _in_namespace(
    context: ServerContext, resource: Resource, namespace: str
) -> Iterator[JsonObject]:
    for entry in context.cache.range(context.prefix(resource, namespace)):
        yield entry.decoded()


def _is(attributes: Attributes, resource: Resource) -> bool:
    return (attributes.resource.group, attributes.resource.plural) == (
        resource.group,
        resource.plural,
    )


def _is_sized(attributes: Attributes) -> bool:
    """Whether the request sets or changes the resources of a pod's containers."""
    how = (attributes.operation, attributes.subresource)
    return _is(attributes, PODS) and how in (
        (Operation.CREATE, ""),
        (Operation.UPDATE, "resize"),
    )


class LimitRanger(Plugin):
    """Applies a namespace's LimitRanges: default resources, minimums and maximums."""

    def __init__(self, context: ServerContext) -> None:
        self._context = context

    async def mutate(self, attributes: Attributes) -> None:
        """Set default requests and limits on the containers of a new pod."""
        if attributes.obj is None or attributes.subresource or not _is(attributes, PODS):
            return
        if attributes.operation is Operation.CREATE:
            limits.set_defaults(attributes.obj, self._limit_ranges(attributes))

    async def validate(self, attributes: Attributes) -> None:
        """Reject resources outside the limits."""
        if attributes.obj is None:
            return
        violations: list[str] = []
        if _is_sized(attributes):
            violations = limits.pod_violations(attributes.obj, self._limit_ranges(attributes))
        elif _is(attributes, PERSISTENT_VOLUME_CLAIMS) and not attributes.subresource:
            violations = limits.claim_violations(attributes.obj, self._limit_ranges(attributes))
        if violations:
            why = violations[0] if len(violations) == 1 else f"[{', '.join(violations)}]"
            raise forbidden(attributes.resource.plural, "", attributes.name, why)

    def _limit_ranges(self, attributes: Attributes) -> list[JsonObject]:
        return list(_in_namespace(self._context, LIMIT_RANGES, attributes.namespace))


class ResourceQuota(Plugin):
    """Charges objects to their namespace's quotas, and rejects those that exceed one."""

    def __init__(self, context: ServerContext) -> None:
        self._context = context

    async def validate(self, attributes: Attributes) -> None:
        """Charge the object; in a dry run, only check that it fits the quotas."""
        obj, is_sized = attributes.obj, _is_sized(attributes)
        is_counted = attributes.operation in (Operation.CREATE, Operation.UPDATE)
        is_counted = is_counted and (is_sized or not attributes.subresource)
        if obj is None or not is_counted or not attributes.namespace:
            return
        requested = quotas.usage(attributes.resource, obj)
        if attributes.old is not None:
            requested = quotas.difference(
                requested, quotas.usage(attributes.resource, attributes.old)
            )
        prefix = self._context.prefix(RESOURCE_QUOTAS, attributes.namespace)
        concerned = [
            (entry.key, quota)
            for entry in (self._context.cache.range(prefix) if requested or is_sized else ())
            if quotas.is_in_scope(quota := entry.decoded(), attributes.resource, obj)
        ]
        for _, quota in concerned if is_sized else ():
            if missing := quotas.unspecified(quota, obj):
                name = string_at(quota, "metadata", "name")
                raise self._refusal(attributes, f"failed quota: {name}: must specify {missing}")
        if len(concerned) > 1:  # if one quota rejects, the others must not be charged
            for key, _ in concerned:
                await self._charge(key, attributes, requested, is_trial=True)
        for key, _ in concerned:
            await self._charge(key, attributes, requested, is_trial=attributes.is_dry_run)

    async def _charge(
        self, key: str, attributes: Attributes, requested: quotas.Usage, *, is_trial: bool
    ) -> None:
        """Add the object's usage to one quota's status, exactly once, by compare-and-swap."""
        resource = attributes.resource
        for _ in range(ATTEMPTS):
            stored = await self._context.store.get(key)
            if stored is None:
                return
            quota = decode(stored.value)
            counted = {
                name: amount for name, amount in requested.items() if name in quotas.hard_of(quota)
            }
            if not counted:
                return
            used = quotas.used_of(quota)
            if used is None:  # the quota controller has not computed the usage yet
                used = quotas.total(quota, self._objects(attributes.namespace))
            why = quotas.exceeded(quota, used, counted)
            if why:
                raise self._refusal(attributes, why)
            if is_trial:
                return
            changed = quotas.with_usage(quota, used, counted)
            try:
                await self._context.store.update(key, stored_bytes(changed), seen=stored.revision)
            except Modified:
                continue
            return
        raise conflict(resource.plural, resource.group, attributes.name)

    def _refusal(self, attributes: Attributes, why: str) -> ApiError:
        resource = attributes.resource
        return forbidden(resource.plural, resource.group, attributes.name, why)

    def _objects(self, namespace: str) -> Iterator[tuple[Resource, JsonObject]]:
        seen: set[str] = set()
        for resource in self._context.resources:
            if resource.is_namespaced and resource.key_prefix not in seen:
                seen.add(resource.key_prefix)
                for obj in _in_namespace(self._context, resource, namespace):
                    yield resource, obj
