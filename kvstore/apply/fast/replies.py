"""Encodes the responses to requests that were executed as plans."""

from collections.abc import Iterator, Sequence
from typing import Final, overload

from kvstore.apply.reply import (
    Outcome,
    Reply,
    delete_range_body,
    put_body,
    range_kvs,
    response_op,
)
from kvstore.base.errors import LeaseNotFound
from kvstore.mvcc.fast.plan import PUT, READ, PlanResult
from kvstore.wire.protobuf import encode_varint, message_field

_COUNT_ONE: Final = b"\x20\x01"
_SUCCEEDED: Final = b"\x10\x01"


class PlanReplies(Sequence[Outcome]):
    """The outcomes of plans, encoded only if a client is waiting for them."""

    __slots__ = ("_are_txns", "_results")

    def __init__(self, results: Sequence[PlanResult], *, are_txns: bool) -> None:
        """`are_txns` is True for transactions and False for puts."""
        self._results = results
        self._are_txns = are_txns

    def __len__(self) -> int:
        return len(self._results)

    @overload
    def __getitem__(self, index: int) -> Outcome: ...

    @overload
    def __getitem__(self, index: slice) -> list[Outcome]: ...

    def __getitem__(self, index: int | slice) -> Outcome | list[Outcome]:
        return list(self)[index]

    def __iter__(self) -> Iterator[Outcome]:
        encode = _txn_body if self._are_txns else _put_body
        for result in self._results:
            if result.is_refused:
                yield LeaseNotFound()
            else:
                yield Reply(result.revision, encode(result))

    def without_bodies(self) -> list[Outcome]:
        """Return the outcomes without response bodies, for a member with no waiting client."""
        return [
            LeaseNotFound() if result.is_refused else Reply(result.revision, b"")
            for result in self._results
        ]


def _put_body(result: PlanResult) -> bytes:
    """Return PutResponse without its header."""
    return put_body(result.found[0])


def _txn_body(result: PlanResult) -> bytes:
    """Return TxnResponse without its header."""
    parts = [_SUCCEEDED] if result.succeeded else []
    revision = result.revision - (1 if result.writes else 0)
    for index, step in enumerate(result.steps):
        key_value = result.found[index]
        if step.action == READ:
            body = b"" if key_value is None else range_kvs((key_value,)) + _COUNT_ONE
        elif step.action == PUT:
            revision = result.revision
            if key_value is None:
                parts.append(_put_done(revision))
                continue
            body = put_body(key_value)
        elif key_value is None:
            body = b""
        else:
            revision = result.revision
            body = delete_range_body(1, (key_value,) if step.wants_previous else ())
        parts.append(response_op(step.action, revision, body))
    return b"".join(parts)


def _put_done(revision: int) -> bytes:
    """Return `response_op` of a put without a previous version."""
    varint = encode_varint(revision)
    return _PUT_STARTS[len(varint)] + varint


def _put_start(varint_bytes: int) -> bytes:
    header = message_field(1, b"\x18" + bytes(varint_bytes))
    return message_field(3, message_field(PUT, header))[:-varint_bytes]


_PUT_STARTS: Final = [b"", *map(_put_start, range(1, 11))]
"""The bytes that precede the revision, indexed by the length of its varint."""
