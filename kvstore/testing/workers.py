"""The workers of one example of a consistency test: threads with recording clients."""

import asyncio
import inspect
import threading
from collections.abc import Awaitable, Callable, Mapping
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import ExitStack
from typing import Any, TypeVar

from kvstore.check import Recorder
from kvstore.client import AsyncClient, Client
from kvstore.testing.recording import AsyncRecordingClient, RecordingClient

Result = TypeVar("Result")


class Workers:
    """Each worker runs its actions in order. Those for asyncio share one event loop."""

    def __init__(self, recorder: Recorder, client_options: Mapping[str, Any]) -> None:
        self._recorder = recorder
        self._options = client_options
        self._threads: dict[str, ThreadPoolExecutor] = {}
        self._clients: dict[str, RecordingClient] = {}
        self._async_clients: dict[str, AsyncRecordingClient] = {}
        self._loop: _LoopThread | None = None
        self._begun: dict[Future[Any], str] = {}

    def begin(self, name: str, action: Callable[[RecordingClient], Result]) -> Future[Result]:
        """Queue an action that takes the worker's blocking client."""
        if name not in self._clients:
            plain = Client(**self._options).until_closed()
            self._clients[name] = RecordingClient(plain, self._recorder, name)
        client = self._clients[name]

        def run() -> Result:
            result = action(client)
            if inspect.iscoroutine(result):
                result.close()
                raise TypeError("the action returned a coroutine: use begin_async or do_async")
            return result

        return self._submit(name, run)

    def begin_async(
        self, name: str, action: Callable[[AsyncRecordingClient], Awaitable[Result]]
    ) -> Future[Result]:
        """Queue an action that takes the worker's asyncio client."""
        loop = self._loop = self._loop or _LoopThread()

        async def run() -> Result:
            if name not in self._async_clients:
                client = AsyncClient(**self._options).until_closed()
                self._async_clients[name] = AsyncRecordingClient(client, self._recorder, name)
            result = action(self._async_clients[name])
            if not inspect.isawaitable(result):
                raise TypeError("the action is not an `async def`: make it one, or use begin or do")
            return await result

        return self._submit(name, lambda: loop.run(run))

    def wait(self, timeout_s: float) -> list[str]:
        """Wait for the queued actions; return the workers that are still busy after the timeout."""
        _, pending = wait(self._begun, timeout_s)
        return sorted({self._begun[future] for future in pending})

    def take_errors(self) -> list[BaseException]:
        """Forget the actions that have finished, and return what they raised."""
        finished = [future for future in self._begun if future.done()]
        for future in finished:
            del self._begun[future]
        errors = (future.exception() for future in finished if not future.cancelled())
        taken = [error for error in errors if error is not None]
        while self._loop is not None and self._loop.failed_assertions:
            taken.append(self._loop.failed_assertions.pop(0))
        return taken

    def close(self) -> None:
        """Drop the queued actions, and end those in progress by closing their clients."""
        with ExitStack() as stack:
            for thread in self._threads.values():
                thread.shutdown(wait=False, cancel_futures=True)
            if (loop := self._loop) is not None:
                stack.callback(loop.close)
                for async_client in [*self._async_clients.values()]:
                    stack.callback(loop.run, async_client.close)
            for client in self._clients.values():
                stack.callback(client.close)

    def _submit(self, name: str, run: Callable[[], Result]) -> Future[Result]:
        if name not in self._threads:
            self._threads[name] = ThreadPoolExecutor(max_workers=1, thread_name_prefix=name)
        future = self._threads[name].submit(run)
        self._begun[future] = name
        return future


class _LoopThread:
    """An event loop on its own thread. Closing it cancels the tasks that are left."""

    def __init__(self) -> None:
        self._loop = asyncio.new_event_loop()
        self._loop.set_exception_handler(self._on_exception)
        self.failed_assertions: list[AssertionError] = []
        """Those of callbacks and of tasks that nobody awaits, which asyncio would only log."""
        self._stopping = asyncio.Event()
        self._thread = threading.Thread(target=self._serve, name="kvstore-workers", daemon=True)
        self._thread.start()

    def run(self, function: Callable[[], Awaitable[Result]]) -> Result:
        async def awaited() -> Result:
            return await function()

        return asyncio.run_coroutine_threadsafe(awaited(), self._loop).result()

    def close(self) -> None:
        self._loop.call_soon_threadsafe(self._stopping.set)
        self._thread.join()

    def _on_exception(self, loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        if isinstance(error := context.get("exception"), AssertionError):
            self.failed_assertions.append(error)
        loop.default_exception_handler(context)

    def _serve(self) -> None:
        with asyncio.Runner(loop_factory=lambda: self._loop) as runner:
            runner.run(self._stopping.wait())
