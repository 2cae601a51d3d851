"""The owner of a member's keys, leases, alarms and users, for everybody who reads them.

A follower defers applying committed entries while nobody reads (docs/decisions/puts.md). Every
accessor here catches up first. So the first access of a step applies whatever is to be applied, and
all later ones see the same state: a permission check and the read behind it cannot disagree.
"""

from collections.abc import Callable, Mapping
from typing import Final, NamedTuple, Protocol

from kvstore.apply import StateMachine
from kvstore.apply.alarms import Alarms
from kvstore.auth import AuthStore
from kvstore.backend.backend import ReadTxn
from kvstore.base.errors import TooManyRequests
from kvstore.base.ids import LogIndex, MemberId
from kvstore.lease import Lessor
from kvstore.mvcc import ReadView
from kvstore.wire.pb import raft_pb2

CLIENT_READERS_MAX: Final = 3000
"""The engine has places for 4096 readers. Without a free one not even a key can be read, and the
member would stop."""


class Tables(Protocol):
    """The state that a member keeps in memory beside the keys."""

    @property
    def auth(self) -> AuthStore: ...

    @property
    def lessor(self) -> Lessor: ...

    @property
    def alarms(self) -> Alarms: ...

    @property
    def attributes(self) -> Mapping[MemberId, raft_pb2.MemberAttributes]: ...


class _Tables(NamedTuple):
    auth: AuthStore
    lessor: Lessor
    alarms: Alarms
    attributes: Mapping[MemberId, raft_pb2.MemberAttributes]


class _Reader(Protocol):
    def close(self) -> None: ...


class Keyspace:
    """A member's keyspace, for all of its readers."""

    def __init__(self, machine: StateMachine, apply: Callable[[], None]) -> None:
        """`apply` applies committed entries; it is called before a read that needs them."""
        self.machine = machine
        """The state machine, for parts of the member that change or replace it. It does not catch
        up: nothing may be read from it for a client."""
        self.is_behind = False
        """Whether the member may have deferred committed entries."""
        self.readers = 0
        """How many readers are open for longer than a request takes."""
        self._is_auth_enabled = machine.auth.is_enabled
        self._auth_revision = machine.auth.revision
        """Both as of the last committed transaction, like the views."""
        self._committed_tables: Tables | None = None
        self._apply = apply
        self._view: ReadView | None = None
        self._trees: ReadTxn | None = None

    # --- for this step only

    def view(self) -> ReadView:
        """Return the keys. The view is shared, and valid within this step only."""
        if self.is_behind:
            self._apply()
        if self._view is None:
            self._view = self.machine.store.look()
        return self._view

    def applied_view(self) -> ReadView:
        """Return the keys as they are applied now, in a view like that of `view`.

        This is for the watch hub: it is told of every write when that is applied, so it must not
        apply any while it reads.
        """
        if self._view is None:
            self._view = self.machine.store.look()
        return self._view

    def trees(self) -> ReadTxn:
        """Return all trees, for readers of other things than keys; valid within this step only."""
        if self.is_behind:
            self._apply()
        if self._trees is None:
            self._trees = self.machine.backend.look()
        return self._trees

    @property
    def tables(self) -> Tables:
        """Users and roles, leases, alarms, and the attributes of members.

        While a long transaction is open, the last three may already show some of its committed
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
                committed, machine.lessor, machine.alarms, machine.attributes
            )
        return self._committed_tables

    @property
    def is_auth_enabled(self) -> bool:
        """Whether authentication is on; cheaper than asking `tables`."""
        if self.is_behind:
            self._apply()
        return self._is_auth_enabled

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
        """The last entry of the log that readers see."""
        if self.is_behind:
            self._apply()
        return self.machine.applied.index

    # --- for longer

    def open_view(self, *, is_for_client: bool = True) -> ReadView:
        """Return the keys in a view of the caller's own, up to `close`.

        Raises:
            TooManyRequests: clients have too many readers open already.
        """
        self._admit(is_for_client=is_for_client)
        view = self.machine.store.view()
        self.readers += 1
        return view

    def open_trees(self, *, is_for_client: bool = True) -> ReadTxn:
        """Return all trees in a view of the caller's own, up to `close`.

        Raises:
            TooManyRequests: clients have too many readers open already.
        """
        self._admit(is_for_client=is_for_client)
        trees = self.machine.backend.begin_read()
        self.readers += 1
        return trees

    def close(self, reader: _Reader) -> None:
        """End a view of `open_view` or `open_trees`, and all iterators over it."""
        reader.close()
        self.readers -= 1

    def _admit(self, *, is_for_client: bool) -> None:
        if is_for_client and self.readers >= CLIENT_READERS_MAX:
            raise TooManyRequests
        if self.is_behind:
            self._apply()

    # --- how large it is, to within the few writes that are not applied yet

    @property
    def size_bytes(self) -> int:
        """Bytes of the keyspace's file."""
        return self.machine.backend.size_bytes

    @property
    def live_bytes(self) -> int:
        """Bytes of the pages that are in use."""
        return self.machine.backend.live_bytes

    # --- for the member

    def changed(self) -> None:
        """End the shared views: entries were applied, and the next read must see them."""
        self._is_auth_enabled = self.machine.auth.is_enabled
        self._auth_revision = self.machine.auth.revision
        self._committed_tables = None
        if self._view is not None:
            self._view.close()
            self._view = None
        if self._trees is not None:
            self._trees.close()
            self._trees = None

    def replace(self, machine: StateMachine) -> None:
        """Go on in another keyspace, which is ahead or holds the same."""
        self.machine = machine
        self.changed()
