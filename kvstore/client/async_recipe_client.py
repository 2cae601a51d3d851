"""The client as its recipes see it. They run in the background, and have to end with `close`."""

import copy
from collections.abc import Callable
from contextvars import copy_context
from typing import Any, Self, TypeVar, cast

from kvstore.client.async_core import RECIPE_CONNECTION
from kvstore.client.async_keyspace import AsyncKeyspace
from kvstore.client.async_scan import AsyncScan
from kvstore.client.keys import Keys

Method = TypeVar("Method", bound=Callable[..., Any])
_READ_BY_RECIPES = ("clock", "key_prefix", "timeout_s")


def for_recipes(client: AsyncKeyspace) -> AsyncKeyspace:
    """Return a client that never reconnects, and calls the methods that `client` overrides."""
    core = client.__kvstore__
    if (connection := core.usable_connection()) is not core.connection:
        client = copy.copy(client)
        client.__kvstore__ = core.bound_to(connection)
    view = _RecipeClient(client)
    if vars(client).keys().isdisjoint(_READ_BY_RECIPES):
        return view
    # A subclass with a prefix or a timeout of its own means something else by its methods too.
    plain = object.__new__(AsyncKeyspace)
    plain.__kvstore__ = view.__kvstore__
    return plain


def _forwarded_request(method: Method) -> Method:
    async def call(self: "_RecipeClient", /, *arguments: Any, **options: Any) -> Any:
        before = RECIPE_CONNECTION.get()
        try:
            RECIPE_CONNECTION.set(self.__kvstore__.connection)
            return await getattr(self.client, method.__name__)(*arguments, **options)
        finally:
            RECIPE_CONNECTION.set(before)

    return cast("Method", call)


def _forwarded_factory(method: Method) -> Method:
    def call(self: "_RecipeClient", /, *arguments: Any, **options: Any) -> Any:
        context = copy_context()
        context.run(RECIPE_CONNECTION.set, self.__kvstore__.connection)
        return context.run(getattr(self.client, method.__name__), *arguments, **options)

    return cast("Method", call)


class _RecipeClient(AsyncKeyspace):
    """Calls the program's own object, so that what its methods assign stays with it."""

    def __init__(self, client: AsyncKeyspace) -> None:
        self.client = client
        self.__kvstore__ = client.__kvstore__.copy()
        self.__kvstore__.reconnects = False

    exchange = _forwarded_request(AsyncKeyspace.exchange)
    get = _forwarded_request(AsyncKeyspace.get)
    range = _forwarded_request(AsyncKeyspace.range)
    put = _forwarded_request(AsyncKeyspace.put)
    delete = _forwarded_request(AsyncKeyspace.delete)
    txn = _forwarded_request(AsyncKeyspace.txn)
    grant = _forwarded_request(AsyncKeyspace.grant)
    revoke = _forwarded_request(AsyncKeyspace.revoke)
    keep_alive_once = _forwarded_request(AsyncKeyspace.keep_alive_once)
    time_to_live = _forwarded_request(AsyncKeyspace.time_to_live)
    watch = _forwarded_factory(AsyncKeyspace.watch)
    lease = _forwarded_factory(AsyncKeyspace.lease)

    def scan(self, keys: Keys, **options: Any) -> AsyncScan:
        # Its pages are read after this call has returned.
        return AsyncKeyspace.until_closed(self.client).scan(keys, **options)

    def within(self, timeout_s: float) -> Self:
        return type(self)(self.client.within(timeout_s))
