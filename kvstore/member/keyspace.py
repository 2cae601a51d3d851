"""Read access to a member's keys, leases, alarms and users.

A follower defers applying committed entries while no client reads (docs/internals/writes.md), so
every accessor here applies them first. All accesses within one event loop callback then see the
same state: a permission check and the read that follows it cannot disagree.
"""

from collections.abc import Callable, Mapping
from typing import Final, NamedTuple, Protocol

from kvstore.apply import StateMachine
from kvstore.apply.alarms import Alarms
from kvstore.apply.caps import Caps
from kvstore.apply.term_marks import TermMarks
from kvstore.auth import AuthStore
from kvstore.backend.backend import ReadTxn
from kvstore.backend.schema import Tree
from kvstore.base.errors import TooManyRequests
from kvstore.base.ids import LogIndex, MemberId
from kvstore.lease import Lessor
from kvstore.mvcc import ReadView
from kvstore.raft.journal import FIRST_INDEX
from kvstore.wire.pb import raft_pb2

CLIENT_READERS_MAX: Final = 3000
"""LMDB has 4096 reader slots. If they ran out, no key could be read and the member would stop."""


class Tables(Protocol):
    """The replicated state that a member keeps in memory."""

    @property
    def auth(self) -> AuthStore: ...

    @property
    def lessor(self) -> Lessor: ...

    @property
    def alarms(self) -> Alarms: ...

    @property
    def caps(self) -> Caps: ...

    @property
    def attributes(self) -> Mapping[MemberId, raft_pb2.MemberAttributes]: ...


class _Tables(NamedTuple):
    auth: AuthStore
    lessor: Lessor
    alarms: Alarms
    caps: Caps
    attributes: Mapping[MemberId, raft_pb2.MemberAttributes]


class _Reader(Protocol):
    def close(self) -> None: ...


class Keyspace:
    """The single entry point for reading a member's replicated state."""

    def __init__(self, machine: StateMachine, apply: Callable[[], None]) -> None:
        """`apply` applies the deferred entries."""
        self.machine = machine
        """The state machine, for code that changes or replaces it.

        It may lack deferred entries, so never serve a client from it.
        """
        self.is_behind = False
        """Whether the member may have deferred committed entries."""
        self.readers = 0
        """The number of open long-lived read transactions."""
        self._is_auth_enabled = machine.auth.is_enabled
        self._auth_revision = machine.auth.revision
        """Both are as of the last committed transaction, like the views."""
        self.on_auth_change: Callable[[AuthStore], None] = lambda _: None
        """Called before watchers see what was applied with the change. It must not read keys."""
        self._committed_tables: Tables | None = None
        self._apply = apply
        self._view: ReadView | None = None
        self._trees: ReadTxn | None = None

    # --- valid only within the current callback

    def view(self) -> ReadView:
        """Return a shared view of the keys, valid until the current callback returns."""
        if self.is_behind:
            self._apply()
        if self._view is None:
            self._view = self.machine.store.peek()
        return self._view

    @property
    def term_marks(self) -> TermMarks | None:
        """The marks without those of deferred entries, so that Raft's callbacks may ask too."""
        return self.machine.term_marks

    def applied_view(self) -> ReadView:
        """Return the shared view without applying deferred entries.

        This is for the watch hub: applying would publish changes to the hub while it reads.
        """
        if self._view is None:
            self._view = self.machine.store.peek()
        return self._view

    def trees(self) -> ReadTxn:
        """Return a shared read transaction over all trees, with the same lifetime as `view`."""
        if self.is_behind:
            self._apply()
        if self._trees is None:
            self._trees = self.machine.backend.peek()
        return self._trees

    @property
    def tables(self) -> Tables:
        """Users and roles, leases, alarms, caps, and member attributes.

        While a long write transaction is open, the last four may already reflect some of its
        entries. Users and roles never do: they must match the keys that they protect.
        """
        if self.is_behind:
            self._apply()
        machine = self.machine
        auth = machine.auth
        if auth.revision == self._auth_revision and auth.is_enabled == self._is_auth_enabled:
            return machine
        if self._committed_tables is None:
            committed = AuthStore.load(self.trees())
            committed.tokens = auth.tokens
            self._committed_tables = _Tables(
                committed, machine.lessor, machine.alarms, machine.caps, machine.attributes
            )
        return self._committed_tables

    @property
    def applied_auth(self) -> AuthStore:
        """The users without deferred entries: good for naming a client, not for authorizing it."""
        return self.machine.auth

    @property
    def may_be_standby(self) -> bool:
        """Whether this is a standby, or has no data yet. It applies no deferred entries.

        No entry turns a cluster into a standby, so False holds for the deferred ones too.
        """
        return self.machine.lessor.is_standby or self.machine.applied.index <= FIRST_INDEX

    @property
    def is_auth_enabled(self) -> bool:
        """Whether authentication is enabled; cheaper than using `tables`."""
        if self.is_behind:
            self._apply()
        return self._is_auth_enabled

    @property
    def cluster_version(self) -> int:
        """The cluster version."""
        if self.is_behind:
            self._apply()
        return self.machine.cluster_version

    def ticket(self, user: str) -> bytes:
        """Return the ticket for a user's request IDs; it is empty until an epoch has begun."""
        if self.is_behind:
            self._apply()
        return self.machine.receipts.ticket(user)

    @property
    def revision(self) -> int:
        """The current revision."""
        if self.is_behind:
            self._apply()
        return self.machine.store.revision

    @property
    def compact_revision(self) -> int:
        """The oldest revision that can be read."""
        if self.is_behind:
            self._apply()
        return self.machine.store.compact_revision

    @property
    def applied_index(self) -> LogIndex:
        """The index of the last entry that readers see."""
        if self.is_behind:
            self._apply()
        return self.machine.applied.index

    # --- long-lived readers

    def open_view(self, *, is_for_client: bool = True) -> ReadView:
        """Open a private view of the keys. The caller must pass it to `close`.

        Raises:
            TooManyRequests: clients already hold too many readers.
        """
        self._admit(is_for_client=is_for_client)
        view = self.machine.store.view()
        self.readers += 1
        return view

    def open_applied_view(self) -> ReadView:
        """Like `open_view`, but for no client, and without applying deferred entries."""
        view = self.machine.store.view()
        self.readers += 1
        return view

    def open_bulk_trees(self, *, is_for_client: bool) -> ReadTxn:
        """Open a view of all trees for the scan worker. The caller must pass it to `close`.

        Raises:
            TooManyRequests: clients already hold too many readers.
        """
        self._admit(is_for_client=is_for_client)
        self.machine.backend.commit_shared()
        return self.open_committed_trees()

    def open_committed_trees(self) -> ReadTxn:
        """Like `open_bulk_trees`, but for no client, and without the latest writes."""
        trees = self.machine.backend.begin_bulk_read()
        self.readers += 1
        return trees

    def close(self, reader: _Reader) -> None:
        """Close a long-lived reader, which invalidates its iterators."""
        reader.close()
        self.readers -= 1

    def _admit(self, *, is_for_client: bool) -> None:
        if is_for_client and self.readers >= CLIENT_READERS_MAX:
            raise TooManyRequests
        if self.is_behind:
            self._apply()

    # --- sizes, which ignore deferred entries
    #
    # Clients compare these with the quota, so they leave out the indexes, as etcd's do.

    @property
    def size_bytes(self) -> int:
        """The size of the database file, without the indexes and their share of free pages."""
        backend = self.machine.backend
        return backend.size_bytes * self.live_bytes // backend.live_bytes

    @property
    def live_bytes(self) -> int:
        """The size of the data in use, without the unused space within its pages."""
        backend = self.machine.backend
        return backend.live_bytes - backend.index_bytes - backend.slack_bytes

    def exact_live_bytes(self) -> int:
        """Return `live_bytes` at the cost of a commit: uncommitted pages count in full."""
        self.machine.backend.commit_shared()
        return self.live_bytes

    def tree_bytes(self, tree: Tree) -> int:
        """Return the part of `live_bytes` that one tree takes."""
        return self.machine.backend.tree_bytes(tree)

    @property
    def index_bytes(self) -> int:
        """The size of the indexes of keys and leases, which are in the same file."""
        return self.machine.backend.index_bytes

    # --- for the member

    def changed(self) -> None:
        """Close the shared views, so that the next read sees the entries just applied."""
        auth = self.machine.auth
        if auth.is_enabled != self._is_auth_enabled or auth.revision != self._auth_revision:
            self._is_auth_enabled, self._auth_revision = auth.is_enabled, auth.revision
            self.on_auth_change(auth)
        self._committed_tables = None
        if self._view is not None:
            self._view.close()
            self._view = None
        if self._trees is not None:
            self._trees.close()
            self._trees = None

    def replace(self, machine: StateMachine) -> None:
        """Switch to another state machine, which has applied at least the same entries."""
        self.machine = machine
        self.changed()
