"""The garbage collector, where an owner cannot be looked up or is not blocked."""

import pytest

from kvstore_kube.informer.resources import CONFIG_MAPS, REPLICA_SETS
from kvstore_kube.kube_api.errors import resource_not_found
from tests.property.test_controllers_ownership import collecting, thing


@pytest.mark.parametrize("is_seen_late", [False, True])
def test_dependents_go_although_their_owners_kind_is_gone_too(is_seen_late: bool) -> None:
    with collecting() as world:
        owner = world.api.put(REPLICA_SETS, thing(REPLICA_SETS, "owner"))
        if not is_seen_late:
            world.api.put(CONFIG_MAPS, thing(CONFIG_MAPS, "child", owner))
        world.settle()
        get = world.api.get

        async def get_without_the_kind(ref):
            if ref.resource.kind == REPLICA_SETS.kind:
                raise resource_not_found()
            return await get(ref)

        world.api.get = get_without_the_kind
        world.api.remove(REPLICA_SETS, "default/owner")
        world.settle(within_s=1)
        if is_seen_late:
            world.api.put(CONFIG_MAPS, thing(CONFIG_MAPS, "child", owner))
            world.settle(within_s=1)
        assert not world.api.objects(CONFIG_MAPS)


def test_foreground_deletion_also_deletes_dependents_that_do_not_block() -> None:
    with collecting() as world:
        owner = world.api.put(REPLICA_SETS, thing(REPLICA_SETS, "owner"))
        held = thing(CONFIG_MAPS, "held", owner, blocks=True)
        held["metadata"]["finalizers"] = ["example.com/hold"]
        world.api.put(CONFIG_MAPS, held)
        world.api.put(CONFIG_MAPS, thing(CONFIG_MAPS, "loose", owner))
        world.settle()
        owner["metadata"] |= {
            "deletionTimestamp": "2024-01-01T00:00:00Z",
            "finalizers": ["foregroundDeletion"],
        }
        world.api.put(REPLICA_SETS, owner)
        world.settle()
        assert world.api.objects(REPLICA_SETS), "the owner still waits"
        assert [obj["metadata"]["name"] for obj in world.api.objects(CONFIG_MAPS)] == ["held"]
