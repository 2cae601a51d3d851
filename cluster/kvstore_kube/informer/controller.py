"""Takes keys from a queue and reconciles them, with several workers."""

import asyncio
import logging
from abc import ABC, abstractmethod
from collections.abc import Iterable

from kvstore.base.clock import Clock, SystemClock
from kvstore_kube.informer.api import ApiError, Unreachable, is_conflict
from kvstore_kube.informer.informers import Informers, SharedInformers
from kvstore_kube.informer.store import key_of
from kvstore_kube.informer.work_queue import WorkQueue
from kvstore_kube.kube_api.resource import Resource

logger = logging.getLogger(__name__)


class Controller(ABC):
    """A level-triggered control loop that drives each key's actual state to its desired state.

    `reconcile` reads from stores and writes through the API. It may be called at any time and any
    number of times, but never concurrently for the same key. It may raise the API's errors.
    """

    name: str = ""
    workers: int = 2

    def __init__(self, clock: Clock | None = None) -> None:
        self.clock = clock or SystemClock()
        self.queue = WorkQueue()
        self._wake = asyncio.Event()

    @abstractmethod
    async def reconcile(self, key: str) -> None:
        """Drive the objects identified by `key` to their desired state."""

    def enqueue(self, key: str) -> None:
        """Queue `key` for reconciliation."""
        self.queue.add(key)
        self._wake.set()

    def enqueue_after(self, key: str, delay_s: float) -> None:
        """Queue `key` for reconciliation in `delay_s` seconds."""
        self.queue.add_at(key, self.clock.monotonic() + delay_s)
        self._wake.set()

    def follow(self, informers: Informers, resource: Resource) -> None:
        """Enqueue the key of every object of `resource` that changes."""
        informers.subscribe(resource, lambda change: self.enqueue(key_of(change.object)))

    def reconciled(self, key: str, error: Exception | None) -> None:
        """Record the result of `reconcile`, and requeue a failed key with exponential backoff.

        The cause, such as a quota or a webhook, may go away without any change to the object.
        """
        if error is None:
            self.queue.forget(key)
        else:
            # `_work` has logged any other error, with its traceback.
            if isinstance(error, Unreachable) or (
                isinstance(error, ApiError) and not is_conflict(error)
            ):
                _log(self.name or type(self).__name__, key, error)
            self.queue.retry(key, self.clock.monotonic())
        self.queue.done(key)
        self._wake.set()

    async def run(self) -> None:
        """Run the workers until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            for _ in range(self.workers):
                tasks.create_task(self._work())

    async def _work(self) -> None:
        while True:
            key = self.queue.take(self.clock.monotonic())
            if key is None:
                await self._wait_for_work()
                continue
            try:
                await self.reconcile(key)
            except (ApiError, Unreachable) as error:
                self.reconciled(key, error)
            except Exception as error:  # a bug triggered by one object must not stop the others
                logger.exception(
                    "reconcile of %s failed", key, extra={"controller": self.name, "key": key}
                )
                self.reconciled(key, error)
            else:
                self.reconciled(key, None)

    async def _wait_for_work(self) -> None:
        self._wake.clear()
        due = self.queue.next_due()
        try:
            async with asyncio.timeout(None if due is None else due - self.clock.monotonic()):
                await self._wake.wait()
        except TimeoutError:
            return


async def run_controllers(
    controllers: Iterable[Controller], *, informers: SharedInformers | None = None
) -> None:
    """Run controllers until cancelled.

    `informers` are run too, and sync first. Without them, that is the caller's task.
    """
    async with asyncio.TaskGroup() as tasks:
        if informers is not None:
            tasks.create_task(informers.run())
            await informers.synced()
        for controller in controllers:
            tasks.create_task(controller.run())


def _log(name: str, key: str, error: Exception) -> None:
    extra = {"controller": name, "key": key, "error": str(error)}
    logger.warning(
        "%s: reconcile of %s failed and will be retried: %s", name, key, error, extra=extra
    )
