import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvstore.apply.command import BatchId, OperationKind, encode_batch
from kvstore.base.errors import ProtocolError
from kvstore.base.ids import MemberId
from kvstore.member.loop.forwarding import (
    NoSpace,
    Relay,
    SpaceReport,
    batch_message,
    decode,
    no_space_message,
    refusal_message,
    space_message,
)

SENDER = MemberId(3)
BATCH = encode_batch(BatchId(SENDER, 1, 2), [(OperationKind.PUT, [b"x"])])


def test_a_batch_and_a_refusal_round_trip() -> None:
    assert decode(SENDER, batch_message(BATCH)) == BATCH
    assert decode(SENDER, refusal_message(2)) == 2


def test_a_member_can_forward_its_own_batches_only() -> None:
    with pytest.raises(ProtocolError, match="batch of member 3"):
        decode(MemberId(4), batch_message(BATCH))


@given(st.binary(max_size=100))
def test_arbitrary_bytes_round_trip_or_are_a_protocol_error(received: bytes) -> None:
    try:
        found = decode(SENDER, received)
    except ProtocolError:
        return
    match found:
        case int():
            assert refusal_message(found) == received
        case NoSpace():
            assert no_space_message(found.sequence) == received
        case SpaceReport():
            assert space_message(found) == received
        case _:
            assert batch_message(found) == received


def test_a_relay_dequeues_the_batches_that_fit_but_at_least_one() -> None:
    relay = Relay(bytes_max=1000)
    for size in (50, 30, 30):
        assert relay.add(b"x" * size)

    assert [len(batch) for batch in relay.take(10)] == [50]
    assert [len(batch) for batch in relay.take(59)] == [30]
    assert [len(batch) for batch in relay.take_all()] == [30]
    assert relay.waiting_bytes == 0


def test_a_full_relay_refuses_batches_until_it_is_drained() -> None:
    relay = Relay(bytes_max=10)

    assert relay.add(b"x" * 11)
    assert not relay.add(b"y")
    relay.take(100)
    assert relay.add(b"y")
