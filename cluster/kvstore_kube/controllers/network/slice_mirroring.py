"""Mirrors the custom Endpoints of Services without a selector into EndpointSlices."""

from collections.abc import Sequence
from functools import partial

from kvstore_kube.controllers.common.ownership import controller_ref
from kvstore_kube.controllers.common.pod_owner import is_namespace_terminating
from kvstore_kube.controllers.network.endpoint_slices import MANAGED_BY, family_of, service_keys
from kvstore_kube.controllers.workloads.rollout import template_hash
from kvstore_kube.informer.api import (
    ApiError,
    DeleteOptions,
    delete_if_there,
    is_already_exists,
    ref_to,
)
from kvstore_kube.informer.controller import Controller
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import ENDPOINT_SLICES, ENDPOINTS, SERVICES
from kvstore_kube.informer.service_selection import has_selector
from kvstore_kube.informer.store import Change
from kvstore_kube.kube_api.accessors import is_deleting, labels_of, name_of, namespace_of, uid_of
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, same, string_at
from kvstore_kube.kube_api.service_types import SERVICE_NAME

CONTROLLER = "endpointslicemirroring-controller.k8s.io"
SKIP = "endpointslice.kubernetes.io/skip-mirror"
_LEADER = "control-plane.alpha.kubernetes.io/leader"
_ADDRESSES_MAX = 1000


def is_mirrored(endpoints: JsonObject) -> bool:
    """Whether to mirror the Endpoints: not with `skip-mirror`, nor for leader election locks."""
    metadata = object_at(endpoints, "metadata")
    is_skipped = object_at(metadata, "labels").get(SKIP) == "true"
    return not is_skipped and _LEADER not in object_at(metadata, "annotations")


def slices_of(endpoints: JsonObject) -> list[JsonObject]:
    """Return the desired slices: one for each address family of each subset."""
    found = []
    for subset in list_at(endpoints, "subsets"):
        by_family: dict[str, list[JsonObject]] = {}
        for kind, is_ready in (("addresses", True), ("notReadyAddresses", False)):
            for address in list_at(subset, kind):
                family = family_of(string_at(address, "ip"))
                by_family.setdefault(family, []).append(_endpoint(address, is_ready=is_ready))
        ports = [_port(port) for port in list_at(subset, "ports")]
        found += [
            _slice(endpoints, family, ports, members) for family, members in by_family.items()
        ]
    return found


def _slice(
    endpoints: JsonObject, family: str, ports: list[JsonObject], content: list[JsonObject]
) -> JsonObject:
    name = name_of(endpoints)
    digest = template_hash({"family": family, "ports": ports}, 0)
    labels = {
        **labels_of(endpoints),
        SERVICE_NAME: name,
        MANAGED_BY: CONTROLLER,
    }
    return {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": {
            "name": f"{name}-{digest}",
            "namespace": namespace_of(endpoints),
            "labels": labels,
            "ownerReferences": [controller_ref(endpoints)],
        },
        "addressType": family,
        "endpoints": content[:_ADDRESSES_MAX],
        "ports": ports,
    }


def _endpoint(address: JsonObject, *, is_ready: bool) -> JsonObject:
    found: JsonObject = {"addresses": [address["ip"]], "conditions": {"ready": is_ready}}
    for name in ("hostname", "nodeName", "targetRef"):
        if name in address:
            found[name] = address[name]
    return found


def _port(port: JsonObject) -> JsonObject:
    return {"name": "", "protocol": "TCP", **port}


class SliceMirroringController(Controller):
    """Keeps EndpointSlices in sync with user-managed Endpoints."""

    name = "endpointslicemirroring"

    def __init__(self, environment: Environment) -> None:
        super().__init__(environment.clock)
        self._api = environment.api
        self._services = environment.informers.store(SERVICES)
        self._endpoints = environment.informers.store(ENDPOINTS)
        self._slices = environment.informers.store(ENDPOINT_SLICES)
        self._slices.add_index("mirrored", partial(service_keys, controller=CONTROLLER))
        self.follow(environment.informers, SERVICES)
        self.follow(environment.informers, ENDPOINTS)
        environment.informers.subscribe(ENDPOINT_SLICES, self._slice_changed)

    async def reconcile(self, key: str) -> None:
        """Write the slices of one Endpoints object, and delete obsolete ones."""
        service, endpoints = self._services.get(key), self._endpoints.get(key)
        wanted: Sequence[JsonObject] = ()
        if service is not None and endpoints is not None and not has_selector(service):
            is_terminating = is_deleting(service) or is_deleting(endpoints)
            wanted = slices_of(endpoints) if is_mirrored(endpoints) and not is_terminating else ()
        mirrored = self._slices.by_index("mirrored", key)
        present = {name_of(endpoint_slice): endpoint_slice for endpoint_slice in mirrored}
        for endpoint_slice in wanted:
            await self._write(endpoint_slice, present.pop(name_of(endpoint_slice), None))
        for endpoint_slice in present.values():
            ref = ref_to(ENDPOINT_SLICES, endpoint_slice)
            await delete_if_there(self._api, ref, DeleteOptions(uid=uid_of(endpoint_slice)))

    async def _write(self, wanted: JsonObject, present: JsonObject | None) -> None:
        if present is None:
            try:
                await self._api.create(ENDPOINT_SLICES, wanted)
            except ApiError as error:
                if not (is_already_exists(error) or is_namespace_terminating(error)):
                    raise
            return
        metadata = {
            **object_at(present, "metadata"),
            "labels": wanted["metadata"]["labels"],
            "ownerReferences": wanted["metadata"]["ownerReferences"],
        }
        changed = {**present, **wanted, "metadata": metadata}
        if not same(changed, present):
            await self._api.update(ENDPOINT_SLICES, changed)

    def _slice_changed(self, change: Change) -> None:
        for key in service_keys(change.object, CONTROLLER):
            self.enqueue(key)
