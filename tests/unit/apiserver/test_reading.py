"""Lists while the watch cache lags behind the store."""

from types import SimpleNamespace
from typing import Any

import pytest

from kvstore_kube.apiserver.registry import reading
from kvstore_kube.apiserver.registry.selecting import selection
from kvstore_kube.apiserver.request.options import ListOptions
from kvstore_kube.apiserver.storage.store import Page, Stored
from kvstore_kube.apiserver.storage.watch_cache import WatchCache
from kvstore_kube.informer.resources import PODS

POD = b'{"apiVersion":"v1","kind":"Pod","metadata":{"name":"web","namespace":"default"}}'


class StoreAhead:
    """A store with a pod that its watch has not delivered yet."""

    async def revision(self) -> int:
        return 7

    async def list(self, start: str, end: str, *, limit: int, revision: int) -> Page:
        assert (start, revision) == ("/r/pods/default/", 7)
        return Page((Stored("/r/pods/default/web", POD, 6),), 7, 0)


async def test_a_list_falls_back_to_the_store_if_the_cache_does_not_catch_up(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(reading, "READ_TIMEOUT_S", 0.01)
    store: Any = StoreAhead()
    context = SimpleNamespace(
        cache=WatchCache(store, root="/r/"), store=store, prefix=lambda *_: "/r/pods/default/"
    )
    call: Any = SimpleNamespace(context=context, resource=PODS, namespace="default")
    listed = await reading.list_objects(call, ListOptions(), selection(PODS, "", ""))
    assert [entry.revision for entry in listed.entries] == [6]
    assert listed.meta.revision == 7
