# Generated from async_recipe_client.py by tools/generate_sync_client.py; do not edit.
"""The client as its recipes see it. They run in the background, and have to end with `close`."""

import copy
from collections.abc import Callable
from contextvars import copy_context
from typing import Any, Self, TypeVar, cast

from kvstore.client.keys import Keys
from kvstore.client.sync_core import RECIPE_CONNECTION
from kvstore.client.sync_keyspace import Keyspace
from kvstore.client.sync_scan import Scan

Method = TypeVar("Method", bound=Callable[..., Any])
_READ_BY_RECIPES = ("clock", "key_prefix", "timeout_s")


def for_recipes(client: Keyspace) -> Keyspace:
    """Return a client that never reconnects, and calls the methods that `client` overrides."""
    core = client.__kvstore__
    if (connection := core.usable_connection()) is not core.connection:
        client = copy.copy(client)
        client.__kvstore__ = core.bound_to(connection)
    view = _RecipeClient(client)
    if vars(client).keys().isdisjoint(_READ_BY_RECIPES):
        return view
    # A subclass with a prefix or a timeout of its own means something else by its methods too.
    plain = object.__new__(Keyspace)
    plain.__kvstore__ = view.__kvstore__
    return plain


def _forwarded_request(method: Method) -> Method:
    def call(self: "_RecipeClient", /, *arguments: Any, **options: Any) -> Any:
        before = RECIPE_CONNECTION.get()
        try:
            RECIPE_CONNECTION.set(self.__kvstore__.connection)
            return getattr(self.client, method.__name__)(*arguments, **options)
        finally:
            RECIPE_CONNECTION.set(before)

    return cast("Method", call)


def _forwarded_factory(method: Method) -> Method:
    def call(self: "_RecipeClient", /, *arguments: Any, **options: Any) -> Any:
        context = copy_context()
        context.run(RECIPE_CONNECTION.set, self.__kvstore__.connection)
        return context.run(getattr(self.client, method.__name__), *arguments, **options)

    return cast("Method", call)


class _RecipeClient(Keyspace):
    """Calls the program's own object, so that what its methods assign stays with it."""

    def __init__(self, client: Keyspace) -> None:
        self.client = client
        self.__kvstore__ = client.__kvstore__.copy()
        self.__kvstore__.reconnects = False

    exchange = _forwarded_request(Keyspace.exchange)
    get = _forwarded_request(Keyspace.get)
    range = _forwarded_request(Keyspace.range)
    put = _forwarded_request(Keyspace.put)
    delete = _forwarded_request(Keyspace.delete)
    txn = _forwarded_request(Keyspace.txn)
    grant = _forwarded_request(Keyspace.grant)
    revoke = _forwarded_request(Keyspace.revoke)
    keep_alive_once = _forwarded_request(Keyspace.keep_alive_once)
    time_to_live = _forwarded_request(Keyspace.time_to_live)
    watch = _forwarded_factory(Keyspace.watch)
    lease = _forwarded_factory(Keyspace.lease)

    def scan(self, keys: Keys, **options: Any) -> Scan:
        # Its pages are read after this call has returned.
        return Keyspace.until_closed(self.client).scan(keys, **options)

    def within(self, timeout_s: float) -> Self:
        return type(self)(self.client.within(timeout_s))
