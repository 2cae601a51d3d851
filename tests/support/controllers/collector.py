"""A garbage collector that uses a test's informers instead of its own reflectors."""

from collections.abc import Sequence

from kvstore_kube.controllers.garbage_collection.garbage_collector import GarbageCollector
from kvstore_kube.informer.environment import Environment
from kvstore_kube.kube_api.resource import Resource


class FollowingCollector(GarbageCollector):
    """Tracks only the given resources."""

    def __init__(self, environment: Environment, followed: Sequence[Resource]) -> None:
        async def discover() -> Sequence[Resource]:
            return followed

        super().__init__(environment, discover)
        self._resources = {(resource.group, resource.plural): resource for resource in followed}
        for resource in followed:
            environment.informers.store(resource)
            environment.informers.subscribe(
                resource, lambda change, resource=resource: self.observe(resource, change)
            )
