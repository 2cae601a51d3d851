"""The loop that owns a process's phase. It needs no event loop, so the simulations run it too."""

from asyncio import CancelledError
from collections.abc import Callable
from typing import Protocol

from kvstore.base.errors import MemberFailed
from kvstore.base.phase import Phase, PhaseReport
from kvstore.server.lifecycle.machine import Action, Event, event_of, transition


class Steps(Protocol):
    """Carries out the actions. A step that raises ends with the `event_of` its exception."""

    async def inspect(self) -> Event:
        """Look at the files; return DONE if a member can be opened, or else UNPLACED."""
        ...

    async def survey(self) -> None: ...

    async def repair(self, failure: MemberFailed) -> None: ...

    async def wait_for_space(self, failure: Exception) -> None: ...

    async def run_member(self) -> None:
        """Open the member, and pass its events to the loop until it has stopped."""
        ...

    def act(self, action: Action) -> None:
        """Announce the member, drain it, or cancel the current step."""
        ...


class Lifecycle:
    """The phase of one process, across all the members that it opens."""

    def __init__(
        self, steps: Steps, reported: Callable[[PhaseReport], None], *, rejoins: bool
    ) -> None:
        """`reported` gets each change. `rejoins` is as in `event_of`."""
        self._steps = steps
        self._reported = reported
        self._rejoins = rejoins
        self.report = PhaseReport()

    @property
    def phase(self) -> Phase:
        """The current phase."""
        return self.report.phase

    async def run(self) -> None:
        """Run one step after the other until the process is to exit; raise what has stopped it."""
        self._reported(self.report)
        action, failure = Action.INSPECT, None
        while action is not Action.EXIT:
            try:
                event, failure = await self._step(action, failure), None
            except CancelledError:
                if self.phase is not Phase.STOPPING:
                    raise
                event, failure = Event.DONE, None
            except Exception as problem:  # raised below, unless the next step deals with it
                event, failure = event_of(problem, rejoins=self._rejoins), problem
            phase, action = transition(self.phase, event)
            self._update(PhaseReport.after(failure, phase))
        if failure is not None:
            raise failure

    def on(self, event: Event) -> None:
        """Handle an event that does not end the current step."""
        phase, action = transition(self.phase, event)
        if action is not Action.NOTHING:
            self._steps.act(action)
        if phase is not self.phase:
            self._update(PhaseReport(phase, leave_refusal=self.report.leave_refusal))

    def note_wait(self, waiting: str) -> None:
        """Report for whom the process waits, until its next phase."""
        self._update(self.report._replace(waiting=waiting))

    def note_doubt(self, doubt: str) -> None:
        """Report what to do about a suspect."""
        self._update(self.report._replace(doubt=doubt))

    def note_leave_refusal(self, why: str) -> None:
        """Report why the member cannot leave its cluster."""
        self._update(self.report._replace(leave_refusal=why))

    async def _step(self, action: Action, failure: Exception | None) -> Event:
        match action, failure:
            case Action.INSPECT, _:
                return await self._steps.inspect()
            case Action.SURVEY, _:
                await self._steps.survey()
            case Action.REPAIR, MemberFailed() as loss:
                await self._steps.repair(loss)
            case Action.WAIT_FOR_SPACE, Exception() as full:
                await self._steps.wait_for_space(full)
            case _:
                assert action is Action.RUN, action
                await self._steps.run_member()
        return Event.DONE

    def _update(self, report: PhaseReport) -> None:
        if report != self.report:
            self.report = report
            self._reported(report)
