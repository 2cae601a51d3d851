"""A recording client runs the methods of the subclass or wrapper that it is given."""

import asyncio
from typing import Any

import pytest

from kvstore.check import Outcome, Verdict, check
from kvstore.client import AsyncClient, Client, ClientClosedWarning, LeaseNotFound, OutcomeUnknown
from kvstore.testing import AsyncRecordingClient, RecordingClient, SharedRecorder
from tests.support.simulated.virtual_store import VirtualStore, simulate


class Caching(AsyncClient):
    """Caches `get`. If `invalidates` is false, it has the bug that a test should find."""

    invalidates = True
    cache: dict[str, Any]

    async def get(self, key: Any, **options: Any) -> Any:
        if key not in self.cache:
            self.cache[key] = await super().get(key, **options)
        return self.cache[key]

    async def put(self, key: Any, value: Any, **options: Any) -> Any:
        if self.invalidates:
            self.cache.pop(key, None)
        return await super().put(key, value, **options)


def caching(store: VirtualStore) -> Caching:
    client = Caching(store.client().endpoints)
    client.cache = {}
    return client


@pytest.mark.parametrize("namespace", ["", "app/"])
@pytest.mark.parametrize("has_revisions", [True, False])
@pytest.mark.parametrize(
    ("invalidates", "verdict"), [(True, Verdict.HOLDS), (False, Verdict.VIOLATED)]
)
def test_what_a_subclass_returns_is_checked(
    namespace: str, has_revisions: bool, invalidates: bool, verdict: Verdict
) -> None:
    async def scenario(store: VirtualStore) -> None:
        mine = caching(store)
        mine.invalidates = invalidates
        async with AsyncRecordingClient(mine, recorder, "a", has_revisions=has_revisions) as client:
            app = client.namespace(namespace)
            for value in "12":
                await app.put("k", value, ttl=60)
                await asyncio.sleep(0.01)  # operations at one virtual instant count as concurrent
                await app.get("k")

    recorder = SharedRecorder()
    simulate(scenario)
    history = recorder.history()
    assert [operation.kind for operation in history.operations] == ["grant", "put", "get"] * 2
    assert history.operations[-1].arguments["key"] == f"{namespace}k"
    assert check(history).verdict is verdict


def test_a_call_that_has_written_through_a_subclass_is_not_refused() -> None:
    async def scenario(store: VirtualStore) -> None:
        async def write_and_fail() -> None:
            await client.put("k", "1")
            await client.put("k", "2", lease=404)

        async with AsyncRecordingClient(caching(store), recorder, "a") as client:
            with pytest.raises(LeaseNotFound):
                await client.call("update", {}, write_and_fail)

    recorder = SharedRecorder()
    simulate(scenario)
    outcomes = [operation.outcome for operation in recorder.history().operations]
    assert outcomes == [Outcome.UNKNOWN, Outcome.OK, Outcome.REFUSED]


def test_a_call_after_close_is_recorded() -> None:
    async def scenario(store: VirtualStore) -> None:
        client = AsyncRecordingClient(store.client(), recorder, "a")
        await client.close()
        with pytest.warns(ClientClosedWarning):
            await client.put("k", "v")

    recorder = SharedRecorder()
    simulate(scenario)
    assert [operation.kind for operation in recorder.history().operations] == ["put"]


def test_a_wrapper_that_hides_its_client_has_only_its_own_calls() -> None:
    class Broken:
        def put(self, key: str, value: str) -> None:
            raise OutcomeUnknown

        def delete(self, keys: str) -> bool:
            return True

    recorder = SharedRecorder()
    wrapper: Any = Broken()
    client = RecordingClient(wrapper, recorder, "a")
    with pytest.raises(OutcomeUnknown):
        client.put("k", "v")
    with pytest.raises(TypeError, match="cannot record a bool"):
        client.delete("k")
    with pytest.raises(AttributeError, match="use the wrapper itself"):
        client.watch("k")
    assert [each.outcome for each in recorder.history().operations] == [Outcome.UNKNOWN] * 2


def test_closing_runs_the_close_of_the_subclass() -> None:
    class Closing(Client):
        was_closed = False

        def close(self) -> None:
            self.was_closed = True
            super().close()

    mine = Closing("unused.invalid")
    RecordingClient(mine, SharedRecorder(), "a").close()
    assert mine.was_closed


def test_a_private_name_that_no_client_has_is_an_attribute_error():
    with Client("unix:/nonexistent") as client:
        assert not hasattr(RecordingClient(client, SharedRecorder(), "ann"), "_repr_html_")
