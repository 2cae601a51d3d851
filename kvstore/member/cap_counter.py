"""Has the keys under a newly capped prefix counted, in log entries between which others write."""

from functools import partial

from kvstore.apply import Outcome, Reply
from kvstore.apply.command import OperationKind
from kvstore.member.failures import run_or_stop
from kvstore.member.member import Member


class CapCounter:
    """Acts on the leader, with one proposal at a time. A new leader continues at the cursor."""

    def __init__(self, member: Member) -> None:
        self._member = member
        self._is_proposing = False

    def tick(self) -> None:
        """Propose the next step, if a prefix is being counted."""
        member = self._member
        if self._is_proposing or not member.consensus.is_leader:
            return
        if not member.machine.caps.prefixes.by_prefix or member.failure is not None:
            return
        for cap in member.keyspace.tables.caps.prefixes.by_prefix.values():
            if cap.cursor is not None:
                self._is_proposing = True
                step = cap.next_step(member.keyspace.trees())
                member.propose(OperationKind.CAP_COUNT, step, self._finished)
                return

    def _finished(self, outcome: Outcome) -> None:
        self._is_proposing = False
        if isinstance(outcome, Reply):
            self._member.scheduler.soon(partial(run_or_stop, self._member, self.tick))
