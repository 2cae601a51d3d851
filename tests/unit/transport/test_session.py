"""The peer session: frames, handshake, limits and timeouts."""

import struct

import pytest

from kvstore.base.cluster_version import HISTORIES
from kvstore.base.errors import ProtocolError
from kvstore.base.ids import ClusterId, MemberId
from kvstore.base.limits import MIB, Limits
from kvstore.transport.session import (
    FRAME,
    Bidirectional,
    Channel,
    Event,
    HelloReceived,
    Message,
    PeerIdentity,
    PeerRefused,
    PeerSession,
    PeerTimedOut,
    Refusal,
    RefusalReceived,
    RoundTrip,
    control_frame,
)

ONE, TWO = MemberId(1), MemberId(2)
LIMITS = Limits(peer_frame_bytes_max=1000, peer_window_bytes=1000, forwarded_bytes_max=5000)


def identity(member: int, cluster: int = 7) -> PeerIdentity:
    return PeerIdentity(ClusterId(cluster), MemberId(member), incarnation=member + 100)


def dialer(**changes: int) -> PeerSession:
    return PeerSession(identity(1, **changes), dialed=TWO, limits=LIMITS, now=0.0)


def acceptor(member: int = 2, removed: frozenset[MemberId] = frozenset()) -> PeerSession:
    return PeerSession(identity(member), dialed=None, removed=removed, limits=LIMITS, now=0.0)


def pump(sender: PeerSession, receiver: PeerSession, chunk: int = 1 << 20) -> list[Event]:
    events: list[Event] = []
    while data := sender.data_to_send():
        for start in range(0, len(data), chunk):
            events += receiver.receive_data(data[start : start + chunk], now=0.0)
    return events


def connected() -> tuple[PeerSession, PeerSession]:
    one, two = dialer(), acceptor()
    assert pump(one, two) == [HelloReceived(ONE, 101)]
    assert pump(two, one) == [HelloReceived(TWO, 102)]
    return one, two


def test_both_sides_learn_who_the_other_is() -> None:
    one, two = connected()
    assert (one.peer, two.peer) == (TWO, ONE)


@pytest.mark.parametrize("chunk", [1, 7, 1 << 20])
def test_messages_arrive_whole_and_in_order_however_the_bytes_are_split(chunk: int) -> None:
    one, two = connected()
    payloads = [b"", b"x", bytes(range(256)) * 10, b"end"]
    for payload in payloads:
        assert one.send(Channel.RAFT, payload)
    assert pump(one, two, chunk) == [Message(Channel.RAFT, payload) for payload in payloads]


@pytest.mark.parametrize(
    "channel", [channel for channel in Channel if channel is not Channel.CONTROL]
)
def test_every_channel_is_carried(channel: Channel) -> None:
    one, two = connected()
    assert one.send(channel, b"x")
    assert pump(one, two) == [Message(channel, b"x")]


def test_the_accepting_side_sends_only_after_switching_to_bidirectional() -> None:
    one, two = connected()
    two.send(Channel.RAFT, b"unasked")
    with pytest.raises(ProtocolError, match="unexpected message on an outgoing connection"):
        pump(two, one)
    one, two = connected()
    assert two.make_bidirectional()
    two.send(Channel.RAFT, b"back")
    one.send(Channel.RAFT, b"forth")
    assert pump(two, one) == [Bidirectional(), Message(Channel.RAFT, b"back")]
    assert pump(one, two) == [Message(Channel.RAFT, b"forth")]
    two.handle_deadline(1.0)
    one.receive_data(two.data_to_send(), 1.0)
    assert two.receive_data(one.data_to_send(), 1.5) == [RoundTrip(0.5)]


def test_a_peer_of_the_first_version_is_not_switched_to_bidirectional() -> None:
    """Its hello differs from the current one only in the highest bit of the incarnation."""
    one, two = dialer(), acceptor()
    hello = bytearray(one.data_to_send())
    payload = hello[FRAME.size :]
    at = struct.calcsize("<B8sHQQ")
    assert payload[at + 7] == 0x80
    payload[at + 7] = 0
    assert two.receive_data(control_frame(bytes(payload)), now=0.0) == [HelloReceived(ONE, 101)]
    two.data_to_send()
    assert not two.make_bidirectional()
    assert two.data_to_send() == b""


def test_a_member_gets_no_link_to_a_cluster_version_that_it_does_not_support() -> None:
    def session(member: int, dialed: MemberId | None, version: int) -> PeerSession:
        own = identity(member)._replace(version_max=version)
        return PeerSession(
            own, dialed=dialed, cluster_version=lambda: version, limits=LIMITS, now=0.0
        )

    old, new = session(1, TWO, 1), session(2, None, 2)
    pump(old, new)
    assert pump(new, old) == [RefusalReceived(Refusal.TOO_OLD)]
    assert old.peer is None

    old, new = session(1, None, 1), session(2, ONE, 2)
    with pytest.raises(PeerRefused, match="speaks version 2, this member 1"):
        pump(new, old)
    assert pump(old, new) == [RefusalReceived(Refusal.WRONG_VERSION)]


def test_a_raft_message_overtakes_a_snapshot_after_one_frame() -> None:
    one, two = connected()
    one.send(Channel.SNAPSHOT, b"s" * 3000)
    first = two.receive_data(one.data_to_send(), now=0.0)
    one.send(Channel.RAFT, b"beat")
    second = two.receive_data(one.data_to_send(), now=0.0)
    assert (first, second) == ([], [Message(Channel.RAFT, b"beat")])
    assert pump(one, two) == [Message(Channel.SNAPSHOT, b"s" * 3000)]


def test_nothing_is_sent_before_the_peer_is_known() -> None:
    one, two = dialer(), acceptor()
    one.send(Channel.RAFT, b"early")
    assert pump(one, two) == [HelloReceived(ONE, 101)]
    pump(two, one)
    assert pump(one, two) == [Message(Channel.RAFT, b"early")]


def test_a_full_queue_drops_raft_messages() -> None:
    one, two = connected()
    accepted = [one.send(Channel.RAFT, b"r" * 900) for _ in range(6)]
    assert accepted == [True] * 4 + [False] * 2
    assert len(pump(one, two)) == 4
    assert one.send(Channel.RAFT, b"r" * 900)


@pytest.mark.parametrize("first", [1, 500, 1000])
def test_a_queue_that_reports_capacity_takes_a_full_frame(first: int) -> None:
    """A snapshot starts with a small frame, and its sender aborts if a frame is refused."""
    session, _ = connected()
    assert session.send(Channel.SNAPSHOT, b"s" * first)
    sent = 1
    while session.has_capacity(Channel.SNAPSHOT):
        assert session.send(Channel.SNAPSHOT, b"s" * 1000)
        sent += 1
    assert sent > 2


def test_a_message_larger_than_its_queue_still_goes_alone() -> None:
    one, two = connected()
    assert one.send(Channel.RAFT, b"r" * 50_000)
    assert not one.send(Channel.RAFT, b"second")
    assert pump(one, two) == [Message(Channel.RAFT, b"r" * 50_000)]


@pytest.mark.parametrize(
    ("one", "two", "reason"),
    [
        (dialer(cluster=8), acceptor(), Refusal.WRONG_CLUSTER),
        (dialer(), acceptor(member=3), Refusal.WRONG_MEMBER),
        (dialer(), acceptor(removed=frozenset({ONE})), Refusal.REMOVED),
    ],
)
def test_a_wrong_peer_is_refused_with_the_reason(
    one: PeerSession, two: PeerSession, reason: Refusal
) -> None:
    with pytest.raises(PeerRefused) as caught:
        pump(one, two)
    assert caught.value.reason is reason
    assert one.receive_data(two.data_to_send(), now=0.0) == [RefusalReceived(reason)]


def test_another_member_at_the_dialed_address_is_refused() -> None:
    session = dialer()
    impostor = PeerSession(identity(3), dialed=ONE, limits=LIMITS, now=0.0)
    with pytest.raises(PeerRefused):
        pump(impostor, session)


def test_a_flipped_bit_closes_the_connection() -> None:
    one, two = connected()
    one.send(Channel.RAFT, b"payload")
    data = bytearray(one.data_to_send())
    for position in range(len(data)):
        damaged = bytes(data[:position]) + bytes([data[position] ^ 1]) + bytes(data[position + 1 :])
        _, fresh = connected()
        events: list[Event] = []
        try:
            events = fresh.receive_data(damaged, now=0.0)
        except ProtocolError:
            continue
        assert events == [], "a damaged length may only make it wait for more"
    assert two.receive_data(bytes(data), now=0.0) == [Message(Channel.RAFT, b"payload")]


def test_an_oversized_frame_is_refused_by_its_header_alone() -> None:
    _, two = connected()
    with pytest.raises(ProtocolError, match="frame of 1001 bytes"):
        two.receive_data((1001).to_bytes(4, "little") + bytes(6), now=0.0)


def test_a_message_before_the_hello_is_refused() -> None:
    session, _ = connected()
    session.send(Channel.RAFT, b"payload")
    with pytest.raises(ProtocolError, match="before the hello"):
        acceptor().receive_data(session.data_to_send(), now=0.0)


def test_an_http_client_is_refused() -> None:
    with pytest.raises(ProtocolError):
        acceptor().receive_data(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n", now=0.0)


def test_a_quiet_connection_is_kept_by_pings() -> None:
    one, two = connected()
    now = 0.0
    while now < 60.0:
        now = min(one.next_deadline(), two.next_deadline())
        one.handle_deadline(now)
        two.handle_deadline(now)
        two.receive_data(one.data_to_send(), now)
        one.receive_data(two.data_to_send(), now)


def test_each_pong_reports_the_round_trip_time_of_its_ping() -> None:
    """This holds even if the next ping is sent before the first pong arrives."""
    one, two = connected()
    one.handle_deadline(1.0)
    first = one.data_to_send()
    one.handle_deadline(2.0)
    two.receive_data(first, 2.25)
    pong = two.data_to_send()
    assert one.receive_data(pong, 2.5) == [RoundTrip(1.5)]
    two.receive_data(one.data_to_send(), 2.75)
    assert one.receive_data(two.data_to_send(), 3.0) == [RoundTrip(1.0)]
    with pytest.raises(ProtocolError, match="without a ping"):
        one.receive_data(pong, 3.0)


def test_a_silent_peer_times_out() -> None:
    one, two = connected()
    for session in (one, two):
        while (deadline := session.next_deadline()) < 5.0:
            session.handle_deadline(deadline)
        with pytest.raises(PeerTimedOut):
            session.handle_deadline(5.0)


def test_a_member_with_a_recreated_data_directory_is_refused() -> None:
    """It has lost its votes and acknowledged entries, so it must not count toward a quorum."""
    reborn = PeerSession(identity(1)._replace(birth=11), dialed=TWO, limits=LIMITS, now=0.0)
    knowing = PeerSession(
        identity(2), dialed=None, birth_of={ONE: 10}.__getitem__, limits=LIMITS, now=0.0
    )

    with pytest.raises(PeerRefused, match="lost its data"):
        pump(reborn, knowing)

    assert pump(knowing, reborn) == [RefusalReceived(Refusal.ALREADY_BOOTSTRAPPED)]


@pytest.mark.parametrize("published", [0, 10])
def test_a_member_with_a_matching_or_unpublished_birth_id_is_accepted(
    published: int,
) -> None:
    coming = PeerSession(identity(1)._replace(birth=10), dialed=TWO, limits=LIMITS, now=0.0)
    knowing = PeerSession(
        identity(2), dialed=None, birth_of=lambda _: published, limits=LIMITS, now=0.0
    )

    assert pump(coming, knowing) == [HelloReceived(ONE, 101)]


def test_a_connection_is_kept_while_its_pings_wait_behind_a_long_message() -> None:
    one, two = connected()
    one.send(Channel.RAFT, b"r" * 3000)
    in_socket, events = b"", []
    for second in range(1, 32):
        one.handle_deadline(second)
        two.handle_deadline(second)
        in_socket += one.data_to_send()
        events += two.receive_data(in_socket[:100], second)
        in_socket = in_socket[100:]
        if response := two.data_to_send():
            one.receive_data(response, second)
    assert events[0] == Message(Channel.RAFT, b"r" * 3000)


def test_only_a_flag_that_older_members_ignore_offers_a_priority_connection() -> None:
    hello = dialer().data_to_send()
    new, old = acceptor(), acceptor()
    assert new.receive_data(hello, now=0.0) == [HelloReceived(ONE, 101)]
    assert old.receive_data(control_frame(hello[FRAME.size :]), now=0.0) == [
        HelloReceived(ONE, 101)
    ]
    assert (new.peer_supports_priority, old.peer_supports_priority) == (True, False)


def test_a_priority_connection_is_checked_like_any_other() -> None:
    foreign = PeerSession(
        identity(1, cluster=8), dialed=TWO, is_priority=True, limits=LIMITS, now=0.0
    )
    with pytest.raises(PeerRefused, match="belongs to cluster 8"):
        pump(foreign, acceptor())


@pytest.mark.parametrize(
    ("channel", "request_mib", "limit_mib"),
    [(Channel.HASH, 1, 64), (Channel.RAFT, 1, 512), (Channel.FORWARD, 600, 605)],
)
def test_the_longest_message_has_space_for_the_largest_request(
    channel: Channel, request_mib: int, limit_mib: int
) -> None:
    """The receiver counts every frame as full, so short frames are enough for this test."""
    one = PeerSession(identity(1), dialed=TWO, limits=Limits(peer_frame_bytes_max=1), now=0.0)
    limits = Limits(peer_frame_bytes_max=MIB, request_bytes_max=request_mib * MIB)
    two = PeerSession(identity(2), dialed=None, limits=limits, now=0.0)
    pump(one, two)
    two.data_to_send()
    one.peer = TWO
    one.send(channel, bytes(limit_mib))
    assert pump(one, two) == [Message(channel, bytes(limit_mib))]
    one.send(channel, bytes(limit_mib + 1))
    with pytest.raises(ProtocolError, match="message of more than"):
        pump(one, two)


HELLO = dialer().data_to_send()[FRAME.size :]


@pytest.mark.parametrize(
    ("is_connected", "data", "problem"),
    [
        (False, control_frame(HELLO[:-1]), "malformed control message"),
        (False, control_frame(HELLO[:1] + b"X" + HELLO[2:]), "not a kvstore peer"),
        (False, control_frame(b""), "control before the hello"),
        (True, control_frame(HELLO), "a second hello"),
        (True, control_frame(b"\x63"), "control message of unknown kind 99"),
        (True, FRAME.pack(0, 0, 99, 0), "frame on channel 99"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_malformed_frame_is_refused(is_connected, data, problem) -> None:
    session = connected()[1] if is_connected else acceptor()
    with pytest.raises(ProtocolError, match=problem):
        session.receive_data(data, now=0.0)


def with_history(member: int, *, version=HISTORIES, accepts=True, **options) -> PeerSession:
    return PeerSession(
        identity(member),
        dialed=TWO if member == ONE else None,
        cluster_version=lambda: version,
        history=lambda: b"of %d" % member,
        shares_history=lambda _peer, _history: accepts,
        limits=LIMITS,
        now=0.0,
        **options,
    )


def test_a_link_opens_only_once_both_sides_have_the_others_history() -> None:
    dialing, accepting = with_history(1), with_history(2)
    assert pump(dialing, accepting) == []
    assert pump(accepting, dialing, chunk=1) == [HelloReceived(TWO, 102)]
    assert pump(dialing, accepting) == [HelloReceived(ONE, 101)]
    assert (dialing.peer_history, accepting.peer_history) == (b"of 2", b"of 1")


def test_both_sides_learn_of_a_fork() -> None:
    dialing, accepting = with_history(1, accepts=False), with_history(2, accepts=False)
    pump(dialing, accepting)
    for sender, receiver in ((accepting, dialing), (dialing, accepting)):
        with pytest.raises(ProtocolError, match="another history"):
            pump(sender, receiver)
        assert receiver.is_forked


def test_a_peer_that_may_be_older_gets_no_history() -> None:
    dialing, accepting = with_history(1, version=HISTORIES - 1), with_history(2)
    assert pump(dialing, accepting) == [HelloReceived(ONE, 101)]
    assert (pump(accepting, dialing), dialing.peer_history) == ([HelloReceived(TWO, 102)], b"")


@pytest.mark.parametrize("at_url", [2, 3])
def test_a_removed_peer_gets_the_history_with_its_refusal(at_url: int) -> None:
    dialing, accepting = with_history(1), with_history(at_url, removed=frozenset({ONE}))
    with pytest.raises(PeerRefused):
        pump(dialing, accepting)
    assert pump(accepting, dialing) == [RefusalReceived(Refusal.REMOVED)]
    assert dialing.peer_history == b"of %d" % at_url
