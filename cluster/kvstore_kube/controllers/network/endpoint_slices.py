"""The EndpointSlice controller: publishes a Service's endpoints in slices of at most 100.

It updates as few slices as possible, because every update is sent to every node.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field

from kvstore_kube.controllers.common.expectations import Expectations
from kvstore_kube.controllers.common.ownership import controller_ref
from kvstore_kube.controllers.common.pod_owner import is_namespace_terminating
from kvstore_kube.controllers.network.service_endpoints import (
    Endpoint,
    Port,
    endpoints,
    is_headless,
)
from kvstore_kube.informer.api import ApiError, DeleteOptions, delete_if_there, ref_to
from kvstore_kube.informer.controller import Controller
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import ENDPOINT_SLICES, NODES, PODS, SERVICES
from kvstore_kube.informer.service_selection import has_selector, pods_of, services_of
from kvstore_kube.informer.store import Change, Store, split_key
from kvstore_kube.kube_api.accessors import is_deleting, labels_of, name_of, namespace_of, uid_of
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, same, string_at
from kvstore_kube.kube_api.service_types import SERVICE_NAME

ENDPOINTS_MAX = 100
MANAGED_BY = "endpointslice.kubernetes.io/managed-by"
CONTROLLER = "endpointslice-controller.k8s.io"
HEADLESS = "service.kubernetes.io/headless"
ZONE = "topology.kubernetes.io/zone"


@dataclass(frozen=True, slots=True)
class SlicePlan:
    """The writes that bring a Service's slices up to date."""

    create: list[JsonObject] = field(default_factory=list)
    update: list[JsonObject] = field(default_factory=list)
    delete: list[JsonObject] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class _Group:
    """The endpoints that share an address family and ports, and their existing slices."""

    family: str
    ports: list[JsonObject]
    wanted: list[JsonObject]
    slices: list[JsonObject]


def plan(service: JsonObject, group: _Group) -> SlicePlan:
    """Distribute a group's endpoints over slices.

    Existing endpoints stay in their slice. New ones fill the free capacity first, then new slices.
    A Service without endpoints keeps one empty placeholder slice.
    """
    by_target = {_identity(endpoint): endpoint for endpoint in group.wanted}
    contents: list[list[JsonObject]] = []
    for endpoint_slice in group.slices:
        present = [_identity(old) for old in list_at(endpoint_slice, "endpoints")]
        contents.append([by_target.pop(identity) for identity in present if identity in by_target])
    rest = list(by_target.values())
    for content in contents:
        capacity = ENDPOINTS_MAX - len(content)
        content.extend(rest[:capacity])
        rest = rest[capacity:]
    new = [rest[start : start + ENDPOINTS_MAX] for start in range(0, len(rest), ENDPOINTS_MAX)]
    if not contents and not new:
        new = [[]]
    keeps_first = not new and not any(contents)
    result = SlicePlan()
    for index, (endpoint_slice, content) in enumerate(zip(group.slices, contents, strict=True)):
        changed = {**endpoint_slice, **_body(service, endpoint_slice, content, group.ports)}
        if not content and not (keeps_first and index == 0):
            result.delete.append(endpoint_slice)
        elif not same(changed, endpoint_slice):
            result.update.append(changed)
    for content in new:
        result.create.append(
            {
                "apiVersion": "discovery.k8s.io/v1",
                "kind": "EndpointSlice",
                "addressType": group.family,
                **_body(service, {}, content, group.ports),
            }
        )
    return result


def _identity(endpoint: JsonObject) -> tuple[str, str]:
    addresses = list_at(endpoint, "addresses")
    return string_at(endpoint, "targetRef", "uid"), str(addresses[0]) if addresses else ""


def _body(
    service: JsonObject,
    endpoint_slice: JsonObject,
    content: list[JsonObject],
    ports: Sequence[JsonObject],
) -> JsonObject:
    name = name_of(service)
    labels = {
        **labels_of(service),
        SERVICE_NAME: name,
        MANAGED_BY: CONTROLLER,
    }
    if is_headless(service):
        labels[HEADLESS] = ""
    metadata = object_at(endpoint_slice, "metadata") or {
        "generateName": f"{name}-",
        "namespace": namespace_of(service),
        "ownerReferences": [controller_ref(service)],
    }
    return {
        "metadata": {**metadata, "labels": labels},
        "endpoints": content,
        "ports": list(ports),
    }


def endpoint_json(endpoint: Endpoint, nodes: Store) -> JsonObject:
    """Return an endpoint as JSON for a slice."""
    found: JsonObject = {
        "addresses": [endpoint.address],
        "conditions": {
            "ready": endpoint.is_ready,
            "serving": endpoint.is_serving,
            "terminating": endpoint.is_terminating,
        },
        "targetRef": endpoint.target(),
    }
    if node_name := string_at(endpoint.pod, "spec", "nodeName"):
        found["nodeName"] = node_name
        node = nodes.get(node_name)
        if node is not None and (zone := labels_of(node).get(ZONE)):
            found["zone"] = zone
    if endpoint.hostname:
        found["hostname"] = endpoint.hostname
    return found


def family_of(address: str) -> str:
    """Return the addressType of an address."""
    return "IPv6" if ":" in address else "IPv4"


class EndpointSliceController(Controller):
    """Keeps the slices of each Service up to date with its pods."""

    name = "endpointslice"
    workers = 5

    def __init__(self, environment: Environment) -> None:
        super().__init__(environment.clock)
        self._api = environment.api
        self._recorder = environment.recorder
        self._expectations = Expectations()
        self._services = environment.informers.store(SERVICES)
        self._pods = environment.informers.store(PODS)
        self._nodes = environment.informers.store(NODES)
        self._slices = environment.informers.store(ENDPOINT_SLICES)
        self._slices.add_index("service", service_keys)
        self.follow(environment.informers, SERVICES)
        environment.informers.subscribe(PODS, self._pod_changed)
        environment.informers.subscribe(ENDPOINT_SLICES, self._slice_changed)
        environment.informers.subscribe(NODES, lambda _: None)

    async def reconcile(self, key: str) -> None:
        """Write the slices of one Service."""
        await self._check_overdue(key)
        service = self._services.get(key)
        present = self._slices.by_index("service", key)
        if service is None:
            self._expectations.forget(key)
            for endpoint_slice in present:
                await self._delete(endpoint_slice)
            return
        if not has_selector(service) or is_deleting(service):
            return
        if not self._expectations.are_met(key, self.clock.monotonic()):
            # A new slice is not in the cache yet, and would be created again.
            self.queue.add_at(key, self._expectations.check_at(key))
            return
        steps = self._plans(service, present)
        await self._create(
            key, service, [endpoint_slice for step in steps for endpoint_slice in step.create]
        )
        for step in steps:
            for endpoint_slice in step.update:
                await self._api.update(ENDPOINT_SLICES, endpoint_slice)
            for endpoint_slice in step.delete:
                await self._delete(endpoint_slice)

    async def _check_overdue(self, key: str) -> None:
        """Stop waiting for new slices if the cache has all that the API server has."""
        if not self._expectations.are_overdue(key, self.clock.monotonic()):
            return
        namespace, name = split_key(key)
        labels = f"{SERVICE_NAME}={name},{MANAGED_BY}={CONTROLLER}"
        live = await self._api.list(ENDPOINT_SLICES, namespace=namespace, labels=labels)
        if set(map(uid_of, live.items)) == set(map(uid_of, self._slices.by_index("service", key))):
            self._expectations.forget(key)
        else:
            self._expectations.postpone(key, self.clock.monotonic())

    def _plans(self, service: JsonObject, present: list[JsonObject]) -> list[SlicePlan]:
        """Return a plan for each set of ports and address family, and one for obsolete slices."""
        groups: dict[tuple[str, tuple[Port, ...]], list[JsonObject]] = {}
        for found in endpoints(service, pods_of(service, self._pods)):
            group = (family_of(found.address), tuple(sorted(found.ports)))
            groups.setdefault(group, []).append(endpoint_json(found, self._nodes))
        if not groups:
            families = list_at(service, "spec", "ipFamilies") or ["IPv4"]
            groups = {(str(family), ()): [] for family in families}
        plans: list[SlicePlan] = []
        left = {uid_of(endpoint_slice): endpoint_slice for endpoint_slice in present}
        for (family, ports), wanted in sorted(groups.items(), key=lambda item: item[0]):
            as_json = [{"name": "", **port.to_json()} for port in ports]
            own = [
                endpoint_slice
                for endpoint_slice in left.values()
                if string_at(endpoint_slice, "addressType") == family
                and list_at(endpoint_slice, "ports") == as_json
            ]
            for endpoint_slice in own:
                del left[uid_of(endpoint_slice)]
            plans.append(plan(service, _Group(family, as_json, wanted, own)))
        return [*plans, SlicePlan(delete=list(left.values()))]

    async def _create(self, key: str, service: JsonObject, slices: list[JsonObject]) -> None:
        if not slices:
            return
        self._expectations.expect(key, self.clock.monotonic(), creations=len(slices))
        left = len(slices)
        try:
            for endpoint_slice in slices:
                left -= 1
                await self._api.create(ENDPOINT_SLICES, endpoint_slice)
        except ApiError as error:
            self._expectations.creation_seen(key)
            if is_namespace_terminating(error):
                return
            message = f"Error creating slice: {error.message}"
            self._recorder.warning(service, "FailedToCreateEndpointSlices", message)
            raise
        finally:
            for _ in range(left):  # never requested
                self._expectations.creation_seen(key)

    async def _delete(self, endpoint_slice: JsonObject) -> None:
        ref = ref_to(ENDPOINT_SLICES, endpoint_slice)
        await delete_if_there(self._api, ref, DeleteOptions(uid=uid_of(endpoint_slice)))

    def _pod_changed(self, change: Change) -> None:
        for key in sorted(services_of(change, self._services)):
            self.enqueue(key)

    def _slice_changed(self, change: Change) -> None:
        for key in service_keys(change.object):
            if change.old is None:
                self._expectations.creation_seen(key)
            self.enqueue(key)


def service_keys(endpoint_slice: JsonObject, controller: str = CONTROLLER) -> list[str]:
    """Index function: the key of a slice's Service, if `controller` manages the slice."""
    labels = labels_of(endpoint_slice)
    if labels.get(MANAGED_BY) != controller or not labels.get(SERVICE_NAME):
        return []
    return [f"{namespace_of(endpoint_slice)}/{labels[SERVICE_NAME]}"]
