"""One member's MVCC store: tracks its revisions, and creates read views and writers."""

from kvstore.backend.backend import Backend, ReadTxn, WriteTxn
from kvstore.base import fast_paths
from kvstore.mvcc import meta
from kvstore.mvcc.compaction import Removal
from kvstore.mvcc.fast.range_counts import RangeCounts
from kvstore.mvcc.fast.read_cache import ReadCache
from kvstore.mvcc.history import find_key_value
from kvstore.mvcc.long_values import head_bytes_max
from kvstore.mvcc.read_view import ReadView
from kvstore.mvcc.revision import FRESH_REVISION, NEVER_COMPACTED
from kvstore.mvcc.write_txn import KeyspaceWriter


class Store:
    """Owns the current revision and the compact revision; the backend owns the data."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        txn = backend.begin_read()
        self.format_version = meta.format_version(txn)
        """It changes only with the cluster version, so that older releases can open the data."""
        self._head_bytes_max = head_bytes_max(self.format_version)
        self.revision = meta.get(txn, meta.REVISION, FRESH_REVISION)
        """The revision of the last committed change."""
        self.compact_revision = meta.get(txn, meta.COMPACT_REVISION, NEVER_COMPACTED)
        """The oldest revision that can be read."""
        self._removed_revision = NEVER_COMPACTED
        self._removal = Removal()
        txn.close()
        self._counts = RangeCounts() if fast_paths.ARE_ON else None
        self._cache = ReadCache(self.revision) if fast_paths.ARE_ON else None

    def set_format(self, format_version: int) -> None:
        """Write this format from now on, after a committed transaction has stored its number."""
        self.format_version = format_version
        self._head_bytes_max = head_bytes_max(format_version)

    def view(self) -> ReadView:
        """Return a view of the last commit."""
        return self._view(self._backend.begin_read())

    def peek(self) -> ReadView:
        """Return a transient view of the last commit, valid until the next write."""
        return self._view(self._backend.peek())

    def history_in(self, txn: ReadTxn) -> ReadView:
        """Return a view without caches, for any thread, of a commit that may not be the last."""
        revision = meta.get(txn, meta.REVISION, FRESH_REVISION)
        return ReadView(
            txn, revision=revision, compact_revision=self.compact_revision, counts=None, cache=None
        )

    def removal(self) -> Removal | None:
        """Return the `Removal` of compacted history, or None if there is nothing to remove."""
        if self._removed_revision < self.compact_revision:
            txn = self._backend.peek()
            self._removed_revision = meta.get(txn, meta.REMOVED_REVISION, NEVER_COMPACTED)
            txn.close()
        return self._removal if self._removed_revision < self.compact_revision else None

    def begin(self, txn: WriteTxn) -> KeyspaceWriter:
        """Return the writer for `txn`, at most one per transaction."""
        return KeyspaceWriter(
            txn,
            revision=self.revision,
            compact_revision=self.compact_revision,
            head_bytes_max=self._head_bytes_max,
            load=self._key_value_at,
        )

    def commit(self, writer: KeyspaceWriter) -> None:
        """Publish the revisions of `writer`, after its transaction has committed."""
        self.revision = writer.revision
        self.compact_revision = writer.compact_revision
        if self._cache is not None:
            self._cache.advance(writer.revision, writer.changed)

    def _key_value_at(self, main: int, sub: int) -> bytes | None:
        txn = self._backend.peek()
        try:
            return find_key_value(txn, main, sub, main)
        finally:
            txn.close()

    def _view(self, txn: ReadTxn) -> ReadView:
        return ReadView(
            txn,
            revision=self.revision,
            compact_revision=self.compact_revision,
            counts=self._counts,
            cache=self._cache,
        )
