from collections.abc import Callable

from kvstore.base.errors import (
    ApplyTooSlow,
    ReadLeaderChanged,
    ReadTimedOut,
    RpcError,
    Stopped,
)
from kvstore.base.ids import LogIndex
from kvstore.member.loop.reads import Reads
from kvstore.raft.consensus import ReadIndexCallback


class Rounds:
    """A fake of Raft that collects the requested rounds."""

    def __init__(self) -> None:
        self.requested: list[ReadIndexCallback] = []

    def read_index(self, callback: ReadIndexCallback) -> None:
        self.requested.append(callback)


class World:
    def __init__(self) -> None:
        self.rounds = Rounds()
        self.applied = LogIndex(0)
        self.steps: list[Callable[[], None]] = []
        self.iterations = 0
        self.confirmed: list[int] = []
        self.reads = Reads(
            self.rounds.read_index,
            lambda: self.applied,
            links=self,  # type: ignore[arg-type]
            scheduler=self,
            schedule_iteration=self.schedule_iteration,
            flush_responses=lambda: self.sent.append(len(self.completed)),
            round_confirmed=lambda: self.confirmed.append(len(self.rounds.requested)),
        )
        self.completed: dict[str, RpcError | None] = {}
        self.sent: list[int] = []
        """The number of completed reads at each early flush."""

    def flush(self) -> None:
        """Do nothing: there are no peers."""

    def soon(self, action: Callable[[], None]) -> None:
        self.steps.append(action)

    def later(self, delay_s: float, action: Callable[[], None]) -> None:
        raise AssertionError("reads wait for no timer")

    def schedule_iteration(self) -> None:
        self.iterations += 1

    def join(self, name: str, deadline: float = 10.0) -> None:
        self.reads.join(self.read(name), deadline=deadline)

    def read(self, name: str) -> Callable[[RpcError | None], None]:
        def completed(error: RpcError | None) -> None:
            assert name not in self.completed, f"{name} completed twice"
            self.completed[name] = error

        return completed


def test_the_hook_is_called_once_per_confirmed_round() -> None:
    world = World()
    for number, result in enumerate((LogIndex(0), ReadLeaderChanged(), LogIndex(0))):
        world.join(f"first {number}")
        world.join(f"second {number}")
        world.reads.begin()
        world.rounds.requested[-1](result)
    assert world.confirmed == [1, 3]


def test_responses_are_flushed_while_many_reads_are_served() -> None:
    world = World()
    for number in range(150):
        world.join(str(number))
    world.reads.begin()
    world.rounds.requested[0](LogIndex(0))
    world.reads.serve()
    assert world.sent == [64, 128], "the rest is sent at the end of the loop's iteration"


def test_all_queued_reads_share_one_round() -> None:
    world = World()
    world.join("a")
    world.join("b")

    world.reads.begin()
    world.rounds.requested[0](LogIndex(0))
    world.reads.serve()

    assert len(world.rounds.requested) == 1
    assert world.completed == {"a": None, "b": None}


def test_reads_start_a_round_without_a_full_iteration() -> None:
    world = World()
    world.join("a")
    world.join("b")
    assert world.rounds.requested == []

    (step,) = world.steps
    step()
    world.rounds.requested[0](LogIndex(0))
    world.reads.advance()

    assert world.completed == {"a": None, "b": None}
    assert world.iterations == 0


def test_a_confirmed_read_whose_index_is_not_applied_schedules_an_iteration() -> None:
    world = World()
    world.join("a")
    world.reads.begin()
    world.rounds.requested[0](LogIndex(7))

    world.reads.advance()

    assert world.iterations == 1


def test_a_read_can_be_merged_into_until_its_round_starts_or_a_tick_passes() -> None:
    world = World()
    read = world.read("a")
    world.reads.join(read, deadline=10.0)
    assert world.reads.newest is read
    world.reads.expire(0.0)
    assert world.reads.newest is None

    world.join("b")
    world.reads.begin()
    assert world.reads.newest is None


def test_a_read_that_arrives_during_a_round_waits_for_the_next() -> None:
    """The round may have started before a write that the reader already knows of."""
    world = World()
    world.join("early")
    world.reads.begin()
    world.join("late")
    world.reads.begin()

    world.rounds.requested[0](LogIndex(0))
    world.reads.serve()

    assert world.completed == {"early": None}
    assert len(world.rounds.requested) == 1
    world.reads.begin()
    assert len(world.rounds.requested) == 2


def test_a_confirmed_read_waits_until_its_index_is_applied() -> None:
    world = World()
    world.join("a")
    world.reads.begin()
    world.rounds.requested[0](LogIndex(7))

    world.applied = LogIndex(6)
    world.reads.serve()
    assert world.completed == {}
    world.applied = LogIndex(7)
    world.reads.serve()

    assert world.completed == {"a": None}


def test_a_failed_round_passes_its_error_to_its_reads() -> None:
    world = World()
    world.join("a")
    world.reads.begin()

    world.rounds.requested[0](ReadLeaderChanged())

    assert isinstance(world.completed["a"], ReadLeaderChanged)


def test_a_result_after_the_deadline_of_its_round_is_ignored() -> None:
    world = World()
    world.join("a", deadline=5.0)
    world.reads.begin()

    world.reads.expire(5.0)
    world.join("b")
    world.reads.begin()
    world.rounds.requested[0](LogIndex(0))
    world.reads.serve()

    assert isinstance(world.completed["a"], ReadTimedOut)
    assert "b" not in world.completed


def test_a_timeout_while_waiting_for_apply_has_its_own_error() -> None:
    world = World()
    world.join("slow", deadline=5.0)
    world.reads.begin()
    world.rounds.requested[0](LogIndex(9))
    world.join("joining", deadline=5.0)

    world.reads.expire(5.0)

    assert isinstance(world.completed["slow"], ApplyTooSlow)
    assert isinstance(world.completed["joining"], ReadTimedOut)


def test_a_stop_fails_every_read_once() -> None:
    world = World()
    world.join("confirmed")
    world.reads.begin()
    world.rounds.requested[0](LogIndex(9))
    world.join("under way")
    world.reads.begin()
    world.join("joining")

    world.reads.fail_all(Stopped())

    assert {type(error) for error in world.completed.values()} == {Stopped}
    assert len(world.completed) == 3
