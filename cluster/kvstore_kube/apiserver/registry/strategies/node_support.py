"""Warns of what kvstore's own nodes and controllers ignore.

Their kubelets mark the Node. Without such a Node, NetworkPolicies and Services get no warnings.
"""

from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.strategies.generations import EmptinessStrategy
from kvstore_kube.apiserver.registry.strategy import Strategy
from kvstore_kube.kube_api.built_in import NODES
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, string_at
from kvstore_kube.kube_api.own_nodes import NETWORK_ANNOTATION, SHARED_NETWORK
from kvstore_kube.kube_api.service_types import SOURCE_RANGES

IGNORED_SERVICE_FIELDS = {
    "healthCheckNodePort": "the port is reserved, but nothing answers there",
    "loadBalancerSourceRanges": "every client is admitted; a NetworkPolicy can restrict them",
    "trafficDistribution": "zones are ignored; only PreferSameNode has an effect",
}


class NetworkPolicyStrategy(EmptinessStrategy):
    """Warns if some node will not enforce a policy."""

    async def prepare_create(self, call: RegistryCall, obj: JsonObject) -> None:
        """Add that warning."""
        if SHARED_NETWORK in _node_networks(call):
            call.warnings.append(
                "NetworkPolicies are not enforced on this cluster's nodes: that needs"
                " `kvstore local up --network namespaces`, without --no-node-namespaces"
            )


class MigrationStrategy(Strategy):
    """Warns that a StorageVersionMigration needs a controller that kvstore lacks."""

    async def prepare_create(self, call: RegistryCall, obj: JsonObject) -> None:
        """Add that warning, even without nodes: a key rotation may rely on the migration."""
        call.warnings.append(
            "kvstore's controllers do not act on StorageVersionMigrations: unless"
            " kube-controller-manager runs, rewrite the objects with `kubectl replace`"
        )


def warn_of_ignored_fields(call: RegistryCall, service: JsonObject, old: JsonObject | None) -> None:
    """Add a warning for each ignored field that a write of a Service sets or changes."""
    warnings = [
        f"spec.{name}: {effect}"
        for name, effect in IGNORED_SERVICE_FIELDS.items()
        if (value := member(service, "spec", name))
        and value not in (member(old, "spec", name), "PreferSameNode")
    ]
    if _annotated_ranges(service) not in ("", _annotated_ranges(old)):
        effect = IGNORED_SERVICE_FIELDS["loadBalancerSourceRanges"]
        warnings.append(f"metadata.annotations[{SOURCE_RANGES}]: {effect}")
    if _has_sctp(service) and not _has_sctp(old) and SHARED_NETWORK in _node_networks(call):
        warnings.append("spec.ports: a proxy in userspace mode does not forward SCTP")
    if warnings and _node_networks(call):  # a conflict repeats an update
        call.warnings += [warning for warning in warnings if warning not in call.warnings]


def _annotated_ranges(service: JsonObject | None) -> str:
    return string_at(service, "metadata", "annotations", SOURCE_RANGES).strip()


def _has_sctp(service: JsonObject | None) -> bool:
    return any(port.get("protocol") == "SCTP" for port in list_at(service, "spec", "ports"))


def _node_networks(call: RegistryCall) -> set[str]:
    nodes = (entry.decoded() for entry in call.context.cache.range(call.context.prefix(NODES)))
    return {string_at(node, "metadata", "annotations", NETWORK_ANNOTATION) for node in nodes} - {""}
