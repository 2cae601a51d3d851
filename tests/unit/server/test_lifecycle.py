"""Every pair of phase and event, and the loop that acts on them."""

import asyncio
import errno

import pytest

from kvstore.base.errors import CorruptWal, Diverged, MemberLeft, MemberRemoved, StorageFull
from kvstore.base.phase import Phase, PhaseReport
from kvstore.server.lifecycle.loop import Lifecycle
from kvstore.server.lifecycle.machine import Action, Event, event_of, transition

TABLE = """
            DONE UNPLACED DATA_UNUSABLE NO_SPACE FAILED DOUBTED EMPTY BEHIND CURRENT PUBLISHED SIGNALED
inspecting  run  survey   repair        wait     exit   .       .     .      .       .         cancel
surveying   look exit     repair        wait     exit   .       .     .      .       .         cancel
repairing   look exit     exit          wait     exit   .       .     .      .       .         cancel
disk_full   look exit     repair        wait     exit   .       .     .      .       .         cancel
opening     exit exit     repair        wait     exit   sus     rec   catch  catch   announce  cancel
suspect     exit exit     repair        wait     exit   .       rec   catch  catch   announce  drain
recovering  exit exit     repair        wait     exit   sus     .     catch  catch   announce  drain
catching_up exit exit     repair        wait     exit   sus     rec   .      .       announce  drain
serving     exit exit     repair        wait     exit   .       .     deg    .       .         drain
degraded    exit exit     repair        wait     exit   .       .     .      serv    .         drain
stopping    exit exit     exit          exit     exit   .       .     .      .       .         .
stopped     .    .        .             .        .      .       .     .      .       .         .
"""  # noqa: E501
CELLS = {
    "look": (Phase.INSPECTING, Action.INSPECT),
    "survey": (Phase.SURVEYING, Action.SURVEY),
    "repair": (Phase.REPAIRING, Action.REPAIR),
    "wait": (Phase.DISK_FULL, Action.WAIT_FOR_SPACE),
    "run": (Phase.OPENING, Action.RUN),
    "sus": (Phase.SUSPECT, Action.NOTHING),
    "rec": (Phase.RECOVERING, Action.NOTHING),
    "catch": (Phase.CATCHING_UP, Action.NOTHING),
    "announce": (Phase.SERVING, Action.ANNOUNCE),
    "serv": (Phase.SERVING, Action.NOTHING),
    "deg": (Phase.DEGRADED, Action.NOTHING),
    "cancel": (Phase.STOPPING, Action.CANCEL),
    "drain": (Phase.STOPPING, Action.DRAIN),
    "exit": (Phase.STOPPED, Action.EXIT),
}


def test_every_pair_of_phase_and_event_has_its_transition():
    events, *rows = map(str.split, TABLE.strip().splitlines())
    expected = {
        (Phase(phase), Event[event]): (phase, Action.NOTHING) if cell == "." else CELLS[cell]
        for phase, *cells in rows
        for event, cell in zip(events, cells, strict=True)
    }
    assert {
        (phase, event): transition(phase, event) for phase in Phase for event in Event
    } == expected


@pytest.mark.parametrize(
    ("failure", "rejoins", "event"),
    [
        (CorruptWal(), False, Event.DATA_UNUSABLE),
        (MemberRemoved(), True, Event.DATA_UNUSABLE),
        (MemberRemoved(), False, Event.FAILED),
        (MemberLeft(), True, Event.FAILED),
        (Diverged(), True, Event.FAILED),
        (OSError(errno.EIO, ""), True, Event.FAILED),
        (OSError(errno.ENOSPC, ""), False, Event.NO_SPACE),
        (StorageFull(), False, Event.NO_SPACE),
    ],
)
def test_a_failure_is_repaired_waited_out_or_final(failure, rejoins, event):
    assert event_of(failure, rejoins=rejoins) is event


class Scripted:
    """Steps that raise or return the given endings, and then wait until they are canceled."""

    def __init__(self, *endings):
        self.endings, self.reports = list(endings), []
        self.lifecycle = Lifecycle(self, self.reports.append, rejoins=False)
        self.task = asyncio.ensure_future(self.lifecycle.run())

    async def step(self, _failure=None):
        if not self.endings:
            await asyncio.Future()
        if isinstance(ending := self.endings.pop(0), Exception):
            raise ending
        return ending

    inspect = survey = repair = wait_for_space = run_member = step

    def act(self, action):
        assert action is Action.CANCEL
        self.task.cancel()


async def test_one_loop_goes_through_a_full_disk_and_a_repair_until_a_signal():
    steps = Scripted(Event.DONE, StorageFull("full"), None, CorruptWal("torn"))
    await asyncio.sleep(0)
    steps.lifecycle.on(Event.SIGNALED)
    await steps.task
    assert " ".join(report.phase for report in steps.reports) == (
        "inspecting opening disk_full inspecting repairing stopping stopped"
    )
    assert [report.error for report in steps.reports if report.cause] == ["full", "torn"]


async def test_a_repair_that_fails_ends_the_process_with_its_cause():
    steps = Scripted(CorruptWal("torn"), CorruptWal("no peer"))
    with pytest.raises(CorruptWal, match="no peer"):
        await steps.task
    last = steps.reports[-1].encode()
    assert PhaseReport.decode(last) == PhaseReport(Phase.STOPPED, "", "", "CorruptWal", "no peer")
    assert PhaseReport.decode(last[:-5]) is None
