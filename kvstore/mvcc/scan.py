"""The one scan of keys, behind ranges and compares: in the kernel if possible, else in Python."""

from collections.abc import Iterator
from functools import partial

from kvstore.backend.backend import SLICE_BYTES, Reader
from kvstore.backend.schema import KEYS, REVISIONS
from kvstore.base.key_range import KeyRange, prefix_end
from kvstore.mvcc.handoff import KernelCalls
from kvstore.mvcc.layout import CHUNK_BYTES
from kvstore.mvcc.selection import Output, Selection
from kvstore.mvcc.selection_model import select_in_python


def select(
    txn: Reader, keys: KeyRange, selection: Selection, output: Output
) -> Iterator[list[bytes]]:
    """Yield the wanted KeyValues of `keys`, and update the tallies of `selection`.

    Each list ends a slice of work, and may be empty. Keys are selected by their headers, and only
    the values that are yielded are read.
    """
    if keys.is_empty:
        return
    start, end = keys
    chain = b""
    batch: list[bytes] = []
    calls = KernelCalls(txn, output.handoff)
    options = (
        selection.at,
        selection.changes_seen,
        selection.reverse,
        selection.keys_only,
        selection.conditions,
        selection.rank,
        selection.wanted,
        selection.is_counting,
    )
    # The kernel does not enter the directories of long keys.
    has_long_key = len(start) >= CHUNK_BYTES or (end is not None and len(end) >= CHUNK_BYTES)
    while not has_long_key:
        heads, history = txn.kernel_tree(KEYS), txn.kernel_tree(REVISIONS)
        if heads is None or history is None:
            break
        position = (start, end, chain, selection.passed)
        slice_bytes = output.slice_bytes if calls.will_pause else SLICE_BYTES
        form = (output.tag, output.is_sizing, slice_bytes)
        step = partial(
            heads.native.select, heads.file, heads.state, history.state, options, position, form
        )
        outcome = yield from calls.run(heads, step, batch)
        batch, counted, selection.passed, sized_bytes, last_key, rest, chain, has_long_key = outcome
        selection.counted += counted
        selection.last_key = last_key or selection.last_key
        output.sized_bytes += sized_bytes
        output.rest = None
        if rest is not None:
            if selection.reverse:
                # Every key in a directory begins with its chunk, and must be below the new end.
                end = KeyRange.of(start, prefix_end(rest[:-1])).end if has_long_key else rest
            else:
                start = rest
            if not has_long_key:
                output.rest = (KeyRange(start, end), selection.passed)
        if rest is None or has_long_key or not calls.will_pause:
            yield batch  # otherwise with the next pause, which saves an iteration of the loop
            batch = []
        if rest is None:
            return
    output.rest = None
    yield from select_in_python(txn, KeyRange(start, end), selection, output)
