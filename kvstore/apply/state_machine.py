"""The replicated state machine, and the transaction in which it applies entries.

Apply is a deterministic function of (state, entry). Entries that are applied together share one
backend transaction, which also stores the applied index, so a crash keeps both or neither. A
request is refused before its first write, because the backend cannot roll back part of a
transaction.
"""

from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from struct import Struct
from typing import Final

from kvstore.apply import meta, stored_times
from kvstore.apply.alarms import CORRUPT, NOSPACE, Alarms
from kvstore.apply.attribution import Attribution
from kvstore.apply.auth_operations import AuthOperations
from kvstore.apply.caps import Caps
from kvstore.apply.command import (
    IDENTIFIED_KINDS,
    OPERATIONS,
    VERSION,
    Batch,
    BatchId,
    Effect,
    OperationKind,
    decode_as_user,
    decode_entry,
)
from kvstore.apply.deep_txn import decode_txn
from kvstore.apply.duplicates import first_outcome
from kvstore.apply.fast.operations import FastOperations
from kvstore.apply.fast.runs import RUN_LENGTH_MAX, Run, split_runs
from kvstore.apply.fast.short import ShortEntry
from kvstore.apply.mapped_txn import without_map
from kvstore.apply.notices import NOTICED_KINDS, Notice, notice_of
from kvstore.apply.operations import Operations
from kvstore.apply.permits import check_operation
from kvstore.apply.receipts import CHANGED, UNCHANGED, Receipts
from kvstore.apply.reply import Outcome, Reply
from kvstore.apply.requests import txn_puts
from kvstore.apply.stopwatch import Stopwatch
from kvstore.apply.term_marks import Mark, TermMarks, load_marks, store_marks
from kvstore.apply.txn import apply_txn
from kvstore.auth import ANONYMOUS, AuthStore, Identity
from kvstore.backend.backend import Backend, WriteTxn
from kvstore.backend.schema import VERSIONED_FORMAT, Tree
from kvstore.base import fast_paths
from kvstore.base.cluster_version import (
    AUTHORS,
    HISTORIES,
    LEASE_CHECKPOINTS,
    PIECES,
    REQUEST_IDS,
    VALUES_ONCE,
)
from kvstore.base.errors import Corrupt, LeaseNotFound, RequestRefused, SpaceExceeded
from kvstore.base.ids import LeaseId, LogIndex, MemberId, Term
from kvstore.lease import Lessor
from kvstore.lease.checkpoints import decode_checkpoint
from kvstore.mvcc import Changes, Counts, Store
from kvstore.mvcc.authors import AuthorLog
from kvstore.wire.pb import raft_pb2, rpc_pb2
from kvstore.wire.protobuf import varint_field
from kvstore.wire.request_id import ID_BYTES, id_of

_MEMBER_ID: Final = Struct("<Q")
_AS_USER: Final = int(OperationKind.AS_USER)
_UNTIMED: Final = Stopwatch(float, lambda _sequence, _seconds: None)
"""Never started, so it has no state."""


@dataclass(slots=True)
class ApplyResult:
    """The results of one apply transaction, for clients and watchers."""

    batches: list[tuple[BatchId, list[Sequence[Outcome]]]] = field(default_factory=list)
    """Each batch with its outcomes in parts, which `joined` concatenates."""
    changes: Iterable[Changes] = ()
    """In revision order; can be iterated only once."""
    counts: Counts = field(default_factory=Counts)
    granted_ttls_s: list[int] = field(default_factory=list)
    notices: list[Notice] = field(default_factory=list)


class StateMachine:
    """Keys, leases, alarms, member attributes, users, roles and caps, in one backend."""

    def __init__(self, backend: Backend, *, has_fast_paths: bool = fast_paths.ARE_ON) -> None:
        self.backend = backend
        self.has_fast_paths = has_fast_paths
        self.store = Store(backend)
        self.authors = AuthorLog()
        stored = backend.begin_read()
        try:
            self.cluster_version = meta.require_supported(meta.cluster_version(stored))
            """As of the last committed transaction."""
            backend.splits_values = self.cluster_version >= PIECES
            self.lessor = Lessor.load(stored)
            self.alarms = Alarms(stored)
            self.receipts = Receipts(stored)
            self.auth = AuthStore.load(stored)
            self.caps = Caps(stored, self.auth)
            self.applied = meta.applied(stored)
            self.term_marks = load_marks(stored)
            self.attributes = _load_attributes(stored.scan(Tree.MEMBERS))
        finally:
            stored.close()

    def move_to(self, copy: "StateMachine") -> None:
        """Switch to the backend of a copy that has applied the same entries.

        The in-memory state is identical and is kept, so a leader's leases keep their deadlines.
        """
        assert copy.applied == self.applied, f"copy at {copy.applied}, not {self.applied}"
        self.backend, self.store = copy.backend, copy.store

    def begin_apply(
        self,
        entry_bytes: int,
        changes: int,
        *,
        is_short: bool = False,
        is_awaited: Callable[[BatchId], bool] = lambda _: True,
    ) -> "ApplyTxn":
        """Begin an apply transaction for entries of the given size and number of changes.

        With `is_short`, the transaction commits before any other read, and `changes` is an upper
        bound. Otherwise it may change more keys, and the caller must call `Backend.reserve_written`
        before the commit. `is_awaited` returns whether a client of this process is waiting for the
        responses of a batch.

        Raises:
            StorageFull: the disk cannot hold the changes; nothing was written.
        """
        self.backend.reserve(entry_bytes, changes, may_use_reserve=True)
        return ApplyTxn(self, is_short=is_short, is_awaited=is_awaited)


class ApplyTxn:
    """An apply transaction: applies consecutive entries in one backend transaction.

    `apply` is a generator. Long requests yield between slices, and other code may read, but not
    write, in between.
    """

    def __init__(
        self, machine: StateMachine, *, is_short: bool, is_awaited: Callable[[BatchId], bool]
    ) -> None:
        self._is_awaited = is_awaited
        self._machine = machine
        self._txn = machine.backend.begin_write(is_short=is_short)
        self._writer = machine.store.begin(self._txn)
        self._operations = Operations(
            self._txn, self._writer, machine.lessor, machine.caps.prefixes
        )
        self._fast = (
            FastOperations(self._operations, machine.alarms, machine.auth, machine.receipts)
            if machine.has_fast_paths
            else None
        )
        self.stopwatch = _UNTIMED
        """A serving member sets its own."""
        self._attribution = Attribution(machine.authors, self._txn)
        self._result = ApplyResult()
        self._user = ""
        """The user of the request that the slow path is applying."""
        self._applied = machine.applied
        self._cluster_version = machine.cluster_version
        # Handler tables, built on first use because the batch path does not need them. `commit`
        # drops them: they form a reference cycle, which would keep the transaction's data alive
        # until the garbage collector runs.
        self._short: dict[int, Callable[[bytes], Reply]] | None = None
        self._long: dict[int, Callable[[bytes], Generator[None, None, Reply]]] | None = None

    @property
    def txn(self) -> WriteTxn:
        """The backend transaction, in which the member may store its own metadata."""
        return self._txn

    @property
    def revision(self) -> int:
        """The store revision after the entries that were applied so far."""
        return self._writer.revision

    def apply(
        self, index: LogIndex, term: Term, command: bytes, read: ShortEntry | None = None
    ) -> Iterator[None]:
        """Apply one command entry in slices. Raises only if this member must stop.

        `read` is the decoded entry, if `read_short` has already produced it.
        """
        if self._fast is None:
            for batch in decode_entry(command):
                yield from self._apply_batch(batch)
        elif read is None:
            for batch in decode_entry(command):
                yield from self._apply_runs(self._fast, batch, split_runs(batch))
        else:
            for batch, runs in read.batches:
                yield from self._apply_runs(self._fast, batch, runs)
        self.skip(index, term)

    def apply_noop(self, index: LogIndex, term: Term, token: bytes) -> None:
        """Apply a no-op entry. With a token, it begins a term."""
        if token and self._cluster_version >= HISTORIES:
            marks = self._machine.term_marks or TermMarks(index - 1)
            marks = marks.with_mark(Mark(index, term, token))
            self._machine.term_marks = store_marks(self._txn, marks)
        self.skip(index, term)

    def skip(self, index: LogIndex, term: Term) -> None:
        """Advance the applied index past an entry, without applying anything."""
        assert index == self._applied.index + 1, f"{index} applied after {self._applied.index}"
        self._applied = meta.Applied(index, term)

    def set_membership(self, encoded: bytes, removed: Iterable[MemberId], members: int) -> None:
        """Store a membership of `members` members, and delete the attributes of removed ones."""
        meta.set_membership(self._txn, encoded)
        if members == 1:  # the only trace of --force-new-cluster, which may lose committed entries
            self._machine.lessor.void_marks(self._txn, self._applied.index)
            self._machine.receipts.end_epoch(self._txn)
        for member in removed:
            if self._machine.attributes.pop(member, None) is not None:
                self._txn.delete(Tree.MEMBERS, _MEMBER_ID.pack(member))

    def commit(self) -> ApplyResult:
        """Commit the transaction, and return its results."""
        machine, result = self._machine, self._result
        meta.set_applied(self._txn, self._applied)
        machine.authors.flush(self._txn)
        if machine.caps.prefixes.by_prefix:
            machine.caps.prefixes.flush(self._txn)
        self._writer.finish()
        self._txn.commit()
        machine.store.commit(self._writer)
        machine.applied = self._applied
        if self._cluster_version != machine.cluster_version:
            machine.cluster_version = self._cluster_version
            machine.store.set_format(VERSIONED_FORMAT)
            machine.backend.splits_values = self._cluster_version >= PIECES
        result.changes = self._writer.changes()
        result.counts = self._writer.counts
        self._short = self._long = None
        return result

    def _begin_batch(self, batch: Batch) -> list[Sequence[Outcome]]:
        """Return the list that collects the outcomes of the batch."""
        self._operations.is_awaited = is_awaited = self._is_awaited(batch.id)
        if self.stopwatch is not _UNTIMED:
            self.stopwatch.begin_batch(batch.id.sequence if is_awaited else -1)
        # The only client of a standby is the migration, which repeats the changes of others.
        is_known = self._cluster_version >= AUTHORS and not self._machine.lessor.is_standby
        self._attribution.begin_batch(batch.addresses, is_known=is_known)
        parts: list[Sequence[Outcome]] = []
        self._result.batches.append((batch.id, parts))
        return parts

    def _apply_batch(self, batch: Batch) -> Iterator[None]:
        """Apply a batch on the slow path, one operation at a time."""
        outcomes: list[Outcome] = []
        self._begin_batch(batch).append(outcomes)
        for kind, payloads in batch.operations:
            for payload in payloads:
                if outcomes and len(outcomes) % RUN_LENGTH_MAX == 0:
                    yield
                user, inner_kind, request = (
                    decode_as_user(payload) if kind == _AS_USER else (ANONYMOUS, kind, payload)
                )
                before = self.revision
                outcome = yield from self._apply_operation(user, inner_kind, request)
                if self.revision != before:
                    self._attribution.add_request(user.name, inner_kind, len(outcomes), before + 1)
                outcomes.append(outcome)
                self.stopwatch.finished([request])

    def _apply_runs(
        self, fast: FastOperations, batch: Batch, runs: Iterable[Run]
    ) -> Iterator[None]:
        parts = self._begin_batch(batch)
        position = 0
        for run in runs:
            if parts:
                yield
            before = self._writer.revision
            outcomes = yield from fast.apply(run, self._apply_operation, self.stopwatch)
            after = self._writer.revision
            if after != before:
                self._attribution.add_run(run, position, outcomes, before, after)
            position += len(run.requests)
            parts.append(outcomes)

    def _apply_operation(
        self, user: Identity, kind: int, payload: bytes
    ) -> Generator[None, None, Outcome]:
        if kind in IDENTIFIED_KINDS and self._cluster_version >= REQUEST_IDS and id_of(payload):
            return self._apply_once(user, kind, payload)
        return self._execute(user, kind, payload)

    def _apply_once(
        self, user: Identity, kind: int, payload: bytes
    ) -> Generator[None, None, Outcome]:
        """Apply a request with an ID, or return the outcome that it has had before."""
        machine, on, request = self._machine, self._operations, payload[ID_BYTES:]
        try:
            receipt = machine.receipts.find(self._txn, user.name, payload)
            if receipt is not None and machine.auth.is_enabled:  # the response is read anew
                yield from self._check_permissions(user, kind, request)
        except RequestRefused as refusal:
            return refusal
        if receipt is not None:
            return (yield from first_outcome(receipt, kind, request, on))
        before, on.trace = self.revision, []
        outcome = yield from self._execute(user, kind, request)
        if isinstance(outcome, RequestRefused):
            machine.receipts.add_refusal(self._txn, payload, outcome)
        else:
            status = UNCHANGED if self.revision == before else CHANGED
            machine.receipts.add(self._txn, payload, status, self.revision, on.trace)
        return outcome

    def _check_permissions(self, user: Identity, kind: int, payload: bytes) -> Iterator[None]:
        for _ in check_operation(user, kind, payload, self._machine, self._txn):
            if self._operations.meter.is_full():
                yield

    def _execute(self, user: Identity, kind: int, payload: bytes) -> Generator[None, None, Outcome]:
        alarms, meter = self._machine.alarms, self._operations.meter
        if meter.is_full():
            yield
        kind, payload = _general_form(kind, payload)
        self._user = user.name
        try:
            if alarms.any_raised:
                _check_alarms(kind, payload, alarms)
            if self._machine.auth.is_enabled:
                yield from self._check_permissions(user, kind, payload)
            if self._short is None:
                self._short = self._short_methods()
            apply = self._short.get(kind)
            if apply is not None:
                return self._noticed(user, kind, payload, apply(payload))
            if self._long is None:
                self._long = self._long_methods()
            return (yield from self._long[kind](payload))
        except RequestRefused as refusal:
            return refusal

    def _noticed(self, user: Identity, kind: int, payload: bytes, reply: Reply) -> Reply:
        """Return `reply`, after noting a change that belongs in the member's log."""
        if kind in NOTICED_KINDS:
            notice = notice_of(self._applied.index + 1, user.name, kind, payload, reply.body)
            if notice is not None:
                self._result.notices.append(notice)
        return reply

    def _short_methods(self) -> dict[int, Callable[[bytes], Reply]]:
        machine = self._machine
        return {
            **self._operations.methods(),
            OperationKind.LEASE_GRANT: self._grant,
            OperationKind.REQUEST_EPOCH: self._begin_epoch,
            OperationKind.LEASE_CHECKPOINT: self._checkpoint_leases,
            OperationKind.ALARM: self._apply_alarm,
            OperationKind.MEMBER_ATTRIBUTES: self._publish,
            OperationKind.REVISION_TIMES: self._store_times,
            **AuthOperations(self._txn, machine.auth, machine.caps, self._current).methods(),
        }

    def _long_methods(self) -> dict[int, Callable[[bytes], Generator[None, None, Reply]]]:
        return {
            OperationKind.TXN: self._apply_txn,
            OperationKind.DELETE_RANGE: self._operations.delete_range,
            OperationKind.LEASE_REVOKE: self._revoke,
            OperationKind.LEASE_EXPIRE: self._expire,
            OperationKind.CLUSTER_VERSION: self._raise_version,
            OperationKind.CAP_COUNT: self._count_prefix,
        }

    def _expire(self, payload: bytes) -> Generator[None, None, Reply]:
        reply = yield from self._revoke(payload)
        self._writer.counts.leases_expired += 1
        return reply

    def _current(self) -> tuple[int, int]:
        """Return the store revision, and the index of the entry that is being applied."""
        return self._writer.revision, self._applied.index + 1

    def _apply_txn(self, payload: bytes) -> Generator[None, None, Reply]:
        return apply_txn(decode_txn(payload), self._operations)

    def _apply_alarm(self, payload: bytes) -> Reply:
        request = rpc_pb2.AlarmRequest.FromString(payload)
        return Reply(self._writer.revision, self._machine.alarms.apply(request, self._txn))

    def _grant(self, payload: bytes) -> Reply:
        request = rpc_pb2.LeaseGrantRequest.FromString(payload)
        index = self._applied.index + 1 if self._cluster_version >= LEASE_CHECKPOINTS else 0
        caps, lessor, lease = self._machine.caps, self._machine.lessor, LeaseId(request.ID)
        # A client that repeats its grant must learn that the lease exists.
        is_counted = (
            self._user in caps.by_user and not lessor.exists(lease) and caps.check_lease(self._user)
        )
        lessor.grant(self._txn, lease, request.TTL, index)
        if is_counted:
            caps.add_lease(self._txn, lease, self._user)
        self._writer.counts.leases_granted += 1
        self._result.granted_ttls_s.append(request.TTL)
        return Reply(
            self._writer.revision, varint_field(2, request.ID) + varint_field(3, request.TTL)
        )

    def _checkpoint_leases(self, payload: bytes) -> Reply:
        checkpoint = decode_checkpoint(payload)
        self._machine.lessor.apply_checkpoint(self._txn, checkpoint, self._applied.index + 1)
        return Reply(self._writer.revision, b"")

    def _begin_epoch(self, payload: bytes) -> Reply:
        self._machine.receipts.begin_epoch(self._txn, payload)
        return Reply(self._writer.revision, b"")

    def _revoke(self, payload: bytes) -> Generator[None, None, Reply]:
        lease = LeaseId(rpc_pb2.LeaseRevokeRequest.FromString(payload).ID)
        lessor = self._machine.lessor
        if not lessor.exists(lease):
            raise LeaseNotFound
        yield from self._operations.delete_leased(lease)
        lessor.revoke(self._txn, lease)
        if self._machine.caps.lease_counts:
            self._machine.caps.remove_lease(self._txn, lease)
        self._writer.counts.leases_revoked += 1
        return Reply(self._writer.end_request(), b"")

    def _count_prefix(self, payload: bytes) -> Generator[None, None, Reply]:
        yield from self._operations.caps.count(self._txn, payload, self._operations.meter)
        return Reply(self._writer.revision, b"")

    def _raise_version(self, payload: bytes) -> Generator[None, None, Reply]:
        version = meta.require_supported(VERSION.unpack(payload)[0])
        if version > self._cluster_version:
            if self._cluster_version < VALUES_ONCE:
                for _ in stored_times.move_parts(self._txn):
                    if self._operations.meter.is_full():
                        yield
            if self._cluster_version < HISTORIES <= version:
                self._machine.term_marks = store_marks(self._txn, TermMarks(self._applied.index))
            meta.set_cluster_version(self._txn, version)
            self._cluster_version = version
        return Reply(self._writer.revision, b"")

    def _store_times(self, payload: bytes) -> Reply:
        stored_times.store_part(self._txn, payload)
        return Reply(self._writer.revision, b"")

    def _publish(self, payload: bytes) -> Reply:
        if stored_times.holds_times(payload[: _MEMBER_ID.size]):
            if self._cluster_version >= VALUES_ONCE:  # proposed before the rise was applied
                return self._store_times(payload)
            self._txn.put(Tree.MEMBERS, payload[: _MEMBER_ID.size], payload[_MEMBER_ID.size :])
            return Reply(self._writer.revision, b"")
        (member,) = _MEMBER_ID.unpack_from(payload)
        attributes = payload[_MEMBER_ID.size :]
        self._txn.put(Tree.MEMBERS, payload[: _MEMBER_ID.size], attributes)
        self._machine.attributes[MemberId(member)] = raft_pb2.MemberAttributes.FromString(
            attributes
        )
        return Reply(self._writer.revision, b"")


def _general_form(kind: int, payload: bytes) -> tuple[int, bytes]:
    """Convert a simple put or a mapped transaction to an ordinary `PUT` or `TXN`."""
    if kind == OperationKind.SIMPLE_PUT:
        return OperationKind.PUT, payload
    if kind == OperationKind.MAPPED_TXN:
        return OperationKind.TXN, without_map(payload)
    return kind, payload


def attributes_operation(member: MemberId, attributes: raft_pb2.MemberAttributes) -> bytes:
    """Return the payload with which `member` publishes its name and client URLs."""
    return _MEMBER_ID.pack(member) + attributes.SerializeToString()


def _load_attributes(
    stored: Iterator[tuple[bytes, bytes]],
) -> dict[MemberId, raft_pb2.MemberAttributes]:
    return {
        MemberId(_MEMBER_ID.unpack(key)[0]): raft_pb2.MemberAttributes.FromString(value)
        for key, value in stored
        if not stored_times.holds_times(key)
    }


def _check_alarms(kind: int, payload: bytes, alarms: Alarms) -> None:
    operation = OPERATIONS[kind]
    if alarms.is_raised(CORRUPT) and operation.effect is not Effect.RECORD:
        raise Corrupt
    if alarms.is_raised(NOSPACE) and operation.cost_bytes:
        request = operation.decode(payload)
        if not isinstance(request, rpc_pb2.TxnRequest) or any(True for _ in txn_puts(request)):
            raise SpaceExceeded
