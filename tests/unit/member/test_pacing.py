"""A leader that is busy with reads leaves pauses between entries, while these gather writes."""

import asyncio
from collections.abc import Callable
from pathlib import Path

import pytest

from kvstore.member.loop.pacing import FIRST_PART_S, REST_S, SECOND_PART_S, Pacing
from kvstore.wire.pb import rpc_pb2
from tests.support.fast_paths import needs_fast_paths
from tests.support.hot_path import HotPath
from tests.support.manual_clock import ManualClock

PAUSE_S = FIRST_PART_S + SECOND_PART_S


class Leader(ManualClock):
    """The clock, the timers and the waiting writes of a leader."""

    def __init__(self) -> None:
        super().__init__()
        self.waiting_bytes = self.turns = 0
        self._timers: list[tuple[float, Callable[[], None]]] = []
        self.pacing = Pacing(
            clock=self, scheduler=self, waiting_bytes=lambda: self.waiting_bytes, go_on=self._turn
        )

    def soon(self, action: Callable[[], None]) -> None:
        self.later(0.0, action)

    def later(self, delay_s: float, action: Callable[[], None]) -> None:
        self._timers.append((delay_s, action))

    def pauses(
        self, *, after_s: float = 0.002, reads: int = 500, writes: int = 20, came: tuple[int, int]
    ) -> bool:
        """Begin an entry; if a pause follows, so many bytes of writes come in its two parts."""
        self.now += after_s
        self.waiting_bytes = 0
        self.pacing.reads += reads
        self.pacing.note_entry(writes)
        if not self.pacing.is_pausing:
            assert not self._timers
            return False
        for part_bytes in came:
            assert self.pacing.is_pausing
            delay_s, action = self._timers.pop()
            self.now += delay_s
            self.waiting_bytes += part_bytes
            action()
        return True

    def _turn(self) -> None:
        assert not self.pacing.is_pausing
        self.turns += 1


def test_pauses_go_on_while_writes_come_all_the_time() -> None:
    leader = Leader()
    for _ in range(100):
        assert leader.pauses(came=(600, 400))
    assert leader.turns == 100
    assert leader.now == pytest.approx(100 * (0.002 + PAUSE_S))


@pytest.mark.parametrize(
    ("after_s", "reads", "writes"),
    [(0.002, 500, 1), (0.002, 500, 200), (0.002, 40, 5), (10.0, 5000, 20)],
    ids=["a lone writer", "many writes", "few reads", "many reads in a long time"],
)
def test_other_loads_have_no_pause(after_s: float, reads: int, writes: int) -> None:
    assert not Leader().pauses(after_s=after_s, reads=reads, writes=writes, came=(600, 400))


@pytest.mark.parametrize("came", [(1000, 0), (0, 1000), (0, 0)])
def test_clients_that_only_write_lose_little_time(came: tuple[int, int]) -> None:
    leader = Leader()
    pauses = sum(leader.pauses(came=came) for _ in range(5000))
    assert 0 < pauses * PAUSE_S < 0.03 * leader.now


def test_one_pause_in_vain_is_forgiven_and_a_rest_ends() -> None:
    leader = Leader()
    for came in [(600, 400), (0, 0)] * 3 + [(0, 0)]:
        assert leader.pauses(came=came)
    assert not leader.pauses(came=(600, 400))
    assert not leader.pauses(after_s=REST_S, came=(600, 400))
    assert leader.pauses(came=(600, 400))
    assert leader.pauses(came=(600, 400))


@needs_fast_paths
def test_puts_of_a_pause_share_an_entry_and_reads_are_answered_meanwhile(tmp_path: Path) -> None:
    put = "/etcdserverpb.KV/Put", [rpc_pb2.PutRequest(key=b"k", value=b"v").SerializeToString()] * 4
    read = "/etcdserverpb.KV/Range", [rpc_pb2.RangeRequest(key=b"k").SerializeToString()] * 200

    async def run() -> None:
        path = HotPath(tmp_path)
        await path.start()
        member = path.member

        async def send(*calls: tuple[str, list[bytes]]) -> None:
            """Send one after the other, so quickly that no timer ends in between."""
            for requests in [path.requests(*call) for call in calls]:
                path.connection.data_received(requests)
                for _ in range(20):
                    await asyncio.sleep(0)

        await send(read, put)  # the clock stands from here on: any reads are many a second
        path.scheduler.end_round()
        entries = member.consensus.last_index
        await send(read, put, put, read, put)
        assert member.consensus.last_index == entries + 1
        assert member.meters.counts.ranges == 600
        assert member.proposals.unanswered == 8

        path.scheduler.end_round()
        path.scheduler.end_round()
        await path.round(b"")
        assert member.consensus.last_index == entries + 2
        assert member.keyspace.revision == 1 + 16
        await path.close()

    asyncio.run(run())
