"""The strategy for EndpointSlices."""

from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.strategy import Strategy, begin_generation
from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.accessors import labels_of
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, same


class EndpointSliceStrategy(Strategy):
    """Labels count as a new generation, because they tie a slice to its Service."""

    async def prepare_create(self, call: RegistryCall, obj: JsonObject) -> None:
        """Drop the fields that cannot be written."""
        _drop_unwritable(obj, None)

    def complete_update(self, call: RegistryCall, new: JsonObject, old: JsonObject) -> None:
        """Raise the generation if the labels change, and drop the fields that cannot be written."""
        if labels_of(new) != labels_of(old):
            begin_generation(new, old)
        if not same(list_at(new, "endpoints"), list_at(old, "endpoints")):
            _drop_unwritable(new, old)


def _drop_unwritable(new: JsonObject, old: JsonObject | None) -> None:
    has_node_hints = release.enabled("PreferSameTrafficDistribution") or any(
        member(endpoint, "hints", "forNodes") for endpoint in list_at(old, "endpoints")
    )
    for endpoint in list_at(new, "endpoints"):
        endpoint.pop("deprecatedTopology", None)
        if not has_node_hints:
            object_at(endpoint, "hints").pop("forNodes", None)
