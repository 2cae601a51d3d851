"""The requests with which released clients, up to dab65a95, add an item to the queue `q`."""

from kvstore.client import AsyncClient, CreateRevision, Get, Put, Txn, Value, Version


async def draw_as_before(client: AsyncClient, value: bytes) -> Txn:
    """Draw a number, and return the transaction that adds the item."""
    create_floor = Txn([Version("q/floor") == 0], [Put("q/floor", "0" * 20)])
    drawn = await client.txn(success=[Put("q/tail", ""), Get("q/tail"), create_floor])
    (tail,) = drawn.results[1].kvs
    key = f"q/items/{tail.version:020}"
    compare = [
        Value("q/floor") < f"{tail.version + 1:020}",
        CreateRevision("q/tail") == tail.create_revision,
        Version(key) == 0,
    ]
    return Txn(compare, [Put(key, value)])
