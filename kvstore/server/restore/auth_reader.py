"""Reads only the users and roles from a snapshot of etcd or of kvstore."""

from contextlib import closing
from pathlib import Path

from kvstore.apply.backup_file import check_digest, chunks_of
from kvstore.apply.snapshot import SnapshotBuilder
from kvstore.auth.store import AuthStore
from kvstore.backend.memory_backend import MemoryBackend, MemoryWriteTxn
from kvstore.backend.schema import Tree
from kvstore.mvcc import authors
from kvstore.server.restore.bolt_file import is_bolt_file
from kvstore.server.restore.etcd_backup import adopt_auth, etcd_file


class _AuthTxn(MemoryWriteTxn):
    """Drops the keys, so that memory does not grow with them."""

    def append(self, tree: Tree, key: bytes, value: bytes) -> None:
        if tree is Tree.AUTH or (tree is Tree.META and not key.startswith(authors.PREFIX)):
            super().append(tree, key, value)


class _AuthBackend(MemoryBackend):
    def begin_write(self, *, is_short: bool = False) -> MemoryWriteTxn:
        super().begin_write(is_short=is_short)
        return _AuthTxn(self, dict(self._trees))


def auth_of(path: Path) -> AuthStore:
    """Verify a snapshot file, and return its users and roles.

    Raises:
        CorruptSnapshot: it is damaged.
    """
    check_digest(path, lambda _: None)
    backend = _AuthBackend()
    if is_bolt_file(path):
        with etcd_file(path) as file:
            txn = backend.begin_write()
            adopt_auth(txn, file)
            txn.commit()
    else:
        builder = SnapshotBuilder(backend, None)
        for chunk in chunks_of(path):
            builder.add(chunk)
        builder.require_complete()
    with closing(backend.begin_read()) as stored:
        return AuthStore.load(stored)
