"""Strategies for the kinds of storage.k8s.io."""

from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.strategy import Strategy, begin_generation
from kvstore_kube.kube_api.objects import JsonObject, same


class DriverStrategy(Strategy):
    """A CSIDriver has no generation until its spec first changes."""

    def complete_update(self, call: RegistryCall, new: JsonObject, old: JsonObject) -> None:
        """Raise the generation if the spec changes."""
        if not same(new["spec"], old["spec"]):
            begin_generation(new, old)
