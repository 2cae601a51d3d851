"""Decides who is the author of each revision that a batch creates; `mvcc.authors` stores that."""

from collections.abc import Sequence
from typing import Final

from kvstore.apply.command import OperationKind
from kvstore.apply.fast.replies import PlanReplies
from kvstore.apply.fast.runs import Run
from kvstore.apply.reply import Outcome, Reply
from kvstore.backend.backend import WriteTxn
from kvstore.mvcc.authors import ADDRESS, LEASE_EXPIRY, UNKNOWN, USER, AuthorLog

_LEASE_EXPIRE: Final = int(OperationKind.LEASE_EXPIRE)


def author_of_request(user: str, kind: int, address: str) -> str:
    """Return the author of a request, given its user's name and its address, which may be empty."""
    if user:
        return USER + user
    if kind == _LEASE_EXPIRE:
        return LEASE_EXPIRY
    return ADDRESS + address if address else UNKNOWN


def address_at(addresses: list[str], position: int) -> str:
    """Return the address of a batch's request, given `Batch.addresses`."""
    if not addresses:
        return ""
    return addresses[position if len(addresses) > 1 else 0]


class Attribution:
    """Records the authors of one apply transaction."""

    __slots__ = ("_addresses", "_is_known", "_log", "_txn")

    def __init__(self, log: AuthorLog, txn: WriteTxn) -> None:
        self._log = log
        self._txn = txn
        self._addresses: list[str] = []
        self._is_known = False

    def begin_batch(self, addresses: list[str], *, is_known: bool) -> None:
        """Without `is_known`, all revisions of the batch get the unknown author."""
        self._addresses = addresses
        self._is_known = is_known

    def add_request(self, user: str, kind: int, position: int, revision: int) -> None:
        """Record that the batch's request at `position` has created `revision`."""
        self._log.record(self._txn, revision, revision, self._author(user, kind, position))

    def add_run(
        self, run: Run, position: int, outcomes: Sequence[Outcome], before: int, after: int
    ) -> None:
        """Record that the run at `position` has taken the store from one revision to another."""
        user, count = run.user.name, len(run.requests)
        if user or count == 1 or len(self._addresses) <= 1:
            self._log.record(self._txn, before + 1, after, self._author(user, run.kind, position))
        elif after - before == count:
            for index in range(count):
                self.add_request(user, run.kind, position + index, before + 1 + index)
        else:
            for index, revision in enumerate(_revisions(outcomes)):
                if revision > before:
                    self.add_request(user, run.kind, position + index, revision)
                    before = revision

    def _author(self, user: str, kind: int, position: int) -> str:
        if not self._is_known:
            return UNKNOWN
        return author_of_request(user, kind, address_at(self._addresses, position))


def _revisions(outcomes: Sequence[Outcome]) -> list[int]:
    """Return the store's revision after each request; 0 if it was refused."""
    if isinstance(outcomes, PlanReplies):
        outcomes = outcomes.without_bodies()
    return [outcome.revision if isinstance(outcome, Reply) else 0 for outcome in outcomes]
