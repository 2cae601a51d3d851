"""A leader paused (SIGSTOP) for longer than a lease's TTL must notice that it was deposed."""

import threading
import time

import pytest

from kvstore.wire.pb import rpc_pb2
from tests.support.clients.target import StreamEnded, StreamSilent, Target
from tests.support.clusters.process import ClusterProcess, Program

pytestmark = [pytest.mark.slow]

LEASE = 77
TTL_S = 4
FULL_BEYOND_S = 10.0
SMALL_BEYOND_S = 2.0
LEASED = b"leased"
COUNTER = b"counter"


class Keeper:
    """Keeps the lease alive and rewrites a key, through members that are not paused.

    Reads are compared by acknowledged revision, not by value: a put with an unknown outcome may be
    applied as late as when the paused leader resumes.
    """

    def __init__(self, target: Target, members: list[int]) -> None:
        self._target = target
        self._members = members
        self._stopping = threading.Event()
        self._threads = [
            threading.Thread(target=self._keep_alive),
            threading.Thread(target=self._count),
        ]
        self.renewals = 0
        self.acknowledged = 0
        self.expired_responses = 0
        for thread in self._threads:
            thread.start()

    def stop(self) -> None:
        self._stopping.set()
        for thread in self._threads:
            thread.join()

    def _keep_alive(self) -> None:
        attempt = 0
        while not self._stopping.wait(0.3):
            attempt += 1
            stream = self._target.keep_alive(self._members[attempt % len(self._members)])
            stream.send(rpc_pb2.LeaseKeepAliveRequest(ID=LEASE))
            try:
                stream.wait(lambda stream=stream: bool(stream.responses), "keep-alive", 1.0)  # type: ignore[misc]
            except (StreamEnded, StreamSilent):
                continue  # no leader yet; retry
            finally:
                stream.close()
            (response,) = stream.responses
            assert isinstance(response, rpc_pb2.LeaseKeepAliveResponse)
            if response.TTL > 0:
                self.renewals += 1
            else:
                self.expired_responses += 1

    def _count(self) -> None:
        number = 0
        while not self._stopping.is_set():
            number += 1
            request = rpc_pb2.PutRequest(key=COUNTER, value=b"%d" % number)
            outcome = self._target.start(
                "Put", request, self._members[0], timeout_s=2, wait_for_ready=False
            ).outcome()
            if isinstance(outcome.response, rpc_pb2.PutResponse):
                self.acknowledged = outcome.response.header.revision
            time.sleep(0.005)


def read_revision(target: Target, member: int) -> int | None:
    """Read the key's mod_revision from `member`; None on a timeout."""
    request = rpc_pb2.RangeRequest(key=COUNTER)
    response = target.start("Range", request, member, timeout_s=2).outcome().response
    if not isinstance(response, rpc_pb2.RangeResponse):
        return None
    return response.kvs[0].mod_revision


def test_a_paused_leader_serves_no_stale_read_and_revokes_no_live_lease(
    candidate: Program, *, full: bool
) -> None:
    with ClusterProcess(candidate, 3) as cluster:
        target = Target("candidate", cluster.endpoints)
        grant = rpc_pb2.LeaseGrantRequest(ID=LEASE, TTL=TTL_S)
        assert target.call("LeaseGrant", grant).is_ok
        assert target.call("Put", rpc_pb2.PutRequest(key=LEASED, lease=LEASE)).is_ok
        assert target.call("Put", rpc_pb2.PutRequest(key=COUNTER, value=b"0")).is_ok
        leader = target.leader()
        keeper = Keeper(target, [member for member in range(3) if member != leader])
        try:
            time.sleep(1)
            cluster.members[leader].pause()
            try:
                time.sleep(TTL_S + (FULL_BEYOND_S if full else SMALL_BEYOND_S))
                renewals_before = keeper.renewals
                # Already in the socket when it resumes, so the deposed leader handles it.
                at_least = keeper.acknowledged
                request = rpc_pb2.RangeRequest(key=COUNTER)
                waiting = [target.start("Range", request, leader, timeout_s=10) for _ in range(20)]
                time.sleep(0.1)
            finally:
                cluster.members[leader].resume()
            for pending in waiting:
                response = pending.outcome().response
                if isinstance(response, rpc_pb2.RangeResponse):
                    assert response.kvs[0].mod_revision >= at_least, "stale linearizable read"
            until = time.monotonic() + TTL_S + 2
            served = 0
            while time.monotonic() < until:
                at_least = keeper.acknowledged
                for member in range(3):
                    revision = read_revision(target, member)
                    assert revision is None or revision >= at_least, (
                        f"stale read from member {member}"
                    )
                    served += revision is not None
        finally:
            keeper.stop()
        assert served > 10
        assert renewals_before > TTL_S, "too few keep-alives got through for this to mean anything"
        assert keeper.renewals > renewals_before
        assert not keeper.expired_responses, "a live lease was reported as expired"
        leased = target.call("Range", rpc_pb2.RangeRequest(key=LEASED))
        assert isinstance(leased.response, rpc_pb2.RangeResponse)
        assert [kv.version for kv in leased.response.kvs] == [1], "a live lease was revoked"
        target.close()
