"""A real member on LMDB whose clock advances with the work it does, not with real time."""

import asyncio
import tracemalloc
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from kvstore.base.limits import KIB, Limits
from kvstore.mvcc import Store
from tests.support.rpc.hot_path import CallResponse, HotPath
from tests.support.storage.counting_backend import Work, counting

RECORDS_PER_SLICE: Final = 500
"""The amount of work that takes `Limits.slice_s` on the member's clock."""


@dataclass
class Cost:
    """The cost of some calls. Work is counted in records, plus one for each KiB."""

    work: int = 0
    longest_step: int = 0
    """The maximum work in one loop iteration."""
    memory_bytes: int = 0
    """The peak of Python's allocations, relative to the start."""
    response_bytes: int = 0


class _TimedWork(Work):
    def __init__(self, member: HotPath) -> None:
        super().__init__()
        self._member = member
        self._record_s = member.member.config.limits.slice_s / RECORDS_PER_SLICE

    def count(self, records: int, value_bytes: int) -> None:
        super().count(records, value_bytes)
        self._member.clock.advance((records + value_bytes / KIB) * self._record_s)


class MeteredMember(HotPath):
    """A `HotPath` that counts the records that its storage engine handles."""

    def __init__(self, directory: Path, *, limits: Limits | None = None) -> None:
        super().__init__(directory, limits=limits)
        self.work = _TimedWork(self)

    async def start(self) -> None:
        await super().start()
        self.scheduler.end_round()
        machine = self.member.machine
        machine.backend = counting(machine.backend, self.work)
        machine.store = Store(machine.backend)
        self.member.keyspace.changed()

    async def measure(self, path: str, messages: list[bytes]) -> tuple[list[CallResponse], Cost]:
        """Send the calls in one read. The client reads immediately, and discards the bodies."""
        first, requests = self._next_stream, self.requests(path, messages)
        responses = {first + 2 * number: CallResponse() for number in range(len(messages))}
        cost = Cost()
        self.socket.received.clear()
        self.work.take()
        tracemalloc.start()
        try:
            self.connection.data_received(requests)
            while self._open_streams or self.socket.received:
                assert self._failure is None, self._failure
                self._record_step(cost, responses)
                if path.endswith("/Compact") and self.member.machine.backend.needs_checkpoint:
                    self.node.housekeeping.tick()  # nothing else starts the one that it waits for
                self.scheduler.end_round()
                await asyncio.sleep(0)
            await asyncio.sleep(0)  # writes the last responses
            self._record_step(cost, responses)
            cost.memory_bytes = tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()
        return list(responses.values()), cost

    def _record_step(self, cost: Cost, responses: dict[int, CallResponse]) -> None:
        done = self.work.take()
        work = done.records + done.value_bytes // KIB
        cost.work += work
        cost.longest_step = max(cost.longest_step, work)
        for stream, part in self._responses(bytes(self.socket.received)).items():
            if stream in responses:
                responses[stream].headers |= part.headers
                cost.response_bytes += len(part.body)
        self.socket.received.clear()
