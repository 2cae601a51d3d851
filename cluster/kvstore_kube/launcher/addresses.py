"""The IP ranges of a local cluster, derived from its base port so that clusters do not overlap.

By default, nodes, pods and services use 127.0.0.0/8, which needs no privileges or setup. With a
network namespace per pod they use 10.0.0.0/8, since each namespace has its own loopback.
"""

from dataclasses import dataclass
from enum import StrEnum

_FIRST = 20
_CLUSTERS = 90
_SERVICES_ABOVE = 100


class Network(StrEnum):
    """How pods get their own addresses."""

    LOOPBACK = "loopback"
    """Each pod listens at its own loopback address of this machine."""
    NAMESPACES = "namespaces"
    """Each node and each pod has its own network namespace, and so can bind any port."""


@dataclass(frozen=True, slots=True)
class Node:
    """One node of a local cluster."""

    name: str
    address: str
    pod_cidr: str


@dataclass(frozen=True, slots=True)
class Addresses:
    """The addresses of one cluster."""

    base_port: int
    network: Network = Network.LOOPBACK
    are_nodes_on_machine: bool = False
    """Whether only pods have namespaces, and each node is an address of the machine."""

    @property
    def has_networks(self) -> bool:
        """Whether each pod has a network namespace."""
        return self.network is Network.NAMESPACES

    @property
    def has_node_networks(self) -> bool:
        """Whether each node has one, too."""
        return self.has_networks and not self.are_nodes_on_machine

    @property
    def _pods(self) -> str:
        first = 127 if self.network is Network.LOOPBACK else 10
        return f"{first}.{_FIRST + self.base_port // 10 % _CLUSTERS}"

    @property
    def _services(self) -> str:
        first, _, second = self._pods.partition(".")
        return f"{first}.{int(second) + _SERVICES_ABOVE}"

    @property
    def service_range(self) -> str:
        """The service CIDR."""
        return f"{self._services}.0.0/16"

    @property
    def pod_range(self) -> str:
        """The CIDR of nodes and pods."""
        return f"{self._pods}.0.0/16"

    @property
    def load_balancer_range(self) -> str:
        """The CIDR of LoadBalancer Services: the last part of `pod_range`, which no node has."""
        return f"{self._pods}.255.0/24"

    @property
    def api_service(self) -> str:
        """The address of the service `kubernetes`: the first of the range."""
        return f"{self._services}.0.1"

    @property
    def dns(self) -> str:
        """The address of the cluster's DNS server: the tenth of the services' range."""
        return f"{self._services}.0.10"

    @property
    def machine(self) -> str:
        """The address of this machine among nodes that have their own networks."""
        return f"{self._pods}.0.1"

    def nodes(self, count: int) -> list[Node]:
        """Return the nodes: n1, n2 ... each with 253 addresses for pods."""
        return [
            Node(f"n{number}", f"{self._pods}.{number}.1", f"{self._pods}.{number}.0/24")
            for number in range(1, count + 1)
        ]
