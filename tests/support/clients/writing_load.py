"""A load of puts with unique values, and the invariants that must hold for them under any fault.

Each put is acknowledged, refused or of unknown outcome. Afterwards a watch reads the whole history
on every member. An acknowledged value must appear exactly once, at the revision of its response,
and any other value at most once. Nothing else may appear, and all members must agree.
"""

import threading
import time
from dataclasses import dataclass, field

from kvstore.wire.pb import kv_pb2, rpc_pb2
from tests.support.clients.target import Stream, StreamEnded, StreamSilent, Target

PREFIX = b"load/"
PREFIX_END = b"load0"
KEYS_PER_WRITER = 10
PUT_TIMEOUT_S = 3.0


@dataclass(slots=True)
class Outcomes:
    """The outcome of each put, by value."""

    acknowledged: dict[bytes, int] = field(default_factory=dict)
    """The revision of each acknowledged value."""
    unknown: set[bytes] = field(default_factory=set)
    failures: dict[str, int] = field(default_factory=dict)


class WritingLoad:
    """A context manager that runs writer threads, each cycling through the members."""

    def __init__(self, target: Target, writers: int = 4) -> None:
        self.outcomes = Outcomes()
        self._target = target
        self._stopping = threading.Event()
        self._lock = threading.Lock()
        self._threads = [
            threading.Thread(target=self._write, args=(number,)) for number in range(writers)
        ]

    def __enter__(self) -> "WritingLoad":
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *error: object) -> None:
        self._stopping.set()
        for thread in self._threads:
            thread.join()

    @property
    def acknowledged(self) -> int:
        """The number of puts acknowledged so far."""
        return len(self.outcomes.acknowledged)

    def wait_for_progress(self, puts: int = 20, timeout_s: float = 30.0) -> None:
        """Wait until `puts` more are acknowledged, so that a fault hits an active load."""
        goal = self.acknowledged + puts
        deadline = time.monotonic() + timeout_s
        while self.acknowledged < goal:
            if time.monotonic() > deadline:
                raise TimeoutError(f"no progress in {timeout_s} s: {self.outcomes.failures}")
            time.sleep(0.01)

    def _write(self, writer: int) -> None:
        members = len(self._target.endpoints)
        member = writer % members
        number = 0
        while not self._stopping.is_set():
            number += 1
            value = b"%d-%d" % (writer, number)
            request = rpc_pb2.PutRequest(
                key=PREFIX + b"%d-%d" % (writer, number % KEYS_PER_WRITER), value=value
            )
            outcome = self._target.start(
                "Put", request, member, timeout_s=PUT_TIMEOUT_S, wait_for_ready=False
            ).outcome()
            with self._lock:
                if isinstance(outcome.response, rpc_pb2.PutResponse):
                    self.outcomes.acknowledged[value] = outcome.response.header.revision
                    continue
                # Even a refused connection counts as unknown, which only weakens the check.
                self.outcomes.unknown.add(value)
                failure = f"{outcome.code} {outcome.text}"[:80]
                self.outcomes.failures[failure] = self.outcomes.failures.get(failure, 0) + 1
            member = (member + 1) % members
            time.sleep(0.02)


def read_history(target: Target, member: int, until: int) -> list[kv_pb2.Event]:
    """Return `member`'s events under the load's prefix, from revision 1 up to `until`."""
    stream: Stream = target.watch(member)
    create = rpc_pb2.WatchCreateRequest(key=PREFIX, range_end=PREFIX_END, start_revision=1)
    stream.send(rpc_pb2.WatchRequest(create_request=create))
    events: list[kv_pb2.Event] = []
    read = 0

    def has_all() -> bool:
        nonlocal read
        for response in stream.responses[read:]:
            assert isinstance(response, rpc_pb2.WatchResponse)
            read += 1
            events.extend(response.events)
        return bool(events) and events[-1].kv.mod_revision >= until

    try:
        stream.wait(has_all, f"history of member {member} up to revision {until}", 60)
    except (StreamEnded, StreamSilent) as error:
        last = events[-1].kv.mod_revision if events else None
        raise AssertionError(f"member {member}: {error}; last event at {last}") from error
    finally:
        stream.close()
    return events


def check_history(events: list[kv_pb2.Event], outcomes: Outcomes) -> None:
    """Check this module's invariants on one member's history."""
    revision_of: dict[bytes, int] = {}
    last = 0
    for event in events:
        value, revision = event.kv.value, event.kv.mod_revision
        assert revision > last, f"revision {revision} after {last}"
        last = revision
        assert value not in revision_of, (
            f"{value!r} applied twice: {revision_of[value]}, {revision}"
        )
        revision_of[value] = revision
    lost = outcomes.acknowledged.keys() - revision_of.keys()
    assert not lost, f"{len(lost)} acknowledged puts lost, such as {sorted(lost)[:5]}"
    for value, revision in outcomes.acknowledged.items():
        assert revision_of[value] == revision, f"{value!r} answered {revision}, is elsewhere"
    invented = revision_of.keys() - outcomes.acknowledged.keys() - outcomes.unknown
    assert not invented, f"values that were never put: {sorted(invented)[:5]}"


def check_members_agree(target: Target, outcomes: Outcomes) -> None:
    """Check every member's history and that their hashes at one revision are equal."""
    members = range(len(target.endpoints))
    revision = max(target.barrier(member) for member in members)
    for member in members:
        check_history(read_history(target, member, _last_put(target)), outcomes)
    hashes = set()
    for member in members:
        target.barrier(member)
        outcome = target.call("HashKV", rpc_pb2.HashKVRequest(revision=revision), member)
        assert isinstance(outcome.response, rpc_pb2.HashKVResponse), outcome
        hashes.add((outcome.response.hash, outcome.response.compact_revision))
    assert len(hashes) == 1, f"members differ at revision {revision}: {hashes}"


def _last_put(target: Target) -> int:
    request = rpc_pb2.RangeRequest(
        key=PREFIX,
        range_end=PREFIX_END,
        sort_order=rpc_pb2.RangeRequest.DESCEND,
        sort_target=rpc_pb2.RangeRequest.MOD,
        limit=1,
    )
    outcome = target.call("Range", request)
    assert isinstance(outcome.response, rpc_pb2.RangeResponse), outcome
    return outcome.response.kvs[0].mod_revision
