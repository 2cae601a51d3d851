"""Gives LoadBalancer Services addresses from a range, which the nodes' proxies then serve.

The statuses of the Services are the only record, so an address survives restarts, and is free
again once its Service is deleted or changes its type.
"""

from ipaddress import IPv4Network

from kvstore_kube.informer.controller import Controller
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import SERVICES
from kvstore_kube.informer.store import Change, key_of
from kvstore_kube.kube_api.objects import JsonObject, list_at, string_at, with_member
from kvstore_kube.kube_api.service_types import is_balanced

_INGRESS = ("status", "loadBalancer", "ingress")


class LoadBalancerController(Controller):
    """Serves the Services without a `loadBalancerClass`, unless their status is someone else's."""

    name = "service-lb"
    workers = 1

    def __init__(self, environment: Environment, network: IPv4Network | None) -> None:
        """Without a `network`, it does nothing."""
        super().__init__(environment.clock)
        self._api = environment.api
        self._recorder = environment.recorder
        self._network = network
        self._services = environment.informers.store(SERVICES)
        self._written: dict[str, str] = {}
        """By address, the Service to which it was written; the cache may not show that yet."""
        self._waiting: set[str] = set()
        if network is not None:
            self._services.add_index("load balancer", _addresses)
            environment.informers.subscribe(SERVICES, self._service_changed)

    async def reconcile(self, key: str) -> None:
        """Write the address of a Service that has none, or that asks for another."""
        assert self._network is not None, "nothing is queued otherwise"
        self._waiting.discard(key)
        service = self._services.get(key)
        if service is None or not _needs_address(service, self._network):
            return
        requested = string_at(service, "spec", "loadBalancerIP")
        hosts = map(str, self._network.hosts())
        free = (host for host in hosts if requested in ("", host) and self._is_free(host, key))
        if (address := next(free, None)) is None:
            self._waiting.add(key)
            what = f"spec.loadBalancerIP {requested} is not a" if requested else "there is no"
            message = f"{what} free address in {self._network}"
            self._recorder.warning(service, "SyncLoadBalancerFailed", message)
            return
        self._written[address] = key
        changed = with_member(service, _INGRESS, [{"ip": address, "ipMode": "VIP"}])
        await self._api.update(SERVICES, changed, subresource="status")
        self._recorder.normal(service, "EnsuredLoadBalancer", f"Assigned the address {address}")

    def _is_free(self, address: str, key: str) -> bool:
        is_shown = bool(self._services.by_index("load balancer", address))
        return not is_shown and self._written.get(address, key) == key

    def _service_changed(self, change: Change) -> None:
        key = key_of(change.object)
        # Writes are conditional on the cached version: after any newer one, the cache is right.
        self._written = {address: owner for address, owner in self._written.items() if owner != key}
        if any(service and is_balanced(service) for service in (change.old, change.new)):
            for affected in (key, *sorted(self._waiting)):
                self.enqueue(affected)


def _addresses(service: JsonObject) -> list[str]:
    return sorted({string_at(ingress, "ip") for ingress in list_at(service, *_INGRESS)})


def _needs_address(service: JsonObject, network: IPv4Network) -> bool:
    if not is_balanced(service) or string_at(service, "spec", "loadBalancerClass"):
        return False
    present, requested = _addresses(service), string_at(service, "spec", "loadBalancerIP")
    if not present:
        return True
    return requested not in ("", *present) and set(present) <= set(map(str, network.hosts()))
