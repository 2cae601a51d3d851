"""Requests that wait, before any handler has seen them, until their member can serve them."""

from collections.abc import Callable
from functools import partial
from typing import Final

from kvstore.base.errors import RpcError
from kvstore.base.limits import KIB, MIB
from kvstore.member.interfaces import Scheduler
from kvstore.rpc.steps import run_step, step_soon

_BYTES_MAX: Final = 16 * MIB
_REQUEST_OVERHEAD_BYTES: Final = 4 * KIB

Ended = Callable[[RpcError | None], None]
"""Called with None if the request may be served now. If it raises, it gets the resulting error."""


class HeldRequests:
    """A bounded set of waiting requests."""

    def __init__(self, scheduler: Scheduler, timeout: type[RpcError]) -> None:
        """`timeout` is the error of a request that has waited long enough, or finds no room."""
        self._scheduler = scheduler
        self._timeout = timeout
        self._sizes: dict[Ended, int] = {}
        self._bytes = 0

    def hold(self, ended: Ended, *, wait_s: float, size_bytes: int = 0) -> None:
        """Call `ended` at the next `release_all`, or after `wait_s`."""
        size_bytes += _REQUEST_OVERHEAD_BYTES
        if self._bytes + size_bytes > _BYTES_MAX:
            # Not from here: the wire layer is in the middle of parsing this request's connection.
            step_soon(self._scheduler, partial(ended, self._timeout()), ended)
            return
        self._sizes[ended] = size_bytes
        self._bytes += size_bytes
        self._scheduler.later(wait_s, partial(self._release, ended, self._timeout()))

    def release_all(self, error: RpcError | None = None) -> None:
        """End every wait, in the order of arrival."""
        for ended in list(self._sizes):
            self._release(ended, error)

    def _release(self, ended: Ended, error: RpcError | None) -> None:
        if ended in self._sizes:
            self._bytes -= self._sizes.pop(ended)
            run_step(partial(ended, error), ended)
