"""Fan-out of one change to many watches: what each receives, and how often it is encoded."""

import asyncio
from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any

import pytest

from kvstore.client import Event, Header, KeyValue
from kvstore.simulation.fakes.simulator import DriftingClock, SeededEntropy, Simulator
from kvstore_kube.apiserver.endpoints import presenter as presenter_module
from kvstore_kube.apiserver.endpoints.presenter import Presenter
from kvstore_kube.apiserver.endpoints.watching import Watch, _changes
from kvstore_kube.apiserver.registry.selecting import selection
from kvstore_kube.apiserver.request.negotiation import Form, Shape
from kvstore_kube.apiserver.request.options import ListOptions
from kvstore_kube.apiserver.storage.store import WatchBatch
from kvstore_kube.apiserver.storage.watch_cache import WatchCache
from kvstore_kube.informer.resources import PODS
from kvstore_kube.kube_api.errors import ApiError

NOTHING: Any = None


class Client:
    """One watch, and the bytes written to its connection."""

    def __init__(self, cache: WatchCache, form: Form, labels: str) -> None:
        sim = Simulator(seed=1)
        clock = DriftingClock(sim)
        context = SimpleNamespace(
            cache=cache,
            clock=clock,
            entropy=SeededEntropy(sim.rng),
            prefix=lambda *_: "/r/pods/",
        )
        call: Any = SimpleNamespace(context=context, resource=PODS, namespace="")
        stream: Any = SimpleNamespace(transport=lambda: self)
        self.written: list[bytes] = []
        self.write = self.written.append
        self._watch = Watch(
            call,
            ListOptions(revision=1),
            selection(PODS, labels, ""),
            Presenter(resource=PODS, form=form, clock=clock),
            stream,
        )

    async def read(self) -> None:
        await self._watch.begin()
        async for chunk in self._watch.lines():
            raise AssertionError(f"nothing waited, and yet {chunk!r} was written by a task")


def pod(revision: int, app: str) -> WatchBatch:
    value = b'{"apiVersion":"v1","kind":"Pod","metadata":{"name":"p","labels":{"app":"%s"}}}'
    written = KeyValue(b"/r/pods/p", value % app.encode(), 1, revision, 1, 0)
    return WatchBatch(Header(1, 1, revision, 1), revision, (Event(False, written, None),))


async def watch_changes(cache: WatchCache, clients: Sequence[Client], *batches: WatchBatch) -> None:
    """Start all clients' watches, then apply the changes."""
    reading = [asyncio.ensure_future(client.read()) for client in clients]
    for _ in range(3):
        await asyncio.sleep(0)
    for batch in batches:
        cache._apply(batch)
    for task in reading:
        task.cancel()
    await asyncio.gather(*reading, return_exceptions=True)


async def test_a_change_is_encoded_once_for_all_equivalent_watches(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    encoded = []
    real = presenter_module.object_bytes
    monkeypatch.setattr(
        presenter_module, "object_bytes", lambda *given: encoded.append(given) or real(*given)
    )
    cache = WatchCache(NOTHING, root="/r/")
    cache._apply(pod(1, "old"))
    clients = [Client(cache, Form(), "") for _ in range(100)]
    await watch_changes(cache, clients, pod(2, "web"), pod(3, "db"))
    assert len(encoded) == 2
    (first,) = {tuple(client.written) for client in clients}
    assert [b'"MODIFIED"' in chunk and chunk.endswith(b"\n\r\n") for chunk in first] == [True] * 2


async def test_watches_that_differ_in_selector_or_form_receive_different_events() -> None:
    cache = WatchCache(NOTHING, root="/r/")
    cache._apply(pod(1, "old"))
    clients = [
        Client(cache, Form(), "app=web"),
        Client(cache, Form(), "app=db"),
        Client(cache, Form(Shape.PARTIAL), "app=web"),
        Client(cache, Form(Shape.TABLE), "app=web"),
        Client(cache, Form(Shape.TABLE), "app=web"),
    ]
    await watch_changes(cache, clients, pod(2, "web"), pod(3, "db"))
    web, db, partial, *tables = (client.written for client in clients)
    assert [b'"ADDED"' in web[0], b'"DELETED"' in web[1]] == [True, True]
    assert [b'"ADDED"' in chunk for chunk in db] == [True]
    assert b"PartialObjectMetadata" in partial[0]
    assert [b'"columnDefinitions":[{' in chunk for chunk in tables[0]] == [True, False]
    assert tables[0] == tables[1]


async def test_a_malformed_object_ends_its_watch_with_an_error_and_no_other() -> None:
    cache = WatchCache(NOTHING, root="/r/")
    cache._apply(pod(1, "old"))
    selecting, plain = Client(cache, Form(), "app=web"), Client(cache, Form(), "")
    await selecting._watch.begin()
    last = asyncio.ensure_future(anext(selecting._watch.lines()))
    await watch_changes(cache, [plain], pod(2, '"'))
    assert b'"type":"ERROR"' in await last
    assert len(plain.written) == 1


@pytest.mark.parametrize("is_delete", [True, False])
def test_a_past_change_without_its_previous_value_expires_the_watch(*, is_delete: bool) -> None:
    event = Event(is_delete, KeyValue(b"/r/pods/p", b"", 1, 5, 0 if is_delete else 2, 0), None)
    with pytest.raises(ApiError) as expired:
        _changes(WatchBatch(Header(1, 1, 5, 1), 5, (event,)), WatchCache(None, root="/"))
    assert expired.value.code == 410
