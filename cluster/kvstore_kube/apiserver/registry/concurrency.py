"""What a write does about other writers, and about the deadline of its request."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from typing import Protocol, TypeVar

from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.request.offloading import weigh
from kvstore_kube.apiserver.storage.entries import LockedEntry
from kvstore_kube.apiserver.storage.store import Modified, Stored

logger = logging.getLogger(__name__)

Result_co = TypeVar("Result_co", covariant=True)


class Attempt(Protocol[Result_co]):
    """One try at a conditional write."""

    async def __call__(self, current: Stored, *, is_fresh: bool) -> Result_co | None:
        """Return the result, or None to be called again with a value from the store.

        Raises:
            Modified: `current` is out of date.
        """
        ...


async def retrying(call: RegistryCall, attempt: Attempt[Result_co]) -> Result_co:
    """Call `attempt` with the cached object, and again after each conflict, until cancelled.

    Writers that have had a conflict take turns, so that n of them need about 2n attempts rather
    than n²/2. A first attempt never waits, for example for another request's slow webhook.

    Raises:
        ApiError: 404.
    """
    context, key = call.context, call.key
    entry = context.cache.get(key)
    if entry is None or isinstance(entry, LockedEntry):
        current, is_fresh = await context.store.get(key), True
    else:
        current, is_fresh = Stored(entry.key, entry.value, entry.revision), False
    lock = None
    async with AsyncExitStack() as held:
        while current is not None:
            if lock is None:  # never wait for a turn while holding the lock: that could deadlock
                call.size_bytes = max(call.size_bytes, await weigh(current.value))
            try:
                if (result := await attempt(current, is_fresh=is_fresh)) is not None:
                    return result
                current = await context.store.get(key)
            except Modified as newer:
                current = newer.current
                if lock is None:
                    lock = context.retry_locks.setdefault(key, asyncio.Lock())
                    must_wait = lock.locked()
                    await held.enter_async_context(lock)
                    if must_wait:
                        current = await context.store.get(key)
            is_fresh = True
    raise call.not_found()


async def uninterrupted(call: RegistryCall, write: Callable[[], Awaitable[Result_co]]) -> Result_co:
    """Return the result of `write`, which runs to its end even if the request times out.

    Otherwise a Service could be deleted without its address being released, or the reverse.
    """
    if call.context.tasks is None or call.resource.is_custom:
        return await write()  # a custom object holds nothing, and may wait for a conversion webhook
    outcome: asyncio.Future[Result_co] = asyncio.get_running_loop().create_future()

    async def run() -> None:
        try:
            result = await write()
        except Exception as error:
            if outcome.cancelled():
                logger.warning("a write failed after its request", extra={"error": repr(error)})
            else:
                outcome.set_exception(error)
        else:
            if not outcome.cancelled():
                outcome.set_result(result)

    call.context.tasks.create_task(run()).add_done_callback(lambda _: outcome.cancel())
    return await outcome
