"""Ties LMDB's transactions to the verified state of a keyspace with checksums."""

import threading
from typing import Final

import lmdb

from kvstore.backend.bulk_tree import BulkTree
from kvstore.backend.checked_file import CheckedFile, Commit
from kvstore.backend.checked_tree import EMPTY, CheckedTree
from kvstore.backend.damage import Damage
from kvstore.backend.pieces import count_in
from kvstore.backend.schema import REVISIONS, Tree

_NAMES: Final = [(tree, tree.value) for tree in Tree]
_MALFORMED: Final = (
    lmdb.CorruptedError,
    lmdb.PageNotFoundError,
    lmdb.CursorFullError,
    lmdb.PageFullError,
    lmdb.IncompatibleError,
    lmdb.BadTxnError,
)


class Checked:
    """The trees of one commit, with the changes of a write transaction if it belongs to one."""

    __slots__ = ("commit", "damage", "file", "pieces", "trees")

    def __init__(self, file: CheckedFile, damage: Damage) -> None:
        self.file = file
        self.damage = damage
        self.commit: Commit = file.last
        roots = self.commit.roots
        self.trees = {tree: CheckedTree(file, roots.get(name, EMPTY)) for tree, name in _NAMES}
        self.pieces = count_in(roots)
        """The number of further pieces of long values, including the changes."""
        self.trees[REVISIONS].pieces = self.pieces

    def for_bulk_reads(self) -> "Checked":
        """Return the same commit, which must be the last one, with trees that read ahead."""
        bulk = Checked(self.file, self.damage)
        assert bulk.commit is self.commit
        bulk.trees = {name: BulkTree(self.file, tree.root) for name, tree in self.trees.items()}
        bulk.trees[REVISIONS].pieces = self.pieces
        return bulk

    def blame(self, error: lmdb.Error) -> None:
        """Raise `KeyspaceDamaged` if damage explains an error of LMDB's."""
        if isinstance(error, _MALFORMED):
            raise self.damage.found(f"LMDB reports {error}") from error
        self.file.verify_metas()
        self.file.verify_main()


class Checks:
    """Begins and commits LMDB transactions. All methods may raise `KeyspaceDamaged`."""

    def __init__(self, env: "lmdb.Environment", file: CheckedFile, damage: Damage) -> None:
        self._env = env
        self.file = file
        self._damage = damage
        self._lock = threading.Lock()
        """Keeps other threads from pinning a commit whose checksums are not known yet."""
        self._last = Checked(file, damage)

    def begin_read(self) -> tuple["lmdb.Transaction[bytes]", Checked]:
        """Pin the last commit, on any thread."""
        with self._lock:
            if self._damage.error is not None:
                raise self._damage.error
            try:
                return self._env.begin(), self._last
            except lmdb.Error as error:
                self._last.blame(error)
                raise

    def begin_write(self) -> tuple["lmdb.Transaction[bytes]", Checked]:
        """Begin the write transaction."""
        self.file.verify_metas()
        return self._env.begin(write=True), Checked(self.file, self._damage)

    def commit(self, txn: "lmdb.Transaction[bytes]") -> None:
        """Commit the write transaction."""
        with self._lock:
            try:
                self.file.verify_metas()
                txn.commit()
            except lmdb.Error as error:
                self._last.blame(error)
                raise
            finally:
                txn.abort()  # no effect after a commit
            self.follow_commit()

    def verify_roots(self) -> None:
        """Verify the pages from which LMDB takes roots and sizes, on any thread."""
        with self._lock:
            self.file.verify_metas()
            self.file.verify_main()

    def follow_commit(self) -> None:
        """Account for a commit. Only while the keyspace is opened may that be left to LMDB."""
        self.file.follow_commit()
        self._last = Checked(self.file, self._damage)
