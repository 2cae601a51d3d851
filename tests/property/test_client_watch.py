"""A client's watch under broken streams and expired tokens, compared with a list of changes."""

from collections.abc import Iterator
from dataclasses import dataclass

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvstore.base.errors import Code
from kvstore.client.endpoints import TOKEN_RENEWALS_MAX, Endpoint, Reconnection, Rotation
from kvstore.client.errors import AttemptFailed, WatchCanceled
from kvstore.client.watching import WatchOptions, WatchProgress
from kvstore.wire.pb import kv_pb2, rpc_pb2

REFUSALS = (
    "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token",
    "rpc error: code = InvalidArgument desc = etcdserver: revision of auth store is old",
    "rpc error: code = InvalidArgument desc = etcdserver: user name is empty",
)
BREAKS = (
    (Code.UNAVAILABLE, "Socket closed"),
    (Code.UNAVAILABLE, "failed to connect to all addresses; refused"),
    (Code.UNAVAILABLE, "etcdserver: no leader"),
    (Code.UNAUTHENTICATED, "etcdserver: invalid auth token"),
    (Code.INTERNAL, "RST_STREAM with error code 2"),
)
History = list[int]
"""How many events each revision has, from revision 1 on."""


@dataclass(frozen=True)
class Stream:
    """The script of one stream to a server."""

    refusal: str | None
    """The server refuses the watch for this reason."""
    revisions: int
    """The number of revisions that exist when the stream opens."""
    responses: int
    """The number of responses that arrive before the stream breaks."""
    fragments: bool
    end: tuple[Code, str]

    def sent(self, history: History, request: rpc_pb2.WatchRequest) -> Iterator[bytes]:
        """Yield the encoded responses that the server sends."""
        now = history[: self.revisions]
        header = rpc_pb2.ResponseHeader(revision=len(now))
        created = rpc_pb2.WatchResponse(created=True, header=header)
        if self.refusal is not None:
            created.canceled, created.cancel_reason = True, self.refusal
        yield created.SerializeToString()
        start = request.create_request.start_revision or len(now) + 1
        for revision in range(start, len(now) + 1):
            events = [
                kv_pb2.Event(kv=kv_pb2.KeyValue(key=b"%d" % number, mod_revision=revision))
                for number in range(now[revision - 1])
            ]
            parts = [[event] for event in events] if self.fragments else [events]
            for number, part in enumerate(parts, 1):
                has_more = number < len(parts)
                response = rpc_pb2.WatchResponse(header=header, events=part, fragment=has_more)
                yield response.SerializeToString()
        if start <= len(now) + 1:  # a watch on a future revision gets no progress notifications
            yield rpc_pb2.WatchResponse(header=header).SerializeToString()


streams = st.builds(
    Stream,
    refusal=st.sampled_from([None, None, *REFUSALS]),
    revisions=st.integers(0, 12),
    responses=st.integers(0, 12),
    fragments=st.booleans(),
    end=st.sampled_from(BREAKS),
)


def reconnection(*, can_log_in: bool = True) -> Reconnection:
    endpoints = [Endpoint.parse(name, tls=False) for name in ("a:1", "b:1")]
    return Reconnection(Rotation(endpoints), can_log_in=can_log_in)


@given(
    st.lists(st.integers(1, 3), max_size=12),
    st.lists(streams, max_size=TOKEN_RENEWALS_MAX),
    st.integers(0, 6),
)
def test_a_watch_delivers_every_event_once_whatever_happens_to_its_streams(
    history: History, broken: list[Stream], start: int
) -> None:
    watch = WatchProgress("k", WatchOptions(start_revision=start), reconnection())
    whole = Stream(None, len(history), 1000, fragments=False, end=BREAKS[0])
    seen: list[tuple[int, bytes]] = []
    first = start
    for stream in [*broken, whole]:
        sent = stream.sent(history, watch.create_request())
        end = stream.end
        try:
            for _, data in zip(range(stream.responses), sent, strict=False):
                batch = watch.receive(rpc_pb2.WatchResponse.FromString(data))
                first = first or watch.next_revision  # "from now on" begins when it is created
                seen += [(e.kv.mod_revision, e.kv.key) for e in batch.events] if batch else []
        except AttemptFailed as refusal:
            end = (refusal.code, refusal.text)
        assert 0.0 <= watch.reconnection.failed(*end) <= 1.0
    assert seen == [
        (revision, b"%d" % number)
        for revision, count in enumerate(history, 1)
        for number in range(count)
        if revision >= first
    ]


def refused_until_it_ends(watch: WatchProgress, reason: str) -> tuple[int, str]:
    """Return how many refusals the watch survives, and its final error message."""
    refusal = rpc_pb2.WatchResponse(created=True, canceled=True, cancel_reason=reason)
    for count in range(1000):
        watch.create_request()
        try:
            watch.receive(refusal)
        except WatchCanceled as end:
            return count, end.reason
        except AttemptFailed as failure:
            watch.reconnection.failed(failure.code, failure.text)
        assert watch.reconnection.needs_token
    pytest.fail("it never ends")


@pytest.mark.parametrize("reason", REFUSALS)
def test_a_repeatedly_refused_token_ends_the_watch(reason: str) -> None:
    watch = WatchProgress("k", WatchOptions(), reconnection())
    assert refused_until_it_ends(watch, reason) == (TOKEN_RENEWALS_MAX, reason)


@pytest.mark.parametrize("reason", REFUSALS)
def test_a_client_without_a_password_fails_immediately(reason: str) -> None:
    watch = WatchProgress("k", WatchOptions(), reconnection(can_log_in=False))
    assert refused_until_it_ends(watch, reason) == (0, reason)


def test_a_watch_that_is_not_permitted_is_refused_after_one_new_login() -> None:
    """Before 3.6, etcd returns the same error for an expired token."""
    watch = WatchProgress("k", WatchOptions(), reconnection())
    reason = "rpc error: code = PermissionDenied desc = etcdserver: permission denied"
    assert refused_until_it_ends(watch, reason) == (1, reason)
