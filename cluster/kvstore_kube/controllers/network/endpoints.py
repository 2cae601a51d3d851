"""The Endpoints controller: one object per Service, the predecessor of EndpointSlices."""

from collections.abc import Iterable, Sequence

from kvstore_kube.controllers.common.pod_owner import is_namespace_terminating
from kvstore_kube.controllers.network.endpoint_slices import HEADLESS
from kvstore_kube.controllers.network.service_endpoints import (
    Endpoint,
    Port,
    endpoints,
    is_headless,
)
from kvstore_kube.informer.api import (
    ApiError,
    DeleteOptions,
    Ref,
    delete_if_there,
    is_already_exists,
)
from kvstore_kube.informer.controller import Controller
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import ENDPOINTS, PODS, SERVICES
from kvstore_kube.informer.service_selection import has_selector, pods_of, services_of
from kvstore_kube.informer.store import Change, split_key
from kvstore_kube.kube_api.accessors import labels_of, name_of, namespace_of, uid_of
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kube_api.times import timestamp

ADDRESSES_MAX = 1000
MANAGED_BY = "endpoints.kubernetes.io/managed-by"
CHANGED_AT = "endpoints.kubernetes.io/last-change-trigger-time"
OVER_CAPACITY = "endpoints.kubernetes.io/over-capacity"


def subsets(service: JsonObject, found: Iterable[Endpoint]) -> list[JsonObject]:
    """Group the addresses into subsets by the ports that they serve."""
    groups: dict[tuple[Port, ...], list[Endpoint]] = {}
    for endpoint in found:
        is_shown = endpoint.is_published or not endpoint.is_terminating
        if is_shown and (endpoint.ports or is_headless(service)):
            groups.setdefault(tuple(sorted(endpoint.ports)), []).append(endpoint)
    result: list[JsonObject] = []
    for ports in sorted(groups):
        subset: JsonObject = {}
        ready = [_address(endpoint) for endpoint in groups[ports] if endpoint.is_ready]
        others = [_address(endpoint) for endpoint in groups[ports] if not endpoint.is_ready]
        if ready:
            subset["addresses"] = ready
        if others:
            subset["notReadyAddresses"] = others
        if ports:
            subset["ports"] = [port.to_json() for port in ports]
        result.append(subset)
    return result


def capped(found: Sequence[JsonObject]) -> tuple[list[JsonObject], bool]:
    """Truncate the subsets to `ADDRESSES_MAX` addresses, and report whether any were dropped."""
    capacity, is_cut, result = ADDRESSES_MAX, False, []
    for subset in found:
        kept = dict(subset)
        for name in ("addresses", "notReadyAddresses"):
            addresses = list_at(subset, name)
            is_cut |= len(addresses) > capacity
            kept[name] = addresses[:capacity]
            capacity -= len(kept[name])
            if not kept[name]:
                del kept[name]
        if "addresses" in kept or "notReadyAddresses" in kept:
            result.append(kept)
    return result, is_cut


def _address(endpoint: Endpoint) -> JsonObject:
    address: JsonObject = {"ip": endpoint.address, "targetRef": endpoint.target()}
    if node := string_at(endpoint.pod, "spec", "nodeName"):
        address["nodeName"] = node
    if endpoint.hostname:
        address["hostname"] = endpoint.hostname
    return address


class EndpointsController(Controller):
    """Keeps the Endpoints object of each Service up to date with its pods."""

    name = "endpoint"
    workers = 5

    def __init__(self, environment: Environment) -> None:
        super().__init__(environment.clock)
        self._api = environment.api
        self._services = environment.informers.store(SERVICES)
        self._pods = environment.informers.store(PODS)
        self._endpoints = environment.informers.store(ENDPOINTS)
        self.follow(environment.informers, SERVICES)
        self.follow(environment.informers, ENDPOINTS)
        environment.informers.subscribe(PODS, self._pod_changed)

    async def reconcile(self, key: str) -> None:
        """Write the Endpoints of one Service, if they differ."""
        service = self._services.get(key)
        present = self._endpoints.get(key)
        if service is None:
            await self._remove(key, present)
            return
        if not has_selector(service):
            return
        found = endpoints(service, pods_of(service, self._pods))
        wanted, is_cut = capped(subsets(service, found))
        labels = {**labels_of(service), MANAGED_BY: f"{self.name}-controller"}
        if is_headless(service):
            labels[HEADLESS] = ""
        if present is not None and _is_up_to_date(present, wanted, labels):
            return
        await self._write(service, present, wanted, labels, is_cut=is_cut)

    async def _remove(self, key: str, present: JsonObject | None) -> None:
        """Delete the Endpoints of a deleted Service, if this controller manages them."""
        if present is None or MANAGED_BY not in labels_of(present):
            return
        namespace, name = split_key(key)
        ref = Ref(ENDPOINTS, namespace, name)
        await delete_if_there(self._api, ref, DeleteOptions(uid=uid_of(present)))

    async def _write(
        self,
        service: JsonObject,
        present: JsonObject | None,
        wanted: list[JsonObject],
        labels: JsonObject,
        *,
        is_cut: bool,
    ) -> None:
        annotations = dict(object_at(present or {}, "metadata", "annotations"))
        annotations[CHANGED_AT] = timestamp(self.clock.unix())
        annotations.pop(OVER_CAPACITY, None)
        if is_cut:
            annotations[OVER_CAPACITY] = "truncated"
        metadata = {
            **object_at(present or {}, "metadata"),
            "name": name_of(service),
            "namespace": namespace_of(service),
            "labels": labels,
            "annotations": annotations,
        }
        body = {**(present or {}), "metadata": metadata, "subsets": wanted}
        if present is not None:
            await self._api.update(ENDPOINTS, body)
            return
        try:
            await self._api.create(ENDPOINTS, {"apiVersion": "v1", "kind": "Endpoints", **body})
        except ApiError as error:
            # Either way the cache is stale, and a watch event will follow.
            if not (is_already_exists(error) or is_namespace_terminating(error)):
                raise

    def _pod_changed(self, change: Change) -> None:
        for key in sorted(services_of(change, self._services)):
            self.enqueue(key)


def _is_up_to_date(present: JsonObject, wanted: list[JsonObject], labels: JsonObject) -> bool:
    return list_at(present, "subsets") == wanted and labels_of(present) == labels
