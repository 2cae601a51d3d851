"""The internals of the asyncio client, kept apart so that a subclass may use any private name."""

import weakref
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Self, TypeVar

from google.protobuf.message import Message

from kvstore.client import namespacing
from kvstore.client.async_connection import AsyncConnection
from kvstore.client.calls import Call
from kvstore.client.compatibility import warn_caller
from kvstore.client.errors import ClientClosedWarning

Reply = TypeVar("Reply", bound=Message)
Result = TypeVar("Result")
Cleanup = Callable[[float], Awaitable[None]]
"""Takes a timeout in seconds."""

RECIPE_CONNECTION: ContextVar[AsyncConnection | None] = ContextVar("recipe", default=None)
"""The connection of the recipe whose call is passing through a client's methods."""


class AsyncCore:
    """The state of one client, in its attribute `__kvstore__`. A derived client has a copy."""

    def __init__(self, connection: AsyncConnection, owner: object) -> None:
        self.connection = connection
        self.timeout_s = connection.timing.timeout_s
        self.key_prefix = b""
        self.reconnects = True
        """Whether a call after `close` connects again."""
        self.reuses_leases = False
        self.owner = weakref.ref(owner)
        """The client that `within` and `namespace` derived this one from, or this one."""
        self.cleanups: dict[Cleanup, None] = {}
        """What `close` runs first, in the order of registration. Copies share them."""

    def copy(self) -> Self:
        """Return a core that shares the connection and the cleanups."""
        other = object.__new__(type(self))
        other.__dict__ = vars(self).copy()
        return other

    def bound_to(self, connection: AsyncConnection) -> "AsyncCore":
        """Return a copy with another connection."""
        other = object.__new__(AsyncCore)
        vars(other).update(vars(self), connection=connection)
        return other

    def is_owned_by(self, client: object) -> bool:
        """Whether closing `client` closes the connection."""
        owner = self.owner()
        return owner is client or owner is None

    @property
    def is_called_by_recipe(self) -> bool:
        return RECIPE_CONNECTION.get() is self.connection

    def usable_connection(self) -> AsyncConnection:
        """Return the connection for a call. Only a program's own calls outlive `close`."""
        connection = self.connection
        if not (connection.is_closed and self.reconnects) or self.is_called_by_recipe:
            return connection
        warn_caller(ClientClosedWarning())
        return connection.replacement()

    async def exchange(self, call: Call[Reply, Result]) -> Reply:
        """Send a call whose keys have the namespace's prefix, and remove that from the response."""
        reply = await self.usable_connection().exchange(call, self.timeout_s)
        if self.key_prefix:
            namespacing.remove_prefix(reply, self.key_prefix)
        return reply

    @contextmanager
    def on_close(self, cleanup: Cleanup) -> Iterator[None]:
        """Have a `close` during the block run `cleanup` while calls still work."""
        self.cleanups[cleanup] = None
        try:
            yield
        finally:
            del self.cleanups[cleanup]

    async def close(self) -> None:
        """Run the cleanups, and close the connection."""
        now = self.connection.clock.monotonic
        deadline = now() + self.connection.timing.connect_timeout_s
        try:
            # Newest first, so that no waiter is admitted because an older one has left.
            for cleanup in reversed(list(self.cleanups)):
                if (left_s := deadline - now()) > 0:
                    await cleanup(left_s)
        finally:
            await self.connection.close()
