"""Reports the type errors of each ValidatingAdmissionPolicy in its status."""

from collections.abc import Awaitable, Callable
from itertools import islice

from kvstore_kube.informer.api import ApiError, PatchKind, is_not_found, ref_to
from kvstore_kube.informer.controller import Controller
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import resource
from kvstore_kube.kube_api.admission import type_checking
from kvstore_kube.kube_api.cel.types import Type
from kvstore_kube.kube_api.objects import JsonObject, integer_at, list_at, object_at, string_at
from kvstore_kube.kube_api.openapi import group_version_path
from kvstore_kube.kube_api.resource import Kind

POLICIES = resource("admissionregistration.k8s.io/v1", "validatingadmissionpolicies")
Read = Callable[[str], Awaitable[JsonObject]]
"""GETs a non-resource path."""


class PolicyStatusController(Controller):
    """Checks each generation of a policy once, against the schemas that are published then."""

    name = "validatingadmissionpolicy-status"
    workers = 1

    def __init__(self, environment: Environment, read: Read) -> None:
        super().__init__(environment.clock)
        self._api = environment.api
        self._read = read
        self._policies = environment.informers.store(POLICIES)
        self.follow(environment.informers, POLICIES)

    async def reconcile(self, key: str) -> None:
        """Write `status.typeChecking`, unless it is up to date."""
        policy = self._policies.get(key)
        generation = integer_at(policy, "metadata", "generation")
        if policy is None or generation <= integer_at(policy, "status", "observedGeneration"):
            return
        spec, schemas = object_at(policy, "spec"), _Schemas(self._read)
        kinds, params = await schemas.of_matched(spec), await schemas.of_params(spec)
        warnings = type_checking.warnings(spec, kinds, params)
        status = {
            "observedGeneration": generation,
            "typeChecking": {"expressionWarnings": warnings or None},
        }
        unchanged = {"resourceVersion": string_at(policy, "metadata", "resourceVersion")}
        await self._api.patch(
            ref_to(POLICIES, policy),
            {"metadata": unchanged, "status": status},
            kind=PatchKind.MERGE,
            subresource="status",
        )


class _Schemas:
    """The published types of kinds, for one check."""

    def __init__(self, read: Read) -> None:
        self._read = read
        self._documents: dict[str, JsonObject] = {}

    async def of_matched(self, spec: JsonObject) -> dict[Kind, Type]:
        """Return the types of the first kinds that a policy names."""
        index = object_at(await self._document("/openapi/v3"), "paths")
        by_kind: dict[Kind, Type] = {}
        named = islice(type_checking.matched_resources(spec), type_checking.RESOURCES_MAX)
        for group, version, plural in named:
            path = group_version_path(group, version)
            served = list_at(await self._document(f"/{path}"), "resources") if path in index else []
            for kind in (
                Kind(group, version, described["kind"])
                for described in served
                if described["name"] == plural
            ):
                if kind not in by_kind and (own := await self._of(kind)) is not None:
                    by_kind[kind] = own
            if len(by_kind) == type_checking.KINDS_MAX:
                break
        return by_kind

    async def of_params(self, spec: JsonObject) -> Type | None:
        """Return the type of a policy's parameters."""
        group, _, version = string_at(spec, "paramKind", "apiVersion").rpartition("/")
        kind = Kind(group, version, string_at(spec, "paramKind", "kind"))
        return await self._of(kind) if version else None

    async def _of(self, kind: Kind) -> Type | None:
        path = f"/openapi/v3/{group_version_path(kind.group, kind.version)}"
        return type_checking.published_type(await self._document(path), kind)

    async def _document(self, path: str) -> JsonObject:
        if path not in self._documents:
            try:
                self._documents[path] = await self._read(path)
            except ApiError as error:
                if not is_not_found(error):
                    raise
                self._documents[path] = {}
        return self._documents[path]
