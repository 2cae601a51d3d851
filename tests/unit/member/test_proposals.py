from collections.abc import Sequence

import pytest

from kvstore.apply import Outcome, Reply
from kvstore.apply.command import (
    BATCH_OVERHEAD_BYTES,
    BatchId,
    batch_id_of,
    count_operations,
    decode_entry,
    encode_entry,
)
from kvstore.base.errors import (
    NotLeader,
    OutcomeUnknown,
    ProposalLeaderLost,
    ProposalTimedOut,
    Stopped,
    TooManyRequests,
)
from kvstore.base.ids import MemberId
from kvstore.base.limits import Limits
from kvstore.member.loop.proposals import Proposals

ME, LEADER = MemberId(1), MemberId(2)
CAPACITY = 1 << 20


class Callers:
    """Collects each caller's outcome, and fails the test if a caller gets two."""

    def __init__(self, proposals: Proposals) -> None:
        self._proposals = proposals
        self.outcomes: dict[str, Outcome] = {}

    def submit(self, name: str, *, deadline: float = 10.0, size: int = 1) -> None:
        def done(outcome: Outcome) -> None:
            assert name not in self.outcomes, f"{name} completed twice"
            self.outcomes[name] = outcome

        self._proposals.add(
            1, [name.encode() * size], lambda _, outcomes: done(outcomes[0]), deadline=deadline
        )


def proposals_and_callers(limits: Limits | None = None) -> tuple[Proposals, Callers]:
    proposals = Proposals(ME, 5, limits or Limits())
    return proposals, Callers(proposals)


def test_queued_requests_form_one_batch_and_get_their_responses_in_order() -> None:
    proposals, callers = proposals_and_callers()
    callers.submit("a")
    callers.submit("b")

    encoded = proposals.take_batch(LEADER, capacity=CAPACITY)

    assert encoded is not None
    (batch,) = decode_entry(encode_entry([encoded]))
    assert batch == (BatchId(ME, 5, 1), [(1, [b"a", b"b"])], [])
    proposals.applied(batch.id, [[Reply(2, b""), Reply(3, b"")]])
    assert callers.outcomes == {"a": Reply(2, b""), "b": Reply(3, b"")}


def test_a_batch_takes_the_requests_that_fit_but_at_least_one() -> None:
    proposals, callers = proposals_and_callers()
    for name in "abc":
        callers.submit(name, size=1000)

    sizes = []
    while (encoded := proposals.take_batch(LEADER, capacity=100)) is not None:
        sizes.append(count_operations(encode_entry([encoded])))

    assert sizes == [1, 1, 1]


def test_a_batch_of_another_member_or_incarnation_completes_no_request() -> None:
    proposals, callers = proposals_and_callers()
    callers.submit("a")
    encoded = proposals.take_batch(LEADER, capacity=CAPACITY)
    assert encoded is not None

    proposals.applied(BatchId(LEADER, 5, 1), [[Reply(2, b"")]])
    proposals.applied(BatchId(ME, 4, 1), [[Reply(2, b"")]])

    assert callers.outcomes == {}


def test_a_refused_batch_is_resent_first_with_a_new_sequence() -> None:
    proposals, callers = proposals_and_callers()
    callers.submit("a")
    first = proposals.take_batch(LEADER, capacity=CAPACITY)
    callers.submit("b")
    assert first is not None

    proposals.refused(batch_id_of(first).sequence)
    second = proposals.take_batch(LEADER, capacity=CAPACITY)

    assert second is not None
    (batch,) = decode_entry(encode_entry([second]))
    assert batch == (BatchId(ME, 5, 2), [(1, [b"a", b"b"])], [])


def test_a_refusal_for_an_earlier_incarnation_causes_no_resend() -> None:
    former, next_ = (Proposals(ME, incarnation, Limits()) for incarnation in (7 << 40, 9 << 40))
    Callers(former).submit("a")
    callers = Callers(next_)
    callers.submit("b")
    lost, sent = (
        former.take_batch(LEADER, capacity=CAPACITY),
        next_.take_batch(LEADER, capacity=CAPACITY),
    )
    assert lost is not None
    assert sent is not None

    next_.refused(batch_id_of(lost).sequence)

    assert not next_.has_waiting
    next_.applied(batch_id_of(sent), [[Reply(2, b"")]])
    assert callers.outcomes == {"b": Reply(2, b"")}


def test_a_lost_batch_has_an_unknown_outcome_and_is_never_resent() -> None:
    proposals, callers = proposals_and_callers()
    callers.submit("a")
    encoded = proposals.take_batch(LEADER, capacity=CAPACITY)
    assert encoded is not None

    proposals.lose(ProposalLeaderLost)
    proposals.applied(batch_id_of(encoded), [[Reply(2, b"")]])

    assert isinstance(callers.outcomes["a"], OutcomeUnknown)
    assert proposals.take_batch(LEADER, capacity=CAPACITY) is None


def test_losing_one_peer_keeps_the_batches_sent_to_others() -> None:
    proposals, callers = proposals_and_callers()
    callers.submit("a")
    proposals.take_batch(LEADER, capacity=CAPACITY)
    callers.submit("b")
    proposals.take_batch(ME, capacity=CAPACITY)

    proposals.lose(ProposalLeaderLost, sent_to=LEADER)

    assert list(callers.outcomes) == ["a"]


def test_deadlines_hold_before_and_after_a_request_was_sent() -> None:
    proposals, callers = proposals_and_callers()
    callers.submit("sent", deadline=5.0)
    proposals.take_batch(LEADER, capacity=CAPACITY)
    callers.submit("waiting", deadline=6.0)

    proposals.expire(4.9)
    assert callers.outcomes == {}
    proposals.expire(6.0)

    assert {name: type(outcome) for name, outcome in callers.outcomes.items()} == {
        "sent": ProposalTimedOut,
        "waiting": ProposalTimedOut,
    }


def test_too_many_waiting_bytes_are_refused() -> None:
    proposals, callers = proposals_and_callers(Limits(forwarded_bytes_max=10))
    callers.submit("a", size=11)

    with pytest.raises(TooManyRequests):
        callers.submit("b")

    proposals.take_batch(LEADER, capacity=CAPACITY)
    callers.submit("c")
    assert proposals.has_waiting


def test_a_stop_fails_all_requests() -> None:
    proposals, callers = proposals_and_callers()
    callers.submit("sent")
    proposals.take_batch(LEADER, capacity=CAPACITY)
    callers.submit("waiting")

    proposals.fail_all(Stopped())

    assert {type(outcome) for outcome in callers.outcomes.values()} == {Stopped}
    assert len(callers.outcomes) == 2


def test_leader_only_requests_are_not_forwarded_to_the_next_leader() -> None:
    proposals, callers = proposals_and_callers()
    callers.submit("a")
    received: list[Outcome] = []
    proposals.add(
        1,
        [b"revoke"],
        lambda _, outcomes: received.extend(outcomes),
        deadline=10.0,
        leader_only=True,
    )
    callers.submit("b")

    proposals.withdraw()

    (refusal,) = received
    assert isinstance(refusal, NotLeader)
    encoded = proposals.take_batch(LEADER, capacity=CAPACITY)
    assert encoded is not None
    (batch,) = decode_entry(encode_entry([encoded]))
    assert batch.operations == [(1, [b"a", b"b"])]


@pytest.mark.parametrize(
    ("capacity", "operations_max", "sizes"),
    [
        (CAPACITY, 4096, [5]),
        (CAPACITY, 2, [2, 2, 1]),
        (BATCH_OVERHEAD_BYTES + 3 * 15, 4096, [3, 2]),
    ],
)
def test_requests_split_across_batches_each_get_one_response(
    capacity: int, operations_max: int, sizes: list[int]
) -> None:
    proposals = Proposals(ME, 5, Limits(entry_operations_max=operations_max))
    received: dict[int, Outcome] = {}

    def done(first: int, outcomes: Sequence[Outcome]) -> None:
        for number, outcome in enumerate(outcomes, first):
            assert number not in received
            received[number] = outcome

    proposals.add(1, [b"%d" % number * 10 for number in range(5)], done, deadline=10.0)

    batches = []
    while (encoded := proposals.take_batch(LEADER, capacity=capacity)) is not None:
        batches += decode_entry(encode_entry([encoded]))
    revision = 2
    for batch in batches:
        ((_, payloads),) = batch.operations
        outcomes = [Reply(revision + number, b"") for number in range(len(payloads))]
        revision += len(outcomes)
        proposals.applied(batch.id, [outcomes[:1], outcomes[1:]])

    assert [len(batch.operations[0][1]) for batch in batches] == sizes
    payloads = [payload for batch in batches for payload in batch.operations[0][1]]
    assert payloads == [b"%d" % number * 10 for number in range(5)]
    assert received == {number: Reply(2 + number, b"") for number in range(5)}


def test_the_queued_part_of_split_requests_keeps_its_deadline() -> None:
    proposals = Proposals(ME, 5, Limits(entry_operations_max=2))
    received: list[tuple[int, type[Outcome]]] = []
    proposals.add(
        1,
        [b"a", b"b", b"c"],
        lambda first, outcomes: received.extend(
            (number, type(outcome)) for number, outcome in enumerate(outcomes, first)
        ),
        deadline=5.0,
    )
    encoded = proposals.take_batch(LEADER, capacity=CAPACITY)
    assert encoded is not None

    proposals.applied(batch_id_of(encoded), [[Reply(2, b""), Reply(3, b"")]])
    proposals.expire(5.0)

    assert received == [(0, Reply), (1, Reply), (2, ProposalTimedOut)]
    assert not proposals.has_waiting


def test_addresses_stay_with_their_requests_when_these_are_split_across_batches() -> None:
    proposals, callers = proposals_and_callers()
    callers.submit("without")
    payloads, addresses = [b"x" * 100] * 3, ["a:1", "b:2", "c:3"]
    proposals.add(1, payloads, lambda *_: None, deadline=1e9, addresses=addresses)

    encoded = [proposals.take_batch(LEADER, capacity=capacity) for capacity in (200, 1000)]

    batches = decode_entry(encode_entry(encoded))
    assert [batch.addresses for batch in batches] == [["", "a:1"], ["b:2", "c:3"]]
