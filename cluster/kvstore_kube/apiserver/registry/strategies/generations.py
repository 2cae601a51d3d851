"""Strategies of the kinds that count their generations differently from all others."""

from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.strategy import Strategy, begin_generation
from kvstore_kube.kube_api import empties
from kvstore_kube.kube_api.objects import JsonObject


class PriorityClassStrategy(Strategy):
    """A PriorityClass stays in its first generation."""

    async def prepare_create(self, call: RegistryCall, obj: JsonObject) -> None:
        """Begin that generation."""
        obj["metadata"]["generation"] = 1


class EmptinessStrategy(Strategy):
    """For NetworkPolicies and webhooks, where an empty list differs from the stored, absent one."""

    def complete_update(self, call: RegistryCall, new: JsonObject, old: JsonObject) -> None:
        """Raise the generation if the update has an empty value outside its metadata."""
        sent = {place: empty for place, empty in call.empties.items() if place[0] != "metadata"}
        if empties.restored(new, sent) is not new:
            begin_generation(new, old)
