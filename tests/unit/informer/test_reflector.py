"""A reflector's store follows the server: through expiries, failures and closed watches."""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence

from kvstore_kube.informer.api import ApiError, ObjectList, Unreachable, WatchEvent, WatchEventType
from kvstore_kube.informer.reflector import Reflector
from kvstore_kube.informer.resources import PODS
from kvstore_kube.informer.store import Change, Store
from kvstore_kube.kube_api import errors
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kube_api.resource import Resource
from tests.support.controllers.fake_api import FakeApi, SettableClock
from tests.support.controllers.world import CountingEntropy


def pod(name: str, version: int) -> JsonObject:
    metadata = {"namespace": "default", "name": name, "resourceVersion": str(version)}
    return {"metadata": metadata}


class ScriptedApi(FakeApi):
    """Serves scripted lists and watches, then blocks forever."""

    def __init__(self, lists: list[ObjectList | Exception], watches: list[list[object]]) -> None:
        super().__init__(SettableClock())
        self._lists = lists
        self._watches = watches
        self.calls: list[str] = []
        self.finished = asyncio.Event()

    async def list(
        self, resource: Resource, *, namespace: str = "", labels: str = "", fields: str = ""
    ) -> ObjectList:
        self.calls.append("list")
        response = self._lists.pop(0)
        if isinstance(response, Exception):
            raise response
        return response

    async def watch(
        self, resource: Resource, *, resource_version: str, labels: str = "", fields: str = ""
    ) -> AsyncIterator[WatchEvent]:
        self.calls.append(f"watch {resource_version}")
        if not self._watches:
            self.finished.set()
            await asyncio.Event().wait()
        for item in self._watches.pop(0):
            if isinstance(item, Exception):
                raise item
            assert isinstance(item, WatchEvent)
            yield item


async def follow(api: ScriptedApi) -> tuple[Store, list[Change]]:
    store, received = Store(), []

    def notify(changes: Sequence[Change]) -> None:
        received.extend(changes)

    entropy = CountingEntropy()
    reflector = Reflector(api, PODS, store, notify, entropy)
    reflector._backoff.next_delay_s = _no_delay  # type: ignore[method-assign]
    task = asyncio.ensure_future(reflector.run())
    await asyncio.wait_for(api.finished.wait(), 5)
    assert reflector.synced.is_set()
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)
    return store, received


_no_delay: Callable[[], float] = lambda: 0.0  # noqa: E731
ADDED, DELETED, BOOKMARK = WatchEventType.ADDED, WatchEventType.DELETED, WatchEventType.BOOKMARK


async def test_a_watch_resumes_where_the_last_one_ended() -> None:
    api = ScriptedApi(
        [ObjectList([pod("a", 3)], "5")],
        [
            [WatchEvent(ADDED, pod("b", 6)), WatchEvent(BOOKMARK, pod("", 9))],
            [WatchEvent(DELETED, pod("a", 10))],
        ],
    )
    store, received = await follow(api)
    assert api.calls == ["list", "watch 5", "watch 9", "watch 10"]
    assert [obj["metadata"]["name"] for obj in store.all()] == ["b"]
    assert len(received) == 3


async def test_an_expired_watch_relists_and_reports_missed_changes() -> None:
    expired: ApiError = errors.expired("too old resource version: 5 (7)")
    api = ScriptedApi(
        [ObjectList([pod("a", 3), pod("b", 4)], "5"), ObjectList([pod("b", 8)], "9")],
        [[expired]],
    )
    store, received = await follow(api)
    assert api.calls == ["list", "watch 5", "list", "watch 9"]
    assert [obj["metadata"]["name"] for obj in store.all()] == ["b"]
    gone = [change for change in received if change.new is None]
    assert [change.object["metadata"]["name"] for change in gone] == ["a"]


async def test_a_broken_watch_is_resumed_and_a_failed_list_is_retried() -> None:
    api = ScriptedApi(
        [Unreachable("no server yet"), ObjectList([], "2")],
        [[WatchEvent(ADDED, pod("a", 3)), Unreachable("cut")]],
    )
    store, _ = await follow(api)
    assert api.calls == ["list", "list", "watch 2", "watch 3"]
    assert len(store) == 1
