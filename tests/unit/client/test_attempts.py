"""The client's retry and failover policy."""

import pickle

import pytest

from kvstore.base.errors import (
    Code,
    Compacted,
    LeaseNotFound,
    OutcomeUnknown,
    PermissionDenied,
    RequestRefused,
    RpcError,
    TooManyRequests,
    Unavailable,
)
from kvstore.client import Unhealthy
from kvstore.client.calls import Effect
from kvstore.client.endpoints import Attempts, Endpoint, Reconnection, Rotation, split_endpoints
from kvstore.client.errors import ConnectionFailed, error_of

NEVER_SENT = "failed to connect to all addresses; last error: refused"


def rotation(count: int = 2) -> Rotation:
    return Rotation([Endpoint.parse(f"h{number}:1", tls=False) for number in range(count)])


def attempts(effect: Effect, endpoints: Rotation) -> Attempts:
    return Attempts(effect, endpoints, now=0.0, timeout_s=1.0)


def test_a_write_that_was_sent_is_never_sent_again() -> None:
    endpoints = rotation()
    call = attempts(Effect.ONCE, endpoints)
    with pytest.raises(OutcomeUnknown):
        call.failed(Code.UNAVAILABLE, "Socket closed", now=0.1)
    assert endpoints.current.name == "h1:1"


@pytest.mark.parametrize("effect", list(Effect))
def test_a_call_that_was_never_sent_goes_to_the_next_endpoint(effect: Effect) -> None:
    call = attempts(effect, rotation())
    assert call.failed(Code.UNAVAILABLE, NEVER_SENT, now=0.1) == 0.0
    assert call.endpoint.name == "h1:1"


def test_a_membership_change_in_an_unhealthy_cluster_had_no_effect() -> None:
    with pytest.raises(Unhealthy):
        attempts(Effect.ONCE, rotation()).failed(Unhealthy.code, Unhealthy.message, now=0.1)


def test_a_read_is_retried_round_robin_until_its_deadline() -> None:
    call = attempts(Effect.NONE, rotation())
    pauses = [call.failed(Code.UNAVAILABLE, "Socket closed", now=0.1) for _ in range(4)]
    assert pauses == [0.0, 0.025, 0.025, 0.05]
    with pytest.raises(Unavailable):
        call.failed(Code.UNAVAILABLE, "Socket closed", now=0.999)


@pytest.mark.parametrize(
    ("effect", "kind"), [(Effect.NONE, Unavailable), (Effect.ONCE, OutcomeUnknown)]
)
def test_a_final_timeout_does_not_hide_the_earlier_error(
    effect: Effect, kind: type[RpcError]
) -> None:
    call = attempts(effect, rotation())
    call.failed(Code.UNAVAILABLE, NEVER_SENT, now=0.99)
    with pytest.raises(kind, match=r"Deadline Exceeded; before that: .*last error: refused"):
        call.failed(Code.DEADLINE_EXCEEDED, "Deadline Exceeded", now=1.0)


@pytest.mark.parametrize("effect", list(Effect))
def test_a_timeout_makes_later_calls_use_the_next_endpoint(effect: Effect) -> None:
    endpoints = rotation()
    with pytest.raises(RpcError):
        attempts(effect, endpoints).failed(Code.DEADLINE_EXCEEDED, "Deadline Exceeded", now=1.0)
    assert endpoints.current.name == "h1:1"


def test_a_write_that_required_a_leader_and_found_none_moves_on_and_has_no_effect() -> None:
    call = Attempts(Effect.ONCE, rotation(), now=0.0, timeout_s=1.0, needs_leader=True)
    assert ("hasleader", "true") in call.extra_metadata
    assert call.failed(Code.UNAVAILABLE, "etcdserver: no leader", now=0.1) == 0.0
    assert call.endpoint.name == "h1:1"
    with pytest.raises(Unavailable, match="Deadline Exceeded; before that: etcdserver: no leader"):
        call.failed(Code.UNAVAILABLE, "etcdserver: no leader", now=0.999)


@pytest.mark.parametrize("last", [(Code.UNAVAILABLE, NEVER_SENT), (Code.DEADLINE_EXCEEDED, "late")])
def test_a_member_without_a_leader_is_not_hidden_by_those_that_are_down(last) -> None:
    call = Attempts(Effect.NONE, rotation(3), now=0.0, timeout_s=1.0, needs_leader=True)
    call.failed(Code.UNAVAILABLE, "etcdserver: no leader", now=0.1)
    call.failed(Code.UNAVAILABLE, NEVER_SENT, now=0.1)
    with pytest.raises(Unavailable, match="before that: etcdserver: no leader") as found:
        call.failed(*last, now=1.0)
    assert not isinstance(found.value, ConnectionFailed)
    assert "[h0:1: etcdserver: no leader; h1:1: refused; h2:1: " in str(found.value)
    assert str(pickle.loads(pickle.dumps(found.value))) == str(found.value)


def test_a_connection_failure_has_the_cause_of_each_endpoint() -> None:
    call = attempts(Effect.ONCE, rotation())
    call.failed(Code.UNAVAILABLE, NEVER_SENT, now=0.1)
    with pytest.raises(ConnectionFailed, match=r"\[h0:1: refused; h1:1: refused again\]"):
        call.failed(Code.UNAVAILABLE, f"{NEVER_SENT} again", now=1.0)


def test_a_watch_that_cannot_be_opened_names_the_missing_leader() -> None:
    stream = Reconnection(rotation(), can_log_in=False)
    stream.failed(Code.UNAVAILABLE, "etcdserver: no leader")
    stream.failed(Code.UNAVAILABLE, NEVER_SENT)
    results = "[h0:1: etcdserver: no leader; h1:1: refused]"
    assert str(stream.error(NEVER_SENT)) == f"etcdserver: no leader {results}"


def test_an_overload_does_not_settle_an_earlier_attempt_of_an_idempotent_write() -> None:
    overload = (TooManyRequests.code, TooManyRequests.message)
    with pytest.raises(TooManyRequests):
        attempts(Effect.IDEMPOTENT, rotation(1)).failed(*overload, now=0.999)
    call = attempts(Effect.IDEMPOTENT, rotation(1))
    call.failed(Code.UNAVAILABLE, "Socket closed", now=0.1)
    with pytest.raises(OutcomeUnknown):
        call.failed(*overload, now=0.999)


def test_an_untrusted_certificate_is_tried_once_per_endpoint() -> None:
    distrusted = f"{NEVER_SENT}: [SSL: CERTIFICATE_VERIFY_FAILED] certificate verify failed"
    call = attempts(Effect.NONE, rotation(2))
    assert call.failed(Code.UNAVAILABLE, distrusted, now=0.1) == 0.0
    with pytest.raises(Unavailable):
        call.failed(Code.UNAVAILABLE, distrusted, now=0.1)


def test_a_stale_token_is_renewed_once_even_for_a_write() -> None:
    call = attempts(Effect.ONCE, rotation())
    stale = (Code.UNAUTHENTICATED, "etcdserver: invalid auth token")
    assert call.failed(*stale, now=0.1) == 0.0
    assert call.needs_token
    with pytest.raises(RequestRefused):
        call.failed(*stale, now=0.1)


@pytest.mark.parametrize(
    ("code", "text", "kind"),
    [
        (Code.OUT_OF_RANGE, "etcdserver: mvcc: required revision has been compacted", Compacted),
        (Code.NOT_FOUND, "etcdserver: requested lease not found", LeaseNotFound),
        (Code.INVALID_ARGUMENT, "something new", RequestRefused),
        (Code.UNAVAILABLE, NEVER_SENT, Unavailable),
        (Code.UNAVAILABLE, "etcdserver: request timed out", OutcomeUnknown),
        (Code.DEADLINE_EXCEEDED, "Deadline Exceeded", OutcomeUnknown),
        (Code.UNKNOWN, "context deadline exceeded", OutcomeUnknown),
    ],
)
def test_the_error_class_of_a_failed_write_reflects_its_outcome(
    code: Code, text: str, kind: type
) -> None:
    assert isinstance(error_of(code, text, is_write=True), kind)


@pytest.mark.parametrize(
    ("text", "target", "is_tls"),
    [
        ("127.0.0.1:2379", "127.0.0.1:2379", False),
        ("localhost", "localhost:2379", False),
        (" h:1 ", "h:1", False),
        ("[::1]", "[::1]:2379", False),
        ("::1", "[::1]:2379", False),
        ("http://[::1]:1", "[::1]:1", False),
        ("http://h/", "h:2379", False),
        ("https://h", "h:443", True),
        ("http://h:1/", "h:1", False),
        ("https://h:1", "h:1", True),
        ("unix:///run/s", "unix:/run/s", False),
        ("unix:localhost:1", "unix:localhost:1", False),
        ("unixs:localhost:1", "unix:localhost:1", True),
    ],
)
def test_endpoints_are_parsed_with_and_without_a_scheme(
    text: str, target: str, is_tls: bool
) -> None:
    endpoint = Endpoint.parse(text, tls=False)
    assert (endpoint.target, endpoint.is_tls) == (target, is_tls)


@pytest.mark.parametrize(
    "text", ["", "ftp://h:1", "http://", "h:x", "h:65536", "http://h:1/v3", "h:1 h:2"]
)
def test_a_malformed_endpoint_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="endpoint"):
        Endpoint.parse(text, tls=False)


def test_blanks_in_a_list_of_endpoints_are_ignored() -> None:
    parsed = [Endpoint.parse(text, tls=False) for text in split_endpoints("a:1, b:2 ,, ")]
    assert [endpoint.target for endpoint in parsed] == ["a:1", "b:2"]


def test_a_membership_change_that_an_unhealthy_cluster_rejects_had_no_effect() -> None:
    assert type(error_of(Code.UNAVAILABLE, Unhealthy.message, is_write=True)) is Unhealthy


@pytest.mark.parametrize(
    ("text", "target", "path"),
    [
        ("ipv4:10.0.0.1:7", "10.0.0.1:7", None),
        ("ipv6:[::1]:7", "[::1]:7", None),
        ("dns:db:7", "db:7", None),
        ("dns:7", "dns:7", None),
        ("unix-abstract:db", "unix-abstract:db", "\0db"),
    ],
)
def test_a_grpc_target_is_an_endpoint(text: str, target: str, path: str | None) -> None:
    endpoint = Endpoint.parse(text, tls=False)
    assert (endpoint.name, endpoint.target, endpoint.path) == (text, target, path)


def test_a_stream_that_every_member_would_refuse_is_not_opened_again() -> None:
    stream = Reconnection(rotation(), can_log_in=False)
    with pytest.raises(PermissionDenied):
        stream.failed(PermissionDenied.code, PermissionDenied.message)
