"""The interface between the server and its filters: metrics, audit log, report and faults."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple

from aiohttp import web

from kvstore_kube.apiserver.request.info import RequestInfo
from kvstore_kube.apiserver.request.user import User

_ADMISSIONS_MAX = 1000
"""A deletecollection has some for each object."""
Lines = AsyncIterator[bytes]
"""The chunks of a watch, each of whole lines."""


class Admission(NamedTuple):
    """A phase of admission, or the call of a webhook in it."""

    phase: str
    """`admit` or `validate`."""
    operation: str
    webhook: str
    is_rejected: bool


@dataclass(slots=True, eq=False)
class Exchange:
    """One request, and what has become known about it while it is served."""

    http: web.BaseRequest
    info: RequestInfo
    authenticated: User | None = None
    """The owner of the credentials; None if authentication failed."""
    user: User | None = None
    """The user after impersonation; None if that or authentication failed."""
    failure: Exception | None = None
    """Why there is no `user`. It is raised inside the filters, so that they see the response."""
    annotations: dict[str, str] = field(default_factory=dict)
    """For the audit event."""
    admissions: list[tuple[Admission, float]] = field(default_factory=list)
    """With their durations in seconds, for the metrics."""
    on_stream: list[Callable[[web.StreamResponse], None]] = field(default_factory=list)
    """Called before the headers are sent, if the handler streams its response."""
    relay: Callable[[Lines], Lines] | None = None
    """Stands between a watch and its client."""

    def identified(self) -> User:
        """Return `user`, or raise `failure`."""
        if self.failure is not None:
            raise self.failure
        assert self.user is not None
        return self.user


Handler = Callable[[Exchange], Awaitable[web.StreamResponse]]
_current: ContextVar[Exchange | None] = ContextVar("exchange", default=None)


class Filter:
    """Base class of filters. They run after authentication, and outside flow control."""

    async def around(self, proceed: Handler, exchange: Exchange) -> web.StreamResponse:
        """Return the response, normally that of `proceed`, which renders errors as a Status."""
        return await proceed(exchange)

    async def serve(self, exchange: Exchange) -> web.StreamResponse | None:
        """Serve an authorized non-resource request; return None if the path is not this filter's.

        Raises:
            ApiError: the request failed.
        """


async def filtered(
    exchange: Exchange, filters: Sequence[Filter], handler: Handler
) -> web.StreamResponse:
    """Run `handler` inside the filters, of which the first is the outermost."""
    for request_filter in reversed(filters):
        handler = partial(request_filter.around, handler)
    token = _current.set(exchange)
    try:
        return await handler(exchange)
    finally:
        _current.reset(token)


def current() -> Exchange | None:
    """Return the exchange that this task serves; None in the server's background tasks."""
    return _current.get()


def annotate(key: str, value: str) -> None:
    """Add an annotation to the audit event of the current request. The first value is kept."""
    if (exchange := _current.get()) is not None:
        exchange.annotations.setdefault(key, value)


@contextmanager
def timed(phase: str, operation: str, webhook: str = "") -> Iterator[None]:
    """Add the block to the admissions of the current request; an exception is a rejection."""
    exchange, now = _current.get(), asyncio.get_running_loop().time
    began, is_rejected = now(), True
    try:
        yield
        is_rejected = False
    finally:
        if exchange is not None and len(exchange.admissions) < _ADMISSIONS_MAX:
            admission = Admission(phase, operation, webhook, is_rejected)
            exchange.admissions.append((admission, now() - began))


class ObservedRequest(web.BaseRequest):
    """A request that calls `Exchange.on_stream`."""

    async def _prepare_hook(self, response: web.StreamResponse) -> None:
        # aiohttp offers this as a signal only with `web.Application`, whose router we do not need.
        if (exchange := _current.get()) is not None:
            for callback in exchange.on_stream:
                callback(response)
