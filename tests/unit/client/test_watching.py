"""A watch resumes on a new stream without losing or repeating events."""

import pytest

from kvstore.base.errors import Code, Compacted
from kvstore.base.etcd_ids import restored_cluster_id
from kvstore.client import decoding
from kvstore.client.endpoints import Endpoint, Reconnection, Rotation
from kvstore.client.errors import AttemptFailed, ClusterReplaced, WatchCanceled
from kvstore.client.watching import WatchOptions, WatchProgress
from kvstore.wire.pb import kv_pb2, rpc_pb2


def progress_of(options: WatchOptions, *, can_log_in: bool = False) -> WatchProgress:
    rotation = Rotation([Endpoint.parse("h:1", tls=False)])
    return WatchProgress("k", options, Reconnection(rotation, can_log_in=can_log_in))


def created(revision: int) -> rpc_pb2.WatchResponse:
    return rpc_pb2.WatchResponse(created=True, header=rpc_pb2.ResponseHeader(revision=revision))


def changed(revision: int, *keys: bytes, fragment: bool = False) -> rpc_pb2.WatchResponse:
    return rpc_pb2.WatchResponse(
        header=rpc_pb2.ResponseHeader(revision=revision),
        fragment=fragment,
        events=[kv_pb2.Event(kv=kv_pb2.KeyValue(key=key, mod_revision=revision)) for key in keys],
    )


def start_revision(progress: WatchProgress) -> int:
    return progress.create_request().create_request.start_revision


def test_a_watch_without_events_resumes_after_its_creation_revision() -> None:
    progress = progress_of(WatchOptions())
    assert start_revision(progress) == 0
    assert progress.receive(created(7)) is None
    assert start_revision(progress) == 8
    progress.receive(created(20))
    assert start_revision(progress) == 8


def test_a_watch_resumes_after_the_last_whole_revision() -> None:
    progress = progress_of(WatchOptions(start_revision=3))
    progress.receive(created(7))
    batch = progress.receive(changed(5, b"k"))
    assert batch is not None
    assert batch.revision == 5
    assert progress.receive(changed(6, b"a", fragment=True)) is None
    assert start_revision(progress) == 6
    whole = [progress.receive(changed(6, b"a", fragment=True)), progress.receive(changed(6, b"b"))]
    assert whole[1] is not None
    assert [event.kv.key for event in whole[1].events] == [b"a", b"b"]


def test_a_progress_notification_moves_the_resume_point() -> None:
    progress = progress_of(WatchOptions(start_revision=3))
    batch = progress.receive(changed(9))
    assert batch is not None
    assert (batch.revision, batch.events) == (9, ())
    assert start_revision(progress) == 10


def test_a_canceled_watch_raises_its_reason() -> None:
    progress = progress_of(WatchOptions())
    with pytest.raises(Compacted) as refusal:
        progress.receive(rpc_pb2.WatchResponse(canceled=True, compact_revision=5))
    assert refusal.value.compact_revision == 5
    with pytest.raises(WatchCanceled, match="permission"):
        progress.receive(rpc_pb2.WatchResponse(canceled=True, cancel_reason="permission"))


def test_a_denied_watch_is_retried_once_with_a_new_token() -> None:
    progress = progress_of(WatchOptions(), can_log_in=True)
    refused = rpc_pb2.WatchResponse(
        canceled=True,
        cancel_reason="rpc error: code = PermissionDenied desc = etcdserver: permission denied",
    )
    with pytest.raises(AttemptFailed) as stale:
        progress.receive(refused)
    progress.reconnection.failed(stale.value.code, stale.value.text)
    assert progress.reconnection.needs_token
    with pytest.raises(WatchCanceled, match="permission denied"):
        progress.receive(refused)


def test_a_watch_asks_for_fragments_only_where_a_response_may_be_too_large() -> None:
    assert progress_of(WatchOptions(previous=True)).create_request().create_request.fragment
    progress = progress_of(WatchOptions())
    assert not progress.falls_back_to_fragments(Code.UNAVAILABLE)
    assert not progress.create_request().create_request.fragment

    assert progress.falls_back_to_fragments(Code.RESOURCE_EXHAUSTED)

    assert progress.create_request().create_request.fragment
    assert not progress.falls_back_to_fragments(Code.RESOURCE_EXHAUSTED)


def test_a_member_that_lags_is_told_from_a_cluster_that_went_back() -> None:
    progress = progress_of(WatchOptions(start_revision=100))
    progress.receive(created(7))
    assert not progress.is_member_behind, "a watch may start in the future"
    progress.receive(created(6))
    assert progress.is_member_behind
    progress.check_revision(rpc_pb2.ResponseHeader(revision=7))
    with pytest.raises(ClusterReplaced):
        progress.check_revision(rpc_pb2.ResponseHeader(revision=6))


def test_a_response_without_a_cluster_id_is_from_the_same_cluster() -> None:
    progress = progress_of(WatchOptions())
    responses = [created(7), changed(8, b"k"), created(20)]
    responses[0].header.cluster_id, responses[2].header.cluster_id = 1, restored_cluster_id(1, b"")
    progress.receive(responses[0])
    assert progress.receive(responses[1]) is not None
    with pytest.raises(ClusterReplaced) as caught:
        progress.receive(responses[2])
    assert caught.value.compact_revision == start_revision(progress) == 9


def test_a_watch_follows_a_migration_unless_it_was_tied_to_a_cluster() -> None:
    old, new = created(7), created(20)
    old.header.cluster_id, new.header.cluster_id = 1, 2
    plain, tied = progress_of(WatchOptions()), progress_of(WatchOptions())
    plain.receive(old)
    plain.receive(new)
    assert start_revision(plain) == 8
    tied.continue_from(decoding.header(old.header))
    with pytest.raises(ClusterReplaced):
        tied.receive(new)
