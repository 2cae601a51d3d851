"""A process with one worker per action, which can be paused like a real application.

It prints each operation as a line of JSON. A line of input stops the workers, and an empty line of
output confirms that. The client stays open until the input ends, so a leaked lease stays alive.
"""

import asyncio
import dataclasses
import json
import os
import re
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import TypeVar

from kvstore.check import Operation, Outcome
from kvstore.client import AsyncClient, Client, Timing
from kvstore.testing.chaos.recipes.async_worker import AsyncWorker
from kvstore.testing.chaos.recipes.plan import Action, process_name, uses_asyncio
from kvstore.testing.chaos.recipes.sync_worker import Worker

TIMING = Timing(timeout_s=3.0)
_PAUSE_S = 0.6
"""A worker's mean pause between attempts."""
_CANCEL_CHANCE = 0.3
_PROGRAM = f"from {__name__} import main; main()"
_COMPLAINT = re.compile(r".*(Traceback|Warning:|never retrieved|destroyed but).*")
_OUTPUT_LOCK = threading.Lock()

Running = TypeVar("Running")


class WorkerProcess:
    """Starts and controls such a process."""

    def __init__(
        self,
        number: int,
        seed: int,
        endpoints: Sequence[str],
        log_file: Path,
        record: Callable[[Operation], None],
    ) -> None:
        self.name = process_name(number)
        self.has_stopped = False
        """Whether all workers have stopped, and all of their operations are recorded."""
        self._record = record
        self._log_file = log_file
        with log_file.open("wb") as log:
            self._process = subprocess.Popen(
                [
                    sys.executable,
                    "-P",
                    "-Wdefault::ResourceWarning",
                    "-c",
                    _PROGRAM,
                    str(number),
                    str(seed),
                    *endpoints,
                ],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                start_new_session=True,
            )
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    @property
    def problems(self) -> Iterator[str]:
        """What went wrong outside the workers' operations, such as in a background task."""
        if (code := self._process.poll()) is not None:
            yield f"{self.name} exited with status {code}"
        if complaint := _COMPLAINT.search(self._log_file.read_text("utf-8", "replace")):
            yield f"{self.name} printed {complaint[0]!r}; see {self._log_file}"

    def pause(self) -> None:
        """Suspend the process with SIGSTOP."""
        self._process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        """Resume the process after `pause`."""
        self._process.send_signal(signal.SIGCONT)

    def stop_workers(self) -> None:
        """Tell the workers to stop after their current attempts."""
        assert self._process.stdin is not None
        if self._process.poll() is None:
            os.write(self._process.stdin.fileno(), b"\n")

    def close(self) -> None:
        """Kill the process."""
        with self._process:
            self._process.kill()
            self._reader.join()

    def _read(self) -> None:
        assert self._process.stdout is not None
        for line in self._process.stdout:
            if line == b"\n":
                self.has_stopped = True
            elif line.endswith(b"\n"):  # otherwise it was cut off by the kill
                fields = json.loads(line)
                self._record(Operation(**{**fields, "outcome": Outcome(fields["outcome"])}))


def _print(line: str) -> None:
    with _OUTPUT_LOCK:
        sys.stdout.write(line + "\n")
        sys.stdout.flush()


def _print_operation(operation: Operation) -> None:
    fields = dataclasses.fields(operation)
    _print(json.dumps({field.name: getattr(operation, field.name) for field in fields}))


def _wait_for_line() -> None:
    """Wait for a line of input. Without one the run is gone, and the workers may never stop."""
    if not sys.stdin.readline():
        os._exit(0)


def _stop_in_order(
    running: Sequence[tuple[Worker | AsyncWorker, Running]],
) -> Iterator[Running]:
    """Stop the workers, and yield what to wait for. An observer needs another leader to notice."""
    for is_observer in (True, False):
        group = [pair for pair in running if (pair[0].action is Action.OBSERVE) == is_observer]
        for worker, _ in group:
            worker.stopping.set()
        yield from (activity for _, activity in group)


def _run_threads(number: int, seed: int, endpoints: Sequence[str]) -> None:
    def repeat(worker: Worker) -> None:
        while not worker.stopping.is_set():
            worker.attempt()
            worker.rest(_PAUSE_S)

    with Client(endpoints, timing=TIMING) as client:
        workers = [
            Worker(client, action, process=number, seed=seed, record=_print_operation)
            for action in Action
        ]
        running = [(worker, threading.Thread(target=repeat, args=(worker,))) for worker in workers]
        for _, thread in running:
            thread.start()
        _wait_for_line()
        for thread in _stop_in_order(running):
            thread.join()
        _print("")
        _wait_for_line()


async def _repeat_with_cancellations(worker: AsyncWorker, group: asyncio.TaskGroup) -> None:
    """Cancel some attempts after 0.1 ms to 1 s, and some of those again during their cleanup."""
    rng = worker.rng
    while not worker.stopping.is_set():
        attempt = group.create_task(worker.attempt())
        while not attempt.done() and rng.random() < _CANCEL_CHANCE:
            await asyncio.wait([attempt], timeout=10 ** rng.uniform(-4, 0))
            attempt.cancel()
        await asyncio.wait([attempt])
        await worker.rest(_PAUSE_S)


async def _run_tasks(number: int, seed: int, endpoints: Sequence[str]) -> None:
    async with AsyncClient(endpoints, timing=TIMING) as client, asyncio.TaskGroup() as group:
        workers = [
            AsyncWorker(client, action, process=number, seed=seed, record=_print_operation)
            for action in Action
        ]
        running = [
            (worker, group.create_task(_repeat_with_cancellations(worker, group)))
            for worker in workers
        ]
        await asyncio.to_thread(_wait_for_line)
        for task in _stop_in_order(running):
            await task
        _print("")
        await asyncio.to_thread(_wait_for_line)


def main() -> None:
    """Run the workers of the process that `WorkerProcess` has started."""
    number, seed, endpoints = int(sys.argv[1]), int(sys.argv[2]), sys.argv[3:]
    if uses_asyncio(number):
        asyncio.run(_run_tasks(number, seed, endpoints))
    else:
        _run_threads(number, seed, endpoints)
