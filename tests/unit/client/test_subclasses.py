"""The client's classes leave all private names, and slots, to their subclasses."""

from typing import Any

import pytest

from kvstore.client import AsyncClient, Client, ClientClosed, ClientClosedWarning
from tests.support.simulated.virtual_store import VirtualStore, simulate


@pytest.mark.parametrize("kind", [Client, AsyncClient])
def test_a_client_has_no_private_names(kind: type) -> None:
    names = dir(kind("unused.invalid:1"))
    assert [name for name in names if name.startswith("_") and not name.endswith("__")] == []


def test_a_derived_client_has_the_slots_of_its_original() -> None:
    class Slotted(Client):
        __slots__ = ("label", "unset")
        label: str

    client = Slotted("unused.invalid:1")
    client.label = "mine"
    assert client.within(1).namespace("a/").until_closed().label == "mine"


def test_a_recipe_ends_if_the_client_closes_inside_an_overridden_method() -> None:
    class Closing(AsyncClient):
        async def get(self, *arguments: Any, **options: Any) -> Any:
            await self.close()
            return await super().get(*arguments, **options)

    async def scenario(store: VirtualStore) -> None:
        async with Closing(store.client().endpoints) as client:
            with pytest.raises(ClientClosed) as caught:
                await client.counter("n").get()
            assert caught.type is ClientClosed
            with pytest.warns(ClientClosedWarning):
                await client.put("k", "the program's own call")

    simulate(scenario)
