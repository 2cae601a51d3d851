# Generated from async_recorded_client.py by tools/generate_sync_client.py; do not edit.
"""The base class of the recording blocking client, which chooses how a call is recorded.

The requests of an ordinary client are recorded on its connection, retries included. A subclass or
wrapper that has its own methods for keys and leases is called instead, and its results count.
"""

import inspect
import weakref
from collections.abc import Callable
from functools import wraps
from typing import TYPE_CHECKING, Any, Self, TypeVar, cast

from kvstore.check import Recorder
from kvstore.client import Client, Text
from kvstore.client.sync_core import Core
from kvstore.testing.sync_recorded_calls import RecordedCalls
from kvstore.testing.sync_tapped_connection import TappedConnection
from kvstore.testing.taps import Taps

Method = TypeVar("Method", bound=Callable[..., Any])
_CUSTOMIZABLE = (
    *("get", "range", "put", "delete", "txn", "compact", "exchange"),
    *("grant", "revoke", "keep_alive_once", "time_to_live"),
)


def _customizable(method: Method) -> Method:
    """Return a method that runs the given client's own version of `method`, if it may have one."""

    @wraps(method)
    def call(self: "RecordedClient", /, *arguments: Any, **options: Any) -> Any:
        core: Core | None = vars(self).get("__kvstore__")
        # Recipes repeat requests, which a history explains only if it has each of them.
        if not self._is_custom or (core is not None and core.is_called_by_recipe):
            return method(self, *arguments, **options)
        recorded = RecordedCalls(self._given, self._taps, core.key_prefix if core else b"")
        return getattr(recorded, method.__name__)(*arguments, **options)

    return cast("Method", call)


def _overrides(client: object, name: str) -> bool:
    return inspect.getattr_static(client, name, None) is not getattr(Client, name)


class RecordedClient(Client):
    """A `Client` that shares the connections of another, and records what it does."""

    def __init__(
        self,
        client: Client,
        recorder: Recorder,
        name: str,
        *,
        endpoint: str = "",
        has_revisions: bool = True,
    ) -> None:
        self.name = name
        self.recorder = recorder
        self._taps = Taps(recorder, name, endpoint, has_revisions)
        is_recorded = isinstance(client, RecordedClient)
        self._given: Any = cast("Self", client)._given if is_recorded else client  # noqa: SLF001
        self._is_custom = any(_overrides(self._given, method) for method in _CUSTOMIZABLE)
        core = getattr(client, "__kvstore__", None)
        if isinstance(core, Core):  # a wrapper may hide its client
            self.__kvstore__ = core.bound_to(TappedConnection(core.connection, self._taps))
            # The second case is a wrapper around the owner.
            if core.is_owned_by(client) or getattr(core.owner(), "__kvstore__", None) is core:
                self.__kvstore__.owner = weakref.ref(self)

    get = _customizable(Client.get)
    range = _customizable(Client.range)
    put = _customizable(Client.put)
    delete = _customizable(Client.delete)
    txn = _customizable(Client.txn)
    compact = _customizable(Client.compact)
    grant = _customizable(Client.grant)
    revoke = _customizable(Client.revoke)
    keep_alive_once = _customizable(Client.keep_alive_once)
    time_to_live = _customizable(Client.time_to_live)

    if not TYPE_CHECKING:  # type checkers would accept any misspelled name

        def __getattr__(self, name: str) -> Any:
            """Return an attribute that the given client adds."""
            if not name.startswith("_"):
                return getattr(self._given, name)
            if name == "__kvstore__":
                raise AttributeError(
                    f"only the calls on keys and leases of a {type(self._given).__name__} can be "
                    "recorded, because it is not a client: use the wrapper itself for the rest"
                )
            raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}")

    def within(self, timeout_s: float) -> Self:
        """Return a recording client with another timeout."""
        return self._derive(super().within(timeout_s), "within", timeout_s)

    def namespace(self, prefix: Text) -> Self:
        """Return a recording client for the keys under `prefix`."""
        return self._derive(super().namespace(prefix), "namespace", prefix)

    def until_closed(self) -> Self:
        """Return a recording client that raises `ClientClosed` after `close`."""
        return self._derive(super().until_closed(), "until_closed")

    def _derive(self, other: Self, method: str, *arguments: object) -> Self:
        if self._is_custom:
            other._given = getattr(self._given, method)(*arguments)
        return other

    def close(self) -> None:
        """Close this client, and the one that it records."""
        super().close()
        if self.__kvstore__.is_owned_by(self) and _overrides(self._given, "close"):
            self._given.close()
