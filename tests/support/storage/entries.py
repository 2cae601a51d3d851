"""Builds log entries from individual operations."""

from collections.abc import Iterable

from kvstore.apply.command import BatchId, encode_batch


def batch_of(batch_id: BatchId, operations: Iterable[tuple[int, bytes]]) -> bytes:
    """Return a batch with each (kind, payload) as a separate operation."""
    return encode_batch(batch_id, [(kind, [payload]) for kind, payload in operations])
