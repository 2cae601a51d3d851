"""Translates the ownership of `replicas` between a workload and its Scale subresource.

A Scale is not stored, so its managedFields derive from the workload's: each manager that owns the
replicas owns them in the Scale too, under the Scale's path and version.
"""

from dataclasses import replace

from kvstore_kube.kube_api.apply import managers as entries
from kvstore_kube.kube_api.apply.managers import Managers, Owned
from kvstore_kube.kube_api.apply.ownership import readable
from kvstore_kube.kube_api.apply.paths import Path
from kvstore_kube.kube_api.objects import JsonObject, JsonValue

_VERSION = "autoscaling/v1"
_REPLICAS: Path = ("f:spec", "f:replicas")


def scale_managers(managed: JsonValue, replicas: Path) -> list[JsonObject]:
    """Return the managedFields of a Scale; `replicas` is the path of the field in its workload."""
    owners = [pair for pair in readable(managed).items() if replicas in pair[1].paths]
    return entries.written(
        {
            manager.writing_in(_VERSION): Owned(frozenset({_REPLICAS}), owned.time, _VERSION)
            for manager, owned in owners
        }
    )


def workload_managers(
    managed: JsonValue, scaled: JsonValue, replicas: Path, api_version: str
) -> list[JsonObject]:
    """Return a workload's managedFields after a write to its Scale.

    `managed` holds the workload's previous entries, and `scaled` the Scale's new ones.
    """
    owners = {
        replace(manager, api_version=""): owned.time
        for manager, owned in readable(scaled).items()
        if _REPLICAS in owned.paths
    }
    updated: Managers = {}
    for manager, owned in readable(managed).items():
        if replicas in owned.paths:
            time = owners.pop(replace(manager, api_version=""), None)
            paths = owned.paths if time is not None else owned.paths - {replicas}
            updated[manager] = Owned(paths, time or owned.time, owned.api_version)
        else:
            updated[manager] = owned
    for owner, time in owners.items():
        manager = owner.writing_in(api_version)
        before = updated.get(manager, Owned(frozenset()))
        updated[manager] = Owned(before.paths | {replicas}, time, api_version)
    return entries.written(updated)
