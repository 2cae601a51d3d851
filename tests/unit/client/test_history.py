"""The end of a history, which only a progress notification can announce."""

from contextlib import nullcontext
from typing import Any, cast

import pytest

from kvstore.client import Header, RangeResult, Unavailable, WatchBatch
from kvstore.client.sync_history import history
from kvstore.client.sync_keyspace import Keyspace

HEADER = Header(cluster_id=1, member_id=1, revision=9, raft_term=1)


class SlowServer:
    """A client and its watch. Like etcd, it ignores progress requests while it catches up."""

    timeout_s = 1.0

    def __init__(self, *, ignored_requests: int, served_reads: int) -> None:
        self.ignored_requests = ignored_requests
        self.served_reads = served_reads

    def range(self, *_: object, **__: object) -> RangeResult:
        self.served_reads -= 1
        if self.served_reads < 0:
            raise Unavailable
        return RangeResult(HEADER, (), more=False, count=0)

    def watch(self, *_: object, **__: object) -> Any:
        return nullcontext(self)

    def request_progress(self) -> None:
        self.ignored_requests -= 1

    def next_batch(self, _timeout_s: float) -> WatchBatch | None:
        return WatchBatch(HEADER, HEADER.revision, ()) if self.ignored_requests < 0 else None


def test_a_history_asks_again_for_as_long_as_the_server_is_catching_up() -> None:
    server = SlowServer(ignored_requests=100, served_reads=100)
    assert list(history(cast("Keyspace", server), "k", 0, 0)) == []
    assert server.ignored_requests == -1


def test_a_history_fails_if_the_cluster_stops_responding() -> None:
    server = SlowServer(ignored_requests=100, served_reads=1)
    with pytest.raises(Unavailable):
        list(history(cast("Keyspace", server), "k", 0, 0))
