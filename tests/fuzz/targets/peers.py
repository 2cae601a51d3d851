"""The peer protocol: a message is refused with `ProtocolError`, or survives a round trip."""

from struct import pack

import google_crc32c

from kvstore.apply import command
from kvstore.apply.command import BatchId, OperationKind
from kvstore.apply.term_marks import Mark, TermMarks
from kvstore.auth import Identity
from kvstore.base.cluster_version import FIRST_VERSION, HISTORIES
from kvstore.base.errors import ProtocolError
from kvstore.base.limits import Limits
from kvstore.member import reconfiguration
from kvstore.member.changes import Change, ChangeKind
from kvstore.member.loop import forwarding
from kvstore.member.repair.messages import Chunk, Request, Response, Verdict
from kvstore.raft import messages
from kvstore.raft.consensus import Entry, EntryKind, Membership
from kvstore.raft.membership import encode_membership
from kvstore.server.lifecycle.history import History, fork_of
from kvstore.simulation.machine import CLUSTER
from kvstore.transport import session
from kvstore.transport.discovery import ClusterDescription
from kvstore.transport.session import FRAME, Channel, HelloReceived, Message, PeerSession
from tests.fuzz.inputs import padded, segments, unless
from tests.support.simulated.member_lab import MemberLab

PARSERS = (
    "transport/session.py",
    "raft/messages.py",
    "raft/membership.py",
    "apply/command.py",
    "apply/term_marks.py",
    "member/loop/forwarding.py",
    "member/repair/messages.py",
    "server/lifecycle/history.py",
)
HANDLERS = (
    "member/lease_keeper.py",
    "member/reconfiguration.py",
    "member/changes.py",
    "member/maintenance/corruption.py",
    "member/maintenance/snapshots.py",
    "member/repair/responder.py",
    "rpc/services/client_load.py",
)
_PEER = 2
_URLS = ("http://127.0.0.1:2380",)
_LIMITS = Limits(peer_frame_bytes_max=100)
_MEMBERSHIP = Membership(
    voters=frozenset({1}),
    learners=frozenset({2}),
    read_replicas=frozenset({2}),
    peer_urls={1: _URLS},
)
_HISTORY = History(1, 2, 3, 2, 4, 2, True, TermMarks(1, (Mark(2, 2, bytes(8)),)), _MEMBERSHIP)
_REQUEST = Request(cluster_id=CLUSTER, peer_urls=_URLS, old=1, new=5, cause="lost", joins=True)


def _session(member: int, dialed: int | None, version: int = HISTORIES) -> PeerSession:
    return PeerSession(
        session.PeerIdentity(CLUSTER, member, incarnation=1, birth=member),
        dialed=dialed,
        removed=frozenset({3}),
        birth_of=lambda peer: peer,
        cluster_version=lambda: version,
        history=lambda: b"ours",
        shares_history=lambda _, history: history == b"ours",
        limits=_LIMITS,
        now=0.0,
    )


def link(options: bytes, *parts: bytes) -> bool:
    """A part is a frame without its length and checksum. No message precedes the handshake."""
    has_dialed, size = padded(options, 2)
    data = b"".join(pack("<II", len(part[2:]), google_crc32c.value(part)) + part for part in parts)
    session.member_wanted_by(data)
    outcomes = []
    for received in ([data], segments(data, size)):
        receiver = _session(1, _PEER if has_dialed else None)
        receiver.handle_deadline(1.0)
        try:
            events = [event for piece in received for event in receiver.receive_data(piece, 1.0)]
        except ProtocolError as error:
            events = [str(error)]
        kinds = [type(event) for event in events if isinstance(event, HelloReceived | Message)]
        assert kinds[:1] != [Message]
        assert HelloReceived not in kinds[1:]
        outcomes.append((events, receiver.data_to_send()))
    assert outcomes[0] == outcomes[1]
    return Message in kinds or session.RepairRequested in map(type, events)


def _link_seeds():
    traffic = (b"\0\1first", b"\xff\0\2", b"\0\0last")
    old, new = (_session(_PEER, 1, v).data_to_send() for v in (FIRST_VERSION, HISTORIES))
    start, history = FRAME.size - 2, b"\xff\0\x0bours"
    yield [b"\0\7", old[start:], *traffic]
    yield [b"\0\7", new[start:], history, *traffic]
    yield [b"\1\7", history, new[start:], b"\xff\0\7", *traffic, b"\xff\0\3", b"\xff\0\4\1"]
    yield [b"\0\7", b"\xff\0\x09{}", b"\xff\0" + session.DESCRIBE_REQUEST]


def raft_message(*parts: bytes) -> bool:
    data = b"".join(parts)
    if (message := unless(ProtocolError, messages.decode, data)) is not None:
        messages.may_overtake(data)
        encoded = messages.encode(message)
        assert (len(encoded), messages.decode(encoded)) == (len(data), message)
    return message is not None


def _raft_seeds():
    for kind in EntryKind:
        entry = Entry(2, 1, kind, encode_membership(_MEMBERSHIP))
        yield [messages.encode(messages.Append(1, 1, 1, 1, 1, [entry]))]
    for message in (messages.Vote(1), messages.Ack(1, 2), messages.PreVote(1, 1, True)):
        yield [messages.encode(message)]


def forwarded(head: bytes, *operations: bytes) -> bool:
    """The first part ends before the length of the batch."""
    body = b"".join(operations)
    data = head + pack("<I", len(body)) + body
    if isinstance(encoded := unless(ProtocolError, forwarding.decode, _PEER, data), bytes):
        (batch,) = command.decode_entry(command.encode_entry([encoded]))
        (again,) = command.decode_entry(command.encode_entry([command.encode_batch(*batch)]))
        assert (again.id, again.operations) == (batch.id, batch.operations)
    return encoded is not None


def _forwarded_seeds():
    put = b"\x0a\x01k\x12\x01v"
    wrapped = command.as_user(Identity("user", 1), OperationKind.PUT, put)
    operations = [(OperationKind.SIMPLE_PUT, [put, put]), (OperationKind.AS_USER, [wrapped])]
    for term, addresses in enumerate(([], ["a"], ["a", "b", "a"])):
        batch = command.encode_batch(BatchId(_PEER, 1, 1), operations, addresses)
        head, body = batch[: command.BATCH_OVERHEAD_BYTES], batch[command.BATCH_OVERHEAD_BYTES :]
        yield [forwarding.batch_message(head[:-4], term), body]
    yield [forwarding.refusal_message(1)[:-4]]
    yield [forwarding.space_message(forwarding.SpaceReport(1, 1))[:-4]]


def control_message(*parts: bytes) -> bool:
    accepted = []
    for kind in (Request, Response, Chunk, ClusterDescription, History):
        if (message := unless(ProtocolError, kind.decode, b"".join(parts))) is not None:
            assert kind.decode(message.encode()) == message
            accepted.append(kind)
            if kind is History:
                assert fork_of(message, _HISTORY) == fork_of(_HISTORY, message)
    return len(accepted) > 1  # nearly anything is a chunk


def _control_seeds():
    cluster = ClusterDescription(CLUSTER, _MEMBERSHIP)
    response = Response(verdict=Verdict.ABSENT, is_confirmed=True, **cluster._asdict())
    for message in (_REQUEST, response, cluster, _HISTORY):
        yield [message.encode()]


def running_member(*parts: bytes) -> bool:
    """A part is a channel and a message, which must not stop a leader.

    Raft's messages and forwarded writes are left out, because members trust their content.
    """
    lab = MemberLab(1)
    node, refusals = lab.leader().node, 0
    for part in parts:
        (channel,), message = padded(part, 1), part[1:]
        try:
            if channel == Channel.CONTROL:
                node.repairs.serve(message, True, lambda _: None)
            elif channel not in {Channel.RAFT, Channel.FORWARD}:
                node.member.receive(_PEER, channel, message)
        except ProtocolError:
            refusals += 1
    lab.elapse(0.05)
    assert node.member.failure is None
    return refusals == 0


def _member_seeds():
    changes = [Change(kind=kind, member=_PEER, peer_urls=_URLS) for kind in ChangeKind]
    by_channel = {
        Channel.LEASE: [b"q" + pack("<QBq", 1, 1, 7), b"a" + bytes(25)],
        Channel.SNAPSHOT: [b"c" + bytes(40), b"a" + bytes(12), b"f" + bytes(8)],
        Channel.CLUSTER: [*(reconfiguration._encode(1, c) for c in changes), b"a" + bytes(17)],
        Channel.HASH: [b"q" + pack("<Qq", 1, -1), b"h" + bytes(37), b"d"],
        Channel.LOAD: [b"q" + bytes(8), b"r" + bytes(8)],
        Channel.CONTROL: [_REQUEST.encode()],
    }
    for channel, contents in by_channel.items():
        yield [bytes([channel]) + content for content in contents]


CHECKS = {
    link: _link_seeds,
    raft_message: _raft_seeds,
    forwarded: _forwarded_seeds,
    control_message: _control_seeds,
    running_member: _member_seeds,
}
