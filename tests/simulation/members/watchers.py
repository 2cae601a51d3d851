"""Watch clients that read slowly and resume on random members. They are verified at the end."""

from collections.abc import Mapping

from kvstore.base.key_range import KeyRange, prefix_end
from kvstore.simulation.machine import Machine
from kvstore.simulation.oracle import Revision, Violation
from kvstore.watch import WatchSpec
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import Status, StreamRequest
from tests.simulation.members.clients import Recorder
from tests.support.rpc.watch_validators import VALIDATORS, Seen, StreamClient, WatchRecord
from tests.support.rpc.watch_world import ListHistory

_RANGES = ((b"k/", prefix_end(b"k/")), (b"k/0", b""), (b"k/1", b"k/4"), (b"\x00", b"\x00"))


class WatchClient:
    """Follows all changes to a key range, over one stream at a time."""

    def __init__(self, name: str, recorder: Recorder) -> None:
        self._name = name
        self._wire = recorder.wire
        self._records = recorder.records
        self._cluster = recorder.cluster
        self._sim = recorder.sim
        self._rng = rng = recorder.sim.rng
        self._key, self._range_end = rng.choice(_RANGES)
        self._message_s = rng.choice((0.0001, 0.02, 0.2))
        self._has_second = rng.random() < 0.3
        self._next_revision = rng.choice((0, 1))
        self._reader = StreamClient()
        self._stream: StreamRequest | None = None
        self.finished: list[WatchRecord] = []
        self._open()
        self._restless()

    # --- opening streams

    def _open(self) -> None:
        machine = self._cluster.machines[self._cluster.any_member()]
        self._reader = StreamClient()
        self._stream = StreamRequest(
            self._wire,
            machine,
            "/etcdserverpb.Watch/Watch",
            self,
            message_s=self._message_s,
            state=lambda: _compact_revision(machine),
        )
        self._sim.log(self._name, "watches at", machine.id, "from", self._next_revision)
        self._cluster.oracle.record("watch opened")
        self._watch(self._next_revision)
        if self._has_second:
            ahead = self._rng.choice((0, 0, 3))
            self._watch(self._next_revision + ahead if self._next_revision else 0)

    def _watch(self, start_revision: int) -> None:
        assert self._stream is not None
        rng = self._rng
        spec = WatchSpec(
            keys=KeyRange.of(self._key, self._range_end),
            start_revision=start_revision,
            prev_kv=rng.random() < 0.5,
            progress_notify=rng.random() < 0.3,
            fragment=rng.random() < 0.3,
            no_delete=rng.random() < 0.1,
        )
        self._reader.requested.append(spec)
        request = rpc_pb2.WatchRequest()
        create = request.create_request
        create.key, create.range_end = self._key, self._range_end
        create.start_revision = start_revision
        create.prev_kv, create.progress_notify = spec.prev_kv, spec.progress_notify
        create.fragment = spec.fragment
        if spec.no_delete:
            create.filters.append(rpc_pb2.WatchCreateRequest.NODELETE)
        self._stream.request(request.SerializeToString())

    def _restless(self) -> None:
        """Periodically request progress, or reconnect to another member."""
        if self._cluster.is_quiet:
            return
        self._sim.after(self._rng.uniform(0.5, 4.0), self._restless)
        if self._stream is None:
            return
        if self._rng.random() < 0.2:
            self._stream.cancel()
            self._begin_again()
        else:
            request = rpc_pb2.WatchRequest()
            request.progress_request.SetInParent()
            self._stream.request(request.SerializeToString())

    def _begin_again(self) -> None:
        self.finished += self._reader.all_watches
        self._stream = None
        self._sim.after(self._rng.uniform(0.01, 0.5), self._open)

    # --- responses

    def received(self, message: bytes, sent_state: int) -> None:
        response = rpc_pb2.WatchResponse.FromString(message)
        try:
            self._reader.read(response, sent_state)
        except AssertionError as broken:
            raise Violation("watch_stream", f"{self._name}: {broken!r} {response}") from broken
        if response.canceled and response.compact_revision:
            self._cluster.oracle.record("watch compacted")
            self._next_revision = max(self._next_revision, response.compact_revision)
            if self._stream is not None:
                self._stream.cancel()
                self._begin_again()
            return
        if not response.events and not response.created:
            self._cluster.oracle.record("watch progress")
        received = max((event.kv.mod_revision for event in response.events), default=0)
        if received:
            self._cluster.oracle.record("watch response")
            self._records.seen.append((self._sim.now, received))
        self._advance()

    def ended(self, status: Status) -> None:
        self._sim.log(self._name, "watch ended:", status.text)
        self._begin_again()

    def _advance(self) -> None:
        """Move the resume point past what the stream's first watch has received."""
        if self._reader.all_watches:
            record = self._reader.all_watches[0]
            received = max(
                [record.first_revision - 1, *(_complete_up_to(seen) for seen in record.seen[-1:])]
            )
            self._next_revision = max(self._next_revision, received + 1)

    # --- verification

    def has_seen_last(self, history: Mapping[int, Revision]) -> bool:
        """Whether every open watch has received the last event that matches it."""
        if self._stream is None or self._reader.requested:
            return False
        return all(
            record.last_revision >= _last_wanted(record, history)
            for record in self._reader.watches.values()
        )

    def verify(self, history: ListHistory) -> None:
        """Verify all watches, open or closed, against the history."""
        for record in self.finished + self._reader.all_watches:
            for name, check in VALIDATORS.items():
                try:
                    check(record, history)
                except AssertionError as broken:
                    raise Violation(
                        f"watch_{name.lower()}",
                        f"{self._name}, {record.spec}, created at {record.created_revision}: "
                        f"{broken!r}",
                    ) from broken


def _last_wanted(record: WatchRecord, history: Mapping[int, Revision]) -> int:
    for revision in sorted(history, reverse=True):
        if revision < record.first_revision:
            return 0
        for event in history[revision].events:
            if event.key in record.spec.keys and not (record.spec.no_delete and event.is_delete):
                return revision
    return 0


def _complete_up_to(seen: Seen) -> int:
    """Return the revision up to which a response is complete."""
    return seen.events[-1].kv.mod_revision if seen.events else seen.header_revision


def _compact_revision(machine: Machine) -> int:
    return machine.node.member.machine.store.compact_revision
