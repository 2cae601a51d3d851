"""A pod's deletion takes two writes, and other requests can come between them."""

import json

import pytest

from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.deleting import delete
from kvstore_kube.apiserver.request.options import DeleteOptions
from kvstore_kube.apiserver.request.user import LOOPBACK_USER
from kvstore_kube.apiserver.storage.store import Modified
from kvstore_kube.informer.resources import PODS
from kvstore_kube.kube_api.objects import JsonObject
from tests.support.controllers.objects import pod
from tests.support.kube.rights import Rights

KEY = "pods/default/p"


class Raced(Rights):
    """A store in which another writer leaves `rival` (None: nothing) right after each update."""

    def __init__(self, rival: JsonObject | None) -> None:
        super().__init__()
        self.rival = rival
        self.removed: list[str] = []

    async def update(self, key: str, value: bytes, *, seen: int) -> int:
        self.put(KEY, json.loads(value))
        revision = self._revision
        self.put(KEY, self.rival or {"metadata": {}})
        return revision

    async def delete(self, key: str, *, seen: int) -> int:
        current = await self.get(key) if self.rival else None
        if current is None or current.revision != seen:
            raise Modified(current)
        self.removed.append(json.loads(current.value)["metadata"]["uid"])
        return seen + 1


def pod_with(**metadata: object) -> JsonObject:
    made = pod("p")
    made["metadata"] |= metadata
    return made


@pytest.mark.parametrize(
    ("rival", "removed"),
    [
        pytest.param(None, [], id="removed"),
        pytest.param(pod_with(uid="successor"), [], id="replaced"),
        pytest.param(
            pod_with(deletionTimestamp="2026-01-01T00:00:00Z", deletionGracePeriodSeconds=0),
            ["uid-p"],
            id="changed",
        ),
    ],
)
async def test_a_delete_succeeds_and_removes_only_the_pod_that_it_marked(
    rival: JsonObject | None, removed: list[str]
) -> None:
    store = Raced(rival)
    store.put(KEY, pod("p"))
    call = RegistryCall(
        context=store.context(), resource=PODS, user=LOOPBACK_USER, namespace="default", name="p"
    )
    last, is_removed = await delete(call, DeleteOptions(), is_admitted=True)
    assert (last["metadata"]["uid"], is_removed) == ("uid-p", True)
    assert store.removed == removed
