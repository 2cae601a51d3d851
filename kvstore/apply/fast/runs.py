"""Splits a batch of the log into runs: consecutive requests of one kind from one user."""

from collections.abc import Iterator
from typing import Final

from kvstore.apply.command import IDENTIFIED_KINDS, Batch, OperationKind, decode_as_user
from kvstore.apply.fast.planning import plan_put, plan_txn
from kvstore.apply.requests import are_simple_puts
from kvstore.auth import ANONYMOUS, Identity
from kvstore.mvcc.fast.plan import Plan
from kvstore.wire.request_id import without_ids

RUN_LENGTH_MAX: Final = 64
"""Apply may yield between runs; a run of this length takes well under a millisecond."""


class Run:
    """Consecutive requests of one kind from one user, decoded for the batch write path."""

    __slots__ = ("are_simple_puts", "has_ids", "kind", "payloads", "plans", "requests", "user")

    def __init__(self, user: Identity, kind: int, payloads: list[bytes]) -> None:
        self.user = user
        self.kind = kind
        self.payloads = payloads
        self.requests = requests = without_ids(payloads) if kind in IDENTIFIED_KINDS else payloads
        self.has_ids = requests is not payloads
        self.are_simple_puts = kind == OperationKind.SIMPLE_PUT or (
            kind == OperationKind.PUT and are_simple_puts(requests)
        )
        self.plans: list[Plan | None]
        """The plan of each request, if it has one. Simple puts need none."""
        if kind == OperationKind.TXN:
            self.plans = [plan_txn(request) for request in requests]
        elif kind == OperationKind.PUT and not self.are_simple_puts:
            self.plans = [plan_put(request) for request in requests]
        else:
            self.plans = [None] * len(requests)


def split_runs(batch: Batch) -> Iterator[Run]:
    """Yield the runs of `batch` in order."""
    for kind, payloads in batch.operations:
        for start in range(0, len(payloads), RUN_LENGTH_MAX):
            some = payloads[start : start + RUN_LENGTH_MAX]
            if kind == OperationKind.AS_USER:
                yield from _split_by_user(some)
            else:
                yield Run(ANONYMOUS, kind, some)


def _split_by_user(payloads: list[bytes]) -> Iterator[Run]:
    start = 0
    while start < len(payloads):
        user, kind, request = decode_as_user(payloads[start])
        size = len(payloads[start]) - len(request)
        prefix = payloads[start][:size]  # encodes the user and the kind
        end = start + 1
        while end < len(payloads) and payloads[end].startswith(prefix):
            end += 1
        yield Run(user, kind, [request] + [payload[size:] for payload in payloads[start + 1 : end]])
        start = end
