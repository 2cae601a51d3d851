"""Runs a seeded series of operations against two targets in lock step."""

from collections.abc import Callable

from google.protobuf.message import Message

from kvstore.wire.pb import rpc_pb2
from tests.conformance.differential.comparing import (
    Mismatch,
    Normaliser,
    compare_outcomes,
    describe,
    shown,
)
from tests.conformance.differential.differences import Allowed
from tests.conformance.differential.generator import STREAMS, Generator, Known
from tests.conformance.differential.operations import (
    CancelWatch,
    KeepAlive,
    OpenWatch,
    Operation,
    ReopenStream,
    RequestProgress,
    Unary,
)
from tests.conformance.differential.ranges import RangeGenerator
from tests.conformance.differential.statistics import Statistics
from tests.conformance.differential.watching import History, Side, StreamPair
from tests.support.clients.target import Outcome, Target

CONSENSUS = frozenset({"Put", "DeleteRange", "Txn", "Compact", "LeaseGrant", "LeaseRevoke"})
"""These go through the log. Others may be served from local state, so they need a barrier first."""

COMPACTED = ("OUT_OF_RANGE", "etcdserver: mvcc: required revision has been compacted")
COMPACTIONS_KEPT = 10


class Run:
    """Two targets, their known state, and the watch streams open on both."""

    def __init__(
        self,
        reference: Target,
        candidate: Target,
        statistics: Statistics,
        *,
        is_compared_with_itself: bool,
    ) -> None:
        """Open the streams of both targets.

        Args:
            reference: a real etcd cluster.
            candidate: the cluster under test.
            statistics: the counters to update.
            is_compared_with_itself: whether both run the same binary.
        """
        differences = frozenset[Allowed]() if is_compared_with_itself else frozenset(Allowed)
        self._statistics = statistics
        self.differences = differences
        self._aliases: dict[int, int] = {}
        """Maps the candidate's server-chosen lease ids to the reference's."""
        self._targets = (reference, candidate)
        self._normalisers = (
            Normaliser(differences=frozenset(), lease_aliases={}),
            Normaliser(differences=differences, lease_aliases=self._aliases),
        )
        self.known = Known(member_count=len(reference.endpoints))
        self._sides = [
            Side(target, normaliser.identity, History(target))
            for target, normaliser in zip(self._targets, self._normalisers, strict=True)
        ]
        self._compactions: list[int] = []
        """Revisions for which etcd may have cached a hash from before their compaction."""
        self._compared_revision = 0
        self._closed_fragments = 0
        self._streams = [self._new_stream(number) for number in range(STREAMS)]

    def run(
        self,
        seed: int,
        operations: int,
        generating: Callable[[int, Known], Generator | RangeGenerator] = Generator,
    ) -> None:
        """Run at least this many operations.

        Raises:
            Mismatch: naming seed and operation.
        """
        generator = generating(seed, self.known)
        last = self._statistics.operations + operations
        recent: list[Operation] = []
        while self._statistics.operations < last:
            for operation in generator.next():
                recent = [*recent[-4:], operation]
                try:
                    self.step(operation)
                except Exception as error:
                    number = self._statistics.operations
                    context = "\n".join(f"  {_brief(before)}" for before in recent)
                    raise Mismatch(
                        f"seed {seed}, operation {number}:\n{error}\nlast operations:\n{context}"
                    ) from error

    def step(self, operation: Operation) -> None:
        """Run one operation on both targets, compare, and wait for the events it caused."""
        self._execute(operation)
        self._settle()

    def _execute(self, operation: Operation) -> None:
        match operation:
            case Unary():
                self._unary(operation)
            case KeepAlive():
                self._keep_alive(operation)
            case OpenWatch():
                self._open_watch(operation)
            case CancelWatch():
                request: Message = rpc_pb2.WatchCancelRequest(watch_id=operation.watch_id)
                self._statistics.count_request("Watch.cancel", request)
                self._streams[operation.stream].cancel(operation.watch_id)
                self._record_watch_ids(operation.stream)
            case RequestProgress():
                self._statistics.count_request("Watch.progress", rpc_pb2.WatchProgressRequest())
                self._streams[operation.stream].request_progress(self.known.revision)
            case ReopenStream():
                self._statistics.count_request("Watch.reopen", rpc_pb2.WatchRequest())
                self._close_stream(operation.stream)
                self._streams[operation.stream] = self._new_stream(operation.stream)
                self._record_watch_ids(operation.stream)

    def close(self) -> None:
        """Close every stream; the targets stay open."""
        for number in range(STREAMS):
            self._close_stream(number)
        for side in self._sides:
            side.history.close()

    # --- unary

    def _unary(self, operation: Unary) -> None:
        self._statistics.count_request(operation.rpc, operation.request)
        if isinstance(operation.request, rpc_pb2.CompactionRequest):
            # A watcher that is still catching up could be canceled on one side only.
            for target in self._targets:
                target.wait_until_watchers_are_synced()
        if operation.rpc not in CONSENSUS or _is_local_txn(operation.request):
            for target in self._targets:
                target.barrier(operation.member)
        reference, candidate = self._call_both(operation)
        if self._is_hash_of_compaction(operation):
            self._expect_hash(operation.request, candidate)
        else:
            compare_outcomes(
                self._normalisers[0].normalise(operation, reference),
                self._normalisers[1].normalise(operation, candidate),
            )
        if not reference.is_ok:
            self._statistics.errors[f"{reference.code} {_generic(reference.text)}"] += 1
        self._learn(operation.request, reference, candidate)

    def _call_both(self, operation: Unary) -> tuple[Outcome, Outcome]:
        reference, candidate = self._targets
        pending = reference.start(operation.rpc, operation.request, operation.member)
        translated = self._translate(operation.request)
        other = candidate.start(operation.rpc, translated, operation.member)
        return pending.outcome(), other.outcome()

    def _is_hash_of_compaction(self, operation: Unary) -> bool:
        return (
            Allowed.HASH_AT_COMPACT_REVISION in self.differences
            and isinstance(operation.request, rpc_pb2.HashKVRequest)
            and operation.request.revision in self._compactions
        )

    def _expect_hash(self, request: Message, candidate: Outcome) -> None:
        assert isinstance(request, rpc_pb2.HashKVRequest)
        compacted, response = self.known.compact_revision, candidate.response
        if 0 < request.revision < compacted:
            is_right = (candidate.code, candidate.text) == COMPACTED
        else:
            is_right = (
                isinstance(response, rpc_pb2.HashKVResponse)
                and bool(response.hash)
                and response.compact_revision == compacted
                and response.hash_revision == (request.revision or self.known.revision)
            )
        if not is_right:
            raise Mismatch(f"HashKV at a compacted revision: {describe(candidate)}")
        self._statistics.differences[Allowed.HASH_AT_COMPACT_REVISION] += 1

    def _translate(self, request: Message) -> Message:
        """Return the request with server-chosen lease ids replaced by the candidate's."""
        match request:
            case rpc_pb2.LeaseRevokeRequest():
                return rpc_pb2.LeaseRevokeRequest(ID=self._candidate_lease(request.ID))
            case rpc_pb2.LeaseTimeToLiveRequest():
                own = self._candidate_lease(request.ID)
                return rpc_pb2.LeaseTimeToLiveRequest(ID=own, keys=request.keys)
            case _:
                return request

    def _candidate_lease(self, reference_lease: int) -> int:
        for ours, theirs in self._aliases.items():
            if theirs == reference_lease:
                return ours
        return reference_lease

    def _learn(self, request: Message, reference: Outcome, candidate: Outcome) -> None:
        if reference.response is None:
            return
        known = self.known
        header = getattr(reference.response, "header")  # noqa: B009 - no shared type
        known.revision = max(known.revision, header.revision)
        match request, reference.response, candidate.response:
            case rpc_pb2.CompactionRequest(), _, _:
                known.compact_revision = request.revision
                self._compactions = [*self._compactions, request.revision][-COMPACTIONS_KEPT:]
            case rpc_pb2.LeaseGrantRequest(), rpc_pb2.LeaseGrantResponse() as theirs, ours:
                assert isinstance(ours, rpc_pb2.LeaseGrantResponse)
                if request.ID:
                    known.leases.add(request.ID)
                else:
                    self._aliases[ours.ID] = theirs.ID
                    known.chosen_leases.append(theirs.ID)
            case rpc_pb2.LeaseRevokeRequest(), _, _:
                known.leases.discard(request.ID)
                if request.ID in known.chosen_leases:
                    known.chosen_leases.remove(request.ID)
            case _:
                pass

    # --- streams

    def _keep_alive(self, operation: KeepAlive) -> None:
        for lease in operation.leases:
            request = rpc_pb2.LeaseKeepAliveRequest(ID=lease)
            self._statistics.count_request("LeaseKeepAlive", request)
        reference, candidate = (
            self._kept_alive(number, operation) for number in range(len(self._targets))
        )
        if reference != candidate:
            raise Mismatch(f"reference: {reference}\ncandidate: {candidate}")

    def _kept_alive(
        self, number: int, operation: KeepAlive
    ) -> list[rpc_pb2.LeaseKeepAliveResponse]:
        """Return one target's masked keep-alive responses, one per lease."""
        target, identity = self._targets[number], self._normalisers[number].identity
        target.barrier(operation.member)
        stream = target.keep_alive(operation.member)
        for lease in operation.leases:
            own = self._candidate_lease(lease) if number else lease
            stream.send(rpc_pb2.LeaseKeepAliveRequest(ID=own))
        count = len(operation.leases)
        stream.wait(
            lambda: len(stream.responses) >= count, f"{target.name}: {count} responses in a stream"
        )
        masked = []
        for lease, message in zip(operation.leases, stream.responses, strict=True):
            response = rpc_pb2.LeaseKeepAliveResponse.FromString(message.SerializeToString())
            identity.check_and_mask(response.header, operation.member)
            if number and response.ID == self._candidate_lease(lease):  # noqa: SIM300
                response.ID = lease
            masked.append(response)
        stream.close()
        return masked

    def _open_watch(self, operation: OpenWatch) -> None:
        self._statistics.count_request("Watch.create", operation.request)
        refusal = self._streams[operation.stream].open(
            operation.request, self.known.compact_revision
        )
        if refusal is not None:
            self._statistics.errors[f"watch: {refusal}"] += 1
        self._record_watch_ids(operation.stream)

    def _new_stream(self, number: int) -> StreamPair:
        return StreamPair(self._sides, number % self.known.member_count, self.differences)

    def _close_stream(self, number: int) -> None:
        stream = self._streams[number]
        self._closed_fragments += stream.fragmented_responses
        stream.close()

    def _record_watch_ids(self, stream: int) -> None:
        self.known.watch_ids[stream] = self._streams[stream].watch_ids

    def _settle(self) -> None:
        """Bring history and all watchers up to the last revision, and compare both histories."""
        new = []
        for side in self._sides:
            side.history.read_to(self.known.revision)
            # One side may have read further already; the rest is compared once both have.
            new.append(side.history.between(self._compared_revision, self.known.revision))
        if new[0] != new[1]:
            sides = ["\n".join(shown(event) for event in events) for events in new]
            raise Mismatch(f"reference: {sides[0]}\ncandidate: {sides[1]}")
        self._compared_revision = self.known.revision
        self._statistics.events += len(new[0])
        for stream in self._streams:
            stream.settle()
        self._statistics.fragmented_responses = self._closed_fragments + sum(
            stream.fragmented_responses for stream in self._streams
        )


def _is_local_txn(request: Message) -> bool:
    """Whether a member serves this transaction from local state, without a barrier or the log."""
    return isinstance(request, rpc_pb2.TxnRequest) and all(
        op.request_range.serializable for op in (*request.success, *request.failure)
    )


def _generic(text: str) -> str:
    """Return an error message without its request-specific number."""
    if text.startswith("grpc: received message larger than max"):
        return "grpc: received message larger than max"
    return text


def _brief(operation: Operation) -> str:
    text = " ".join(f"{operation}".split())
    return text if len(text) < 600 else text[:600] + "…"
