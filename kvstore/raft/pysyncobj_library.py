"""The adapter for pysyncobj, which runs the elections. No other module uses the library.

The library campaigns, grants votes, switches to leader or follower, and makes a leader without a
quorum step down. It operates on the member's `State`, which properties expose under the library's
own attribute names. Raft calls it only through the methods of `Library`. Its log, commit index,
transport, journals, serializer, compaction, membership changes, command queue and pickling are not
used.

Private members can be overridden because name mangling is textual: the library's `self.__name` is
`self._SyncObj__name`, which a subclass may define. That depends on the exact source, so any other
version is rejected at import.
"""
# ruff: noqa: N802 - the library's names

import hashlib
import importlib.util
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING, ClassVar

from pysyncobj.config import SyncObjConf
from pysyncobj.node import Node
from pysyncobj.transport import Transport

from kvstore.base.ids import LogIndex, MemberId, Term
from kvstore.raft.consensus import Entry, EntryKind, Role
from kvstore.raft.journal import Journal
from kvstore.raft.messages import Vote, VoteRequest
from kvstore.raft.state import State
from kvstore.raft.timing import RaftTiming

_VERSION = "0.3.17"
_SHA256 = "e8bdf06797085d734df86e24ab4802fe87893dff77268565ec036f7ad4a1cfe4"
_PRIVATE_METHODS = (
    "onMessageReceived",
    "sendAppendEntries",
    "connectedToAnyone",
    "doApplyCommand",
    "applyLogEntries",
    "tryLogCompaction",
    "loadDumpFile",
    "changeCluster",
    "doChangeCluster",
    "setCurrentTerm",
    "setState",
    "generateRaftTimeout",
    "onBecomeLeader",
)
_ROLES = (Role.FOLLOWER, Role.CANDIDATE, Role.LEADER)
_TOKEN_BYTES = 8
_ENORMOUS = 10**12
"""A value for settings of the library that must never trigger."""


class UnsupportedLibrary(RuntimeError):
    """The installed pysyncobj is not the one that was audited."""


def check_library(version: str, source: bytes, sync_obj: type) -> None:
    """Raise `UnsupportedLibrary` unless this is the library that the overrides were written for."""
    if version != _VERSION:
        raise UnsupportedLibrary(f"pysyncobj {version} is installed, {_VERSION} is needed")
    if hashlib.sha256(source).hexdigest() != _SHA256:
        raise UnsupportedLibrary("the source of pysyncobj.syncobj is not the one that was audited")
    for name in _PRIVATE_METHODS:
        if not hasattr(sync_obj, f"_SyncObj__{name}"):
            raise UnsupportedLibrary(f"pysyncobj.SyncObj has no {name}")


def _private_copy(name: str) -> ModuleType:
    """Load a module anew, so that a program's own use of it does not see our changes."""
    spec = importlib.util.find_spec(name)
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


if TYPE_CHECKING:
    import pysyncobj.syncobj as library
else:
    library = _private_copy("pysyncobj.syncobj")

check_library(library.VERSION, Path(library.__file__).read_bytes(), library.SyncObj)


class _Step:
    """The time of the current Raft step.

    The library reads the time through a module global. Time is frozen during a step, so any number
    of members, each with its own clock, can share one thread.
    """

    now: ClassVar[float] = 0.0


library.monotonicTime = lambda: _Step.now
library.createJournal = lambda log: log  # the settings already carry a journal object


class _Peer(int, Node):
    """A member ID as a pysyncobj node; it compares and hashes like the ID."""


class _Log:
    """Presents the `Journal` with the interface of pysyncobj's journals.

    The library only reads the last entry, and appends a new leader's no-op entry.
    """

    def __init__(self, journal: Journal, nonce: int) -> None:
        self._journal = journal
        self._nonce = nonce

    def __len__(self) -> int:
        return 1

    def __getitem__(self, position: int) -> tuple[None, LogIndex, Term]:
        """Return the last entry, as (command, index, term)."""
        assert position == -1, "the library's own replication is not used"
        return None, self._journal.last_index, self._journal.last_term

    def add(self, _: bytes, index: LogIndex, term: Term) -> None:
        """Append a new leader's no-op entry, with a token that no repeat of this term can have."""
        token = hashlib.sha256(repr((self._nonce, term, _Step.now)).encode()).digest()
        self._journal.append(Entry(index, term, EntryKind.NOOP, token[:_TOKEN_BYTES]))

    def setCurrentTerm(self, term: Term, vote: MemberId | None) -> None:
        self._journal.save_term(term, vote)

    def getCurrentTerm(self) -> Term:
        return self._journal.term

    def getVotedForNodeId(self) -> MemberId | None:
        return self._journal.vote

    def getRaftCommitIndex(self) -> LogIndex:
        return self._journal.last_index

    def setRaftCommitIndex(self, index: LogIndex) -> None:
        """Do nothing; see `Library._SyncObj__raftCommitIndex`."""

    def onOneSecondTimer(self) -> None:
        """Do nothing: the journal is not flushed by a timer."""


class _VoteTransport(Transport):
    """A pysyncobj transport for vote requests and votes, the only messages that it sends."""

    def __init__(self, state: State) -> None:
        super().__init__(None, None, [])
        self._state = state

    def send(self, node: Node, message: dict[str, object]) -> bool:
        """Translate and send a message; term and vote are already durable (F1)."""
        member = MemberId(node.id)
        match message:
            case {
                "type": "request_vote",
                "term": int(term),
                "last_log_index": int(index),
                "last_log_term": int(last_term),
            }:
                self._state.send(member, VoteRequest(Term(term), LogIndex(index), Term(last_term)))
            case {"type": "response_vote", "term": int(term)}:
                self._state.send(member, Vote(Term(term)))
            case _:
                raise AssertionError(f"the library sends {message}")
        return True


class _NoPoller:
    def poll(self, timeout: float) -> None:
        """Do nothing: the member's event loop polls the sockets."""


def _state_property(name: str) -> property:
    """Return a property that stores an attribute of the library in `State`."""

    def read(part: "Library") -> object:
        return getattr(part.state, name)

    def write(part: "Library", value: object) -> None:
        setattr(part.state, name, value)

    return property(read, write)


def _nodes_property(name: str) -> property:
    """Return a property that exposes member IDs in `State` as pysyncobj nodes."""

    def read(part: "Library") -> dict[_Peer, None]:
        return dict.fromkeys(map(_Peer, getattr(part.state, name)))

    def write(part: "Library", nodes: set[Node]) -> None:
        assert not nodes, "the membership comes from the log"

    return property(read, write)


class Library(library.SyncObj):
    """One member's pysyncobj instance, reduced to elections."""

    def __init__(self, state: State, nonce: int) -> None:
        """Start as a follower; the base class draws an election timeout from `state`.

        `nonce` is a random number of this start.
        """
        self.state = state
        _Step.now = state.now
        super().__init__(
            _Peer(state.me),
            [],
            _settings(_Log(state.journal, nonce), state.timing),
            nodeClass=_Peer,
            transport=_VoteTransport(state),
        )
        self._poller = _NoPoller()

    def __dir__(self) -> list[str]:
        """Return no names, or the library would read each attribute to find replicated methods."""
        return []

    # --- called by Raft -------------------------------------------------------------------------

    def campaign(self) -> None:
        """Increment the term and request votes; a sole voter wins immediately."""
        self._tick()

    def check_quorum(self) -> None:
        """As the leader, step down if no majority has responded for an election timeout."""
        self._tick()

    def on_vote_request(self, candidate: MemberId, request: VoteRequest) -> None:
        """Vote for `candidate` if its log is up-to-date and this member's vote is still free."""
        self._receive(
            candidate,
            "request_vote",
            term=request.term,
            last_log_index=request.last_index,
            last_log_term=request.last_term,
        )

    def lead(self) -> None:
        """Become the leader of the current term, and append a no-op entry."""
        _Step.now = self.state.now
        self._SyncObj__onBecomeLeader()

    def follow(self, leader: MemberId, term: Term) -> None:
        """Follow the leader of `term`, and reset the election timer."""
        self._receive(leader, "append_entries", term=term, commit_index=0)

    def on_timeout_now(self, leader: MemberId, term: Term) -> None:
        """Handle TimeoutNow: expire the election timer if the sender is the current leader."""
        self._receive(leader, "timeout_now", term=term)

    def _tick(self) -> None:
        _Step.now = self.state.now
        self.doTick(0.0)

    def _receive(self, sender: MemberId, kind: str, **fields: object) -> None:
        _Step.now = self.state.now
        self._SyncObj__onMessageReceived(_Peer(sender), {"type": kind, **fields})

    # --- attributes stored in `State` -----------------------------------------------------------

    _SyncObj__raftCurrentTerm = _state_property("term")
    _SyncObj__noopIDx = _state_property("first_own_index")
    _SyncObj__raftNextIndex = _state_property("next_index")
    _SyncObj__raftMatchIndex = _state_property("matches")
    _SyncObj__lastResponseTime = _state_property("last_contact_at")
    _SyncObj__raftElectionDeadline = _state_property("election_at")
    _SyncObj__transferInProgress = _state_property("is_transfer_target")
    _SyncObj__newAppendEntriesTime = _state_property("heartbeat_at")
    _SyncObj__otherNodes = _nodes_property("other_voters")
    _SyncObj__readonlyNodes = _nodes_property("non_voters")

    @property
    def _SyncObj__raftState(self) -> int:
        return _ROLES.index(self.state.role)

    @_SyncObj__raftState.setter
    def _SyncObj__raftState(self, state: int) -> None:
        self.state.set_role(_ROLES[state])

    @property
    def _SyncObj__raftLeader(self) -> MemberId | None:
        return self.state.leader

    @_SyncObj__raftLeader.setter
    def _SyncObj__raftLeader(self, node: Node | None) -> None:
        self.state.leader = None if node is None else MemberId(node.id)

    @property
    def _SyncObj__votedForNodeId(self) -> MemberId | None:
        return self.state.journal.vote

    @_SyncObj__votedForNodeId.setter
    def _SyncObj__votedForNodeId(self, vote: MemberId | None) -> None:
        """Do nothing: the library passes each vote to the journal right afterward."""

    @property
    def _SyncObj__raftCommitIndex(self) -> LogIndex:
        """Report the whole log as committed, which disables the library's commit logic.

        That logic would count this member's own entries before they are durable (F3), and commit a
        follower's tail that no leader has verified (F7).
        """
        return self.state.journal.last_index

    @_SyncObj__raftCommitIndex.setter
    def _SyncObj__raftCommitIndex(self, index: LogIndex) -> None:
        """Ignore the library's commit index."""

    # --- handled by Raft instead ----------------------------------------------------------------

    def _SyncObj__generateRaftTimeout(self) -> float:
        return self.state.election_timeout()

    def _SyncObj__connectedToAnyone(self) -> bool:
        return True  # Raft decides when to call `campaign`

    def _SyncObj__sendAppendEntries(self) -> None:
        """Do nothing: `Leader` replicates the log (F9, F20)."""

    def _SyncObj__applyLogEntries(self) -> bool:
        return False

    # --- disabled -------------------------------------------------------------------------------

    def _checkCommandsToApply(self) -> None:
        """Nothing is queued or forwarded inside the library (F16)."""

    def _SyncObj__tryLogCompaction(self) -> None:
        """Do nothing: the member compacts the log."""

    def _SyncObj__doApplyCommand(self, command: object) -> object:
        raise AssertionError("unreachable: entries are applied in batches")

    def _SyncObj__loadDumpFile(self, clearJournal: bool) -> None:  # noqa: N803, FBT001
        raise AssertionError("unreachable: no dump file is configured")

    def _SyncObj__changeCluster(self, request: object) -> bool:
        raise AssertionError("unreachable: the membership comes from the log")

    def _SyncObj__doChangeCluster(
        self,
        request: object,
        reverse: bool = False,  # noqa: FBT001, FBT002 - the library's signature
    ) -> bool:
        raise AssertionError("unreachable: the membership comes from the log")


def _settings(log: _Log, timing: RaftTiming) -> SyncObjConf:
    return SyncObjConf(
        autoTick=False,
        journalFile=log,
        appendEntriesUseBatch=True,
        dynamicMembershipChange=False,
        commandsWaitLeader=False,
        fullDumpFile=None,
        logCompactionMinEntries=_ENORMOUS,
        logCompactionMinTime=_ENORMOUS,
        raftMinTimeout=timing.election_s,
        raftMaxTimeout=2 * timing.election_s,
        appendEntriesPeriod=timing.heartbeat_s,
        leaderFallbackTimeout=timing.election_s,
        connectionTimeout=2 * timing.election_s,
    )
