"""Resolves a service to one of its endpoints, since this process cannot reach cluster IPs."""

import socket
from collections.abc import Callable

from aiohttp.abc import AbstractResolver, ResolveResult

from kvstore_kube.apiserver.storage.entries import Entry
from kvstore_kube.kube_api.built_in import ENDPOINTS, SERVICES
from kvstore_kube.kube_api.objects import list_at, string_at
from kvstore_kube.kube_api.resource import Resource

Find = Callable[[Resource, str, str], Entry | None]
"""Returns an object by resource, namespace and name."""


class NoBackend(Exception):
    """A service does not exist, lacks the port, or has no ready endpoint."""

    def __init__(self, message: str, *, reason: str, condition: str) -> None:
        super().__init__(message)
        self.reason = reason
        self.condition = condition
        """The message for an APIService's Available condition."""


def backend(find: Find, namespace: str, name: str, port: int) -> tuple[str, int]:
    """Return the address and port of a ready endpoint for a service port.

    Raises:
        NoBackend: there is no such endpoint.
    """
    service = find(SERVICES, namespace, name)
    shown = f'service/{name} in "{namespace}"'
    if service is None:
        why = f"{shown} is not present"
        raise NoBackend(f'service "{name}" not found', reason="ServiceNotFound", condition=why)
    ports = list_at(service.decoded(), "spec", "ports")
    wanted = next((declared for declared in ports if declared.get("port") == port), None)
    if wanted is None:
        text = f'no service port {port} found for service "{name}"'
        why = f"{shown} is not listening on port {port}"
        raise NoBackend(text, reason="ServicePortError", condition=why)
    entry = find(ENDPOINTS, namespace, name)
    for subset in list_at(entry.decoded(), "subsets") if entry is not None else ():
        for address in list_at(subset, "addresses"):
            for endpoint_port in list_at(subset, "ports"):
                if string_at(endpoint_port, "name") == string_at(wanted, "name"):
                    return string_at(address, "ip"), int(endpoint_port["port"])
    text = f'no endpoints available for service "{name}"'
    why = f'endpoints for {shown} have no addresses with port name "{string_at(wanted, "name")}"'
    raise NoBackend(text, reason="MissingEndpoints", condition=why)


class OneAddress(AbstractResolver):
    """Resolves every name to one address, so that TLS still verifies the service's DNS name."""

    def __init__(self, host: str, port: int) -> None:
        self._host = host
        self._port = port

    async def resolve(
        self,
        host: str,
        port: int = 0,
        family: socket.AddressFamily = socket.AF_INET,
    ) -> list[ResolveResult]:
        """Return the address."""
        family = socket.AF_INET6 if ":" in self._host else socket.AF_INET
        found = ResolveResult(
            hostname=host, host=self._host, port=self._port,
            family=family, proto=0, flags=socket.AI_NUMERICHOST,
        )  # fmt: skip
        return [found]

    async def close(self) -> None:
        """Do nothing: the resolver holds no resources."""
