"""Carries out frequent operations many at once: plain puts, and requests that have a plan.

An operation takes this path while no alarm is raised and authentication is off, since nothing can
then refuse it but a missing lease.
"""

from collections.abc import Callable, Generator, Sequence
from typing import Final

from kvstore.apply.alarms import Alarms
from kvstore.apply.command import OperationKind
from kvstore.apply.fast.planning import plan_put, plan_txn
from kvstore.apply.fast.replies import PlanReplies
from kvstore.apply.operations import Operations
from kvstore.apply.reply import Outcome, PutReplies
from kvstore.apply.requests import are_plain_puts
from kvstore.auth import AuthStore
from kvstore.backend.backend import SLICE
from kvstore.base.ids import LeaseId
from kvstore.mvcc.fast.plain_put import PlainPut
from kvstore.mvcc.fast.plan import Plan
from kvstore.wire.protobuf import LENGTH_MORE

_PUTS_TOGETHER: Final = 256
"""Written at once: a millisecond of work, and less for each than in smaller portions."""

_PLANNED: Final[dict[int, Callable[[bytes], Plan | None]]] = {
    OperationKind.PUT: plan_put,
    OperationKind.TXN: plan_txn,
}
"""Makes plans of operations, by kind."""

ApplyOne = Callable[[int, bytes], Generator[None, None, Outcome]]
"""Applies one operation, of a kind, by the plain way."""


class FastOperations:
    """The frequent operations of one turn."""

    __slots__ = ("_alarms", "_auth", "_on", "_puts", "plans")

    def __init__(self, on: Operations, alarms: Alarms, auth: AuthStore) -> None:
        """`on` carries out the turn's other operations."""
        self._on = on
        self._alarms = alarms
        self._auth = auth
        self._puts: list[bytes] = []
        """Plain puts that are not written yet; they are written before any other operation."""
        self.plans: list[Plan | None] = []
        """Plans that were made before, of the transactions that come next."""

    def apply(
        self, kind: int, payloads: list[bytes], apply_one: ApplyOne
    ) -> Generator[None, None, Sequence[Outcome]]:
        """Apply operations of one kind: together where that is possible, else by `apply_one`."""
        is_free = not self._alarms.any_raised and not self._auth.is_enabled
        if is_free and (
            kind == OperationKind.PLAIN_PUT
            or (kind == OperationKind.PUT and are_plain_puts(payloads))
        ):
            return self._put_later(payloads)
        self.write_puts()
        found = self._plans_of(kind, payloads)
        if not is_free:
            found = [None] * len(payloads)
        outcomes: list[Outcome] = []
        index = 0
        while index < len(payloads):
            plans = _leading_plans(found, index) if self._on.spare_read_bytes > 0 else []
            if not plans:
                outcome = yield from apply_one(kind, payloads[index])
                outcomes.append(outcome)
                index += 1
                continue
            done = self._carry_out(kind, plans)
            if len(done) == len(payloads):
                return done
            outcomes += done if self._on.is_awaited else done.without_bodies()
            index += len(done)
            if self._on.meter.is_full():
                yield
        return outcomes

    def _plans_of(self, kind: int, payloads: list[bytes]) -> list[Plan | None]:
        """Return the plan of each operation, if it has one."""
        if kind == OperationKind.TXN and self.plans:
            known = self.plans[: len(payloads)]
            del self.plans[: len(payloads)]
            return known
        make_plan = _PLANNED.get(kind)
        return [None] * len(payloads) if make_plan is None else list(map(make_plan, payloads))

    def write_puts(self) -> None:
        """Write the plain puts that were taken; the turn's commit needs it, too."""
        if not self._puts:
            return
        on = self._on
        for lease, key in on.writer.put_each(split_puts(self._puts)):
            on.lessor.detach(on.txn, LeaseId(lease), key)
        self._puts = []

    def _put_later(self, puts: list[bytes]) -> Sequence[Outcome]:
        """Take plain puts, to write them with others; their answers are known already."""
        first = self._on.writer.revision + 1 + len(self._puts)
        self._puts += puts
        if len(self._puts) >= _PUTS_TOGETHER:
            self.write_puts()
        return PutReplies(range(first, first + len(puts)))

    def _carry_out(self, kind: int, plans: list[Plan]) -> PlanReplies:
        """Carry out the plans, up to the one with which the turn has read enough for responses."""
        on = self._on
        done = on.writer.carry_out(plans, on.lessor.exists, on.spare_read_bytes)
        on.spare_read_bytes -= done.read_bytes
        on.meter.add(len(done.records), done.read_bytes)
        for key, before, now in done.leases:
            if before:
                on.lessor.detach(on.txn, LeaseId(before), key)
            if now:
                on.lessor.attach(on.txn, LeaseId(now), key)
        return PlanReplies(done.results, are_txns=kind == OperationKind.TXN)


def _leading_plans(found: list[Plan | None], start: int) -> list[Plan]:
    """Return the plans from `start` on, up to the first operation without one or a slice's work."""
    plans: list[Plan] = []
    steps = 0
    for plan in found[start:]:
        if plan is None or steps >= SLICE:
            break
        plans.append(plan)
        steps += plan.longest
    return plans


def split_puts(plain: list[bytes]) -> list[PlainPut]:
    """Return the keys and values of plain puts, in a tenth of the time of `decode_put`."""
    ends = [
        raw[1] + 2 if raw[1] < LENGTH_MORE else (raw[1] & 0x7F | raw[2] << 7) + 3 for raw in plain
    ]
    return [(raw[: ends[index]], raw[ends[index] + 1 :]) for index, raw in enumerate(plain)]
