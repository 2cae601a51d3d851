"""Reads a pinned commit on the scan worker, so that the event loop never waits for its pages."""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final, Self, TypeVar

from kvstore.apply import meta
from kvstore.apply.snapshot import SnapshotHeader, head_of, snapshot_chunks
from kvstore.backend.backend import ReadTxn
from kvstore.base.fair_queue import NO_CLIENT, Requester
from kvstore.base.ids import ClusterId
from kvstore.base.limits import MIB
from kvstore.member.member import Member

_Result = TypeVar("_Result")
Submit = Callable[[Callable[[], Any], Callable[[Any], None]], None]

STEP_BYTES: Final = MIB
"""What one step should read. Lists and hashes take turns with the steps."""


class BulkReader:
    """Runs one step at a time on a view. Its pages stay pinned until the last step has returned."""

    def __init__(self, txn: ReadTxn, submit: Submit, close: Callable[[], None]) -> None:
        self.txn = txn
        self.is_busy = False
        self.is_closed = False
        self._submit = submit
        self._close = close

    @classmethod
    def of_last_commit(cls, member: Member) -> Self:
        """Open a view that may lack the latest writes, and so costs no commit."""
        txn = member.keyspace.open_committed_trees()
        return cls(txn, member.scans.submit, partial(member.keyspace.close, txn))

    @classmethod
    def of_applied(cls, member: Member, client: Requester | None = None) -> Self:
        """Open a view of everything that is applied.

        Raises:
            TooManyRequests: it is for a client, and clients already hold too many readers.
        """
        txn = member.keyspace.open_bulk_trees(is_for_client=client is not None)
        submit = partial(member.scans.submit, requester=NO_CLIENT if client is None else client)
        return cls(txn, submit, partial(member.keyspace.close, txn))

    def snapshot(
        self, cluster_id: ClusterId, chunk_bytes_max: int
    ) -> tuple[SnapshotHeader, Iterator[bytes]]:
        """Return the header of the view's snapshot, and its chunks, which only steps may take."""
        head = head_of(self.txn, cluster_id, meta.membership(self.txn))
        return head, snapshot_chunks(self.txn, head, chunk_bytes_max=chunk_bytes_max)

    def run(
        self,
        step: Callable[[], _Result],
        done: Callable[[_Result], None],
        failed: Callable[[Exception], None] | None = None,
    ) -> None:
        """Run `step` on the worker, and then `done` on the loop, unless this is closed by then.

        An exception closes the reader, and goes to `failed`. By default it stops the member.
        """
        assert not self.is_busy
        assert not self.is_closed
        self.is_busy = True

        def finished(result: _Result | BaseException) -> None:
            self.is_busy = False
            if self.is_closed:
                self._close()
            elif not isinstance(result, BaseException):
                done(result)
            else:
                self.close()
                if failed is None or not isinstance(result, Exception):
                    raise result
                failed(result)

        self._submit(step, finished)

    def close(self) -> None:
        """Release the view, now or after the running step; idempotent."""
        if not self.is_closed:
            self.is_closed = True
            if not self.is_busy:
                self._close()


def take(chunks: Iterator[bytes], size_bytes: int = STEP_BYTES) -> list[bytes]:
    """Return the next chunks, until they have `size_bytes`; none after the last."""
    taken = []
    while size_bytes > 0 and (chunk := next(chunks, None)) is not None:
        taken.append(chunk)
        size_bytes -= len(chunk)
    return taken
