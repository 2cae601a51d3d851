"""The encoding of memberships, and which changes are safe."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvstore.base.errors import ProtocolError
from kvstore.base.ids import MemberId
from kvstore.raft.consensus import Membership
from kvstore.raft.membership import decode_membership, encode_membership, problem_with_change

ids = st.frozensets(st.integers(1, 2**64 - 1).map(MemberId), max_size=5)
memberships = st.builds(
    Membership,
    voters=ids,
    learners=ids,
    removed=ids,
    read_replicas=ids,
    peer_urls=st.dictionaries(
        st.integers(1, 2**64 - 1).map(MemberId),
        st.lists(st.text(max_size=20), max_size=3).map(tuple),
        max_size=4,
    ),
)


def of(voters: str, learners: str = "", removed: str = "") -> Membership:
    return Membership(
        voters=frozenset(MemberId(int(digit)) for digit in voters),
        learners=frozenset(MemberId(int(digit)) for digit in learners),
        removed=frozenset(MemberId(int(digit)) for digit in removed),
    )


@pytest.mark.slow
@given(memberships)
def test_a_membership_round_trips(membership: Membership) -> None:
    assert decode_membership(encode_membership(membership)) == membership


def test_only_a_membership_with_read_replicas_has_a_format_that_older_releases_refuse() -> None:
    plain = of("123", "4")
    assert encode_membership(plain)[0] == 2
    assert encode_membership(replace(plain, read_replicas=plain.learners))[0] == 3


@given(st.binary(max_size=60))
def test_any_bytes_are_a_membership_or_a_protocol_error(data: bytes) -> None:
    try:
        decode_membership(data)
    except ProtocolError:
        return


@pytest.mark.parametrize(
    "new", [of("1234"), of("123", "4"), of("12", removed="3"), of("123")], ids=str
)
def test_a_change_of_one_voter_or_of_learners_is_safe(new: Membership) -> None:
    assert problem_with_change(of("123"), new) is None


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (of("1"), of("", removed="1"), "no voter"),
        (of("123"), of("1", removed="23"), "more than one"),
        (of("123"), of("12345"), "more than one"),
        (of("123"), of("124", removed="3"), "more than one"),
        (of("12", removed="3"), of("123", removed="3"), "come back"),
        (of("12", removed="3"), of("123"), "come back"),
        (of("123"), of("12"), "listed as removed"),
        (of("12", "3"), of("123", "3"), "both"),
    ],
)
def test_an_unsafe_change_is_named(old: Membership, new: Membership, expected: str) -> None:
    problem = problem_with_change(old, new)
    assert problem is not None
    assert expected in problem


def test_a_truncated_extended_or_undecodable_membership_is_refused() -> None:
    members = frozenset(map(MemberId, range(1, 6)))
    data = encode_membership(Membership(voters=members, peer_urls={MemberId(1): ("http://a:1",)}))
    for malformed in [
        *(data[:size] for size in range(1, len(data))),
        data + b"\0",
        data[:-1] + b"\xff",
    ]:
        with pytest.raises(ProtocolError, match="malformed membership"):
            decode_membership(malformed)
