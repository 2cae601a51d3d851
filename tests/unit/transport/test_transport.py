"""Links between members, over real sockets."""

import asyncio
import contextlib
import logging
import socket
import ssl
from collections.abc import AsyncIterator, Callable
from dataclasses import replace
from pathlib import Path

import pytest
import uvloop

from kvstore.base.clock import SystemClock
from kvstore.base.entropy import SystemEntropy
from kvstore.base.ids import ClusterId, LogIndex, MemberId, Term
from kvstore.base.limits import Limits
from kvstore.base.urls import urls
from kvstore.raft import messages as wire
from kvstore.server.config.settings import ListenConfig
from kvstore.server.net.sockets import listening_sockets
from kvstore.server.tls.contexts import TlsFiles
from kvstore.server.tls_setup import make_tls
from kvstore.transport.address import PeerAddress
from kvstore.transport.connection import Connection, ControlEvent
from kvstore.transport.session import Channel, HelloReceived, PeerIdentity, Refusal
from kvstore.transport.sockets import PeerTls, dial
from kvstore.transport.transport import PeerTransport
from tests.support.ports import free_base_port
from tests.support.tls.files import TlsFiles as CertificateFiles

ONE, TWO = MemberId(1), MemberId(2)


class Inbox:
    def __init__(self) -> None:
        self.seen: asyncio.Queue[tuple[object, ...]] = asyncio.Queue()

    def peer_connected(self, member: MemberId) -> None:
        self.seen.put_nowait(("up", member))

    def peer_disconnected(self, member: MemberId) -> None:
        self.seen.put_nowait(("down", member))

    def peer_message(self, member: MemberId, channel: Channel, payload: bytes) -> None:
        self.seen.put_nowait((member, channel, payload))

    def peer_refused(self, member: MemberId, reason: Refusal, history: bytes) -> None:
        self.seen.put_nowait(("refused", member, reason))


class Member:
    def __init__(
        self,
        member: int,
        port: int,
        cluster: int = 7,
        tls: PeerTls | None = None,
        incarnation: int = 9,
    ) -> None:
        self.inbox = Inbox()
        self.url = f"http{'s' if tls else ''}://127.0.0.1:{port}"
        self.transport = PeerTransport(
            PeerIdentity(ClusterId(cluster), MemberId(member), incarnation),
            self.inbox,
            SystemClock(),
            SystemEntropy(),
            limits=Limits(),
            tls=tls,
        )

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        ready = asyncio.Event()
        descriptors: list[int] = []

        def sockets_at(host: str, port: int) -> list[socket.socket]:
            sockets = listening_sockets(host, port)
            descriptors.extend(sock.fileno() for sock in sockets)
            return sockets

        task = asyncio.ensure_future(self.transport.run([self.url], sockets_at, ready=ready))
        await asyncio.wait_for(ready.wait(), 5)
        try:
            yield
        finally:
            # asyncio's own loop leaks a socket that it accepts just before its server closes.
            if not task.done():
                for descriptor in descriptors:
                    asyncio.get_running_loop().remove_reader(descriptor)
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await task
            await asyncio.sleep(0)

    async def next(self) -> tuple[object, ...]:
        return await asyncio.wait_for(self.inbox.seen.get(), 10)


def pair(*, other_cluster: int = 7) -> tuple[Member, Member]:
    base = free_base_port(2)
    one, two = Member(1, base), Member(2, base + 10, cluster=other_cluster)
    one.transport.set_peers({ONE: (one.url,), TWO: (two.url,)})
    two.transport.set_peers({ONE: (one.url,), TWO: (two.url,)})
    return one, two


async def test_a_link_carries_messages_of_any_size_both_ways() -> None:
    one, two = pair()
    async with one.running(), two.running():
        assert await one.next() == ("up", TWO)
        assert await two.next() == ("up", ONE)
        large = bytes(3_000_000)
        assert one.transport.send(TWO, Channel.FORWARD, large)
        assert one.transport.send(TWO, Channel.RAFT, b"beat")
        one.transport.flush()
        assert two.transport.send(ONE, Channel.LEASE, b"renew")
        assert {await two.next(), await two.next()} == {
            (ONE, Channel.RAFT, b"beat"),
            (ONE, Channel.FORWARD, large),
        }
        assert await one.next() == (TWO, Channel.LEASE, b"renew")


async def test_a_response_to_a_message_is_written_immediately() -> None:
    """Raft messages schedule no flush: the connection that delivers one flushes the responses."""
    one, two = pair()
    async with one.running(), two.running():
        assert await one.next() == ("up", TWO)
        assert await two.next() == ("up", ONE)
        taken = two.inbox.peer_message

        def respond(member: MemberId, channel: Channel, payload: bytes) -> None:
            two.transport.send(member, channel, b"pong")
            taken(member, channel, payload)

        two.inbox.peer_message = respond  # type: ignore[method-assign]
        one.transport.send(TWO, Channel.RAFT, b"ping")
        one.transport.flush()
        assert await two.next() == (ONE, Channel.RAFT, b"ping")
        assert not two.transport._unwritten
        assert await one.next() == (TWO, Channel.RAFT, b"pong")


async def test_a_link_may_go_over_unix_sockets(tmp_path: Path) -> None:
    one, two = pair()
    for member, name in ((one, "one"), (two, "two")):
        member.url = f"unix://{tmp_path / name}"
    one.transport.set_peers({TWO: (two.url,)})
    two.transport.set_peers({ONE: (one.url,)})
    async with one.running(), two.running():
        assert await one.next() == ("up", TWO)
        assert await two.next() == ("up", ONE)
        one.transport.send(TWO, Channel.RAFT, b"x")
        one.transport.flush()
        assert await two.next() == (ONE, Channel.RAFT, b"x")


async def test_a_member_that_restarts_is_linked_again() -> None:
    one, two = pair()
    async with one.running():
        async with two.running():
            assert await one.next() == ("up", TWO)
        assert await one.next() == ("down", TWO)
        assert not one.transport.send(TWO, Channel.RAFT, b"lost")
        again = Member(2, int(two.url.rsplit(":", 1)[1]))
        again.transport.set_peers({ONE: (one.url,)})
        async with again.running():
            assert await one.next() == ("up", TWO)
            assert one.transport.send(TWO, Channel.RAFT, b"back")
            one.transport.flush()
            assert [await again.next(), await again.next()] == [
                ("up", ONE),
                (ONE, Channel.RAFT, b"back"),
            ]


async def test_a_member_of_another_cluster_is_refused_with_the_reason_and_logged_once(
    caplog: pytest.LogCaptureFixture,
) -> None:
    one, two = pair(other_cluster=8)
    one.transport.set_peers({})
    async with one.running(), two.running():
        for _ in range(2):
            assert await two.next() == ("refused", ONE, Refusal.WRONG_CLUSTER)
    assert caplog.text.count("closing peer connection") == 1


async def test_a_removed_member_is_refused_with_the_reason() -> None:
    one, two = pair()
    one.transport.refuse(frozenset({TWO}))
    one.transport.set_peers({})
    async with one.running(), two.running():
        assert await two.next() == ("refused", ONE, Refusal.REMOVED)


async def test_a_member_that_lags_is_linked_to_a_leader_that_it_does_not_know_yet() -> None:
    one, two = pair()
    two.transport.set_peers({})
    async with one.running(), two.running():
        assert await one.next() == ("up", TWO)
        assert await two.next() == ("up", ONE)
        assert two.transport.send(ONE, Channel.LEASE, b"ack")
        assert await one.next() == (TWO, Channel.LEASE, b"ack")


async def test_a_peer_that_is_dropped_is_unlinked() -> None:
    one, two = pair()
    async with one.running(), two.running():
        assert await one.next() == ("up", TWO)
        one.transport.set_peers({})
        assert await one.next() == ("down", TWO)
        assert not one.transport.is_linked(TWO)


def moved_to(port: int) -> dict[MemberId, tuple[str, ...]]:
    return {TWO: (f"http://127.0.0.1:{port}",)}


async def test_a_link_outlives_a_change_of_its_members_address() -> None:
    one, two = pair()
    async with one.running(), two.running():
        assert await one.next() == ("up", TWO)
        assert await two.next() == ("up", ONE)
        for port in (9, 10):
            one.transport.set_peers(moved_to(port))
            await asyncio.sleep(0)
            assert one.transport.send(TWO, Channel.LEASE, b"%d" % port)
            assert await two.next() == (ONE, Channel.LEASE, b"%d" % port)
        assert two.transport.send(ONE, Channel.LEASE, b"back")
        assert await one.next() == (TWO, Channel.LEASE, b"back")
        large = bytes(3_000_000)
        one.transport.send(TWO, Channel.SNAPSHOT, large)
        one.transport.set_peers(moved_to(11))
        assert await two.next() == (ONE, Channel.SNAPSHOT, large)


async def test_a_new_address_counts_from_the_next_dial() -> None:
    one, two = pair()
    elsewhere = Member(2, free_base_port(1))
    elsewhere.transport.set_peers({ONE: (one.url,)})
    async with one.running():
        async with two.running():
            assert await one.next() == ("up", TWO)
            one.transport.set_peers({TWO: (elsewhere.url,)})
        assert await one.next() == ("down", TWO)
        async with elsewhere.running():
            assert await one.next() == ("up", TWO)
            link = one.transport._links[TWO]
            assert link.outgoing is not link.incoming, "it was dialled at its new address"


async def test_a_corrected_address_is_dialed_immediately() -> None:
    """The wrong address accepts but stays silent, which would take five seconds to time out."""
    one, two = pair()
    two.transport.set_peers({})
    silent = socket.create_server(("127.0.0.1", 0))
    silent.setblocking(False)
    one.transport.set_peers(moved_to(silent.getsockname()[1]))
    async with one.running(), two.running():
        reached, _ = await asyncio.get_running_loop().sock_accept(silent)
        await until(lambda: one.transport._connections)
        (waiting,) = one.transport._connections
        one.transport.set_peers({TWO: (two.url,)})
        await asyncio.wait_for(waiting.ended.wait(), 4)
        reached.close()
        silent.close()


async def test_a_member_that_cannot_be_dialed_is_linked_by_its_own_connection() -> None:
    one, two = pair()
    one.transport.set_peers(moved_to(9))
    async with one.running():
        async with two.running():
            assert await one.next() == ("up", TWO)
            assert await two.next() == ("up", ONE)
            large = bytes(3_000_000)
            for member, peer in ((one, TWO), (two, ONE)):
                member.transport.send(peer, Channel.FORWARD, large)
                member.transport.flush()
            assert await two.next() == (ONE, Channel.FORWARD, large)
            assert await one.next() == (TWO, Channel.FORWARD, large)
            one.transport.set_peers({TWO: (two.url,)})
            one.transport.send(TWO, Channel.LEASE, b"still there")
            assert await two.next() == (ONE, Channel.LEASE, b"still there")
        assert await one.next() == ("down", TWO)
        assert not one.transport.is_linked(TWO)
        again = Member(2, int(two.url.rsplit(":", 1)[1]))
        again.transport.set_peers({ONE: (one.url,)})
        async with again.running():
            assert await one.next() == ("up", TWO)
            link = one.transport._links[TWO]
            assert link.outgoing is not link.incoming, "the corrected address is used"


async def test_a_peer_without_a_certificate_is_sent_nothing_until_its_birth_id_is_known(
    tmp_path: Path,
) -> None:
    certs = CertificateFiles(tmp_path)
    certificate, key = certs.pair("member")
    listening = ListenConfig(
        client_urls=(),
        peer_urls=urls("https://127.0.0.1:1"),
        advertised_client_urls=(),
        advertised_peer_urls=(),
        peer_tls=TlsFiles(certificate=certificate, key=key),
    )
    tls = (await make_tls(listening, tmp_path, SystemClock())).peers
    assert tls is not None
    nameless = ssl.create_default_context(cafile=certs.path("ca"))
    nameless.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    tls = replace(tls, client=lambda: nameless)
    base = free_base_port(2)
    one, two = Member(1, base, tls=tls), Member(2, base + 10, tls=tls)
    one.transport.set_peers({})
    two.transport.set_peers({ONE: (one.url,)})
    births: dict[MemberId, int] = {}
    one.transport.birth_of = lambda member: births.get(member, 0)
    hello_received = asyncio.Event()
    taken = one.transport.on_control_event

    def on_control_event(connection: Connection, event: ControlEvent) -> None:
        taken(connection, event)
        if isinstance(event, HelloReceived):
            hello_received.set()

    one.transport.on_control_event = on_control_event  # type: ignore[method-assign]
    async with one.running(), two.running():
        await asyncio.wait_for(hello_received.wait(), 5)
        link = one.transport._links[TWO]
        assert link.make_bidirectional() is None
        births[TWO] = 7
        assert link.make_bidirectional() is link.incoming


async def test_when_half_a_link_breaks_the_other_half_ends() -> None:
    one, two = pair()
    async with one.running(), two.running():
        assert await one.next() == ("up", TWO)
        assert await two.next() == ("up", ONE)
        link = two.transport._links[ONE]
        incoming, outgoing = link.incoming, link.outgoing
        assert incoming is not None
        assert outgoing is not None
        incoming.abort()
        assert await two.next() == ("down", ONE)
        assert outgoing.is_closed, "nothing of it may arrive during the next link"
        assert await two.next() == ("up", ONE)


def test_a_dial_that_is_cut_short_leaves_no_connection_behind(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """uvloop closes the socket of such a dial without notifying the protocol."""
    one, two = pair()
    know, dialed = one.transport.opened, []

    def opened(connection: Connection) -> None:
        know(connection)
        if connection.is_outgoing:
            dialed.append(connection)
            if len(dialed) == 1:
                one.transport._dial_now(TWO)  # as if the peer's hello arrived right now

    monkeypatch.setattr(one.transport, "opened", opened)

    async def link() -> None:
        async with one.running(), two.running():
            assert await one.next() == ("up", TWO)
            first = dialed[0]
            assert first.is_closed
            assert first not in one.transport._connections
            first.tick(one.transport._clock.monotonic() + 1000)  # a write would raise

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(link())


async def until(is_true: Callable[[], object]) -> None:
    async with asyncio.timeout(10):
        while not is_true():  # noqa: ASYNC110 - the transport has no event for these
            await asyncio.sleep(0.001)


async def linked_with_priority(one: Member, two: Member) -> None:
    assert await one.next() == ("up", TWO)
    assert await two.next() == ("up", ONE)
    links = one.transport._links[TWO], two.transport._links[ONE]
    halves = [half for link in links for half in (link.outgoing, link.incoming)]
    await until(lambda: all(half is not None and half.partner for half in halves))


ENTRIES = wire.encode(wire.Append(Term(1), LogIndex(1), 1, LogIndex(1), Term(1), []))
"""A message that must stay in order with the appends."""
URGENT = [
    (Channel.RAFT, wire.encode(message))
    for message in (
        wire.Append(Term(1), LogIndex(1), wire.HEARTBEAT_SEQUENCE, LogIndex(1), Term(1), []),
        wire.Ack(Term(1), LogIndex(1)),
        wire.ReadPing(Term(1), 1),
        wire.ReadPong(Term(1), 1),
    )
] + [(Channel.LEASE, b"renew")]


@pytest.mark.parametrize("can_dial", [True, False])
@pytest.mark.parametrize("bulk", [Channel.RAFT, Channel.FORWARD, Channel.SNAPSHOT])
async def test_heartbeats_and_read_rounds_overtake_data_stuck_in_a_socket(
    bulk: Channel, *, can_dial: bool
) -> None:
    one, two = pair()
    if not can_dial:
        one.transport.set_peers(moved_to(free_base_port(1)))
    async with one.running(), two.running():
        await linked_with_priority(one, two)
        incoming = two.transport._links[ONE].incoming
        assert incoming is not None
        assert incoming._transport is not None
        incoming._transport.pause_reading()
        for channel, payload in [(bulk, ENTRIES), *URGENT]:
            assert one.transport.send(TWO, channel, payload)
            one.transport.flush()
        assert [await two.next() for _ in URGENT] == [(ONE, *message) for message in URGENT]
        incoming._transport.resume_reading()
        assert await two.next() == (ONE, bulk, ENTRIES)


@pytest.mark.parametrize("is_priority", [True, False])
async def test_a_link_and_its_priority_connections_end_together(*, is_priority: bool) -> None:
    one, two = pair()
    async with one.running(), two.running():
        await linked_with_priority(one, two)
        connections = list(two.transport._connections)
        assert len(connections) == 4
        next(each for each in connections if each.session.is_priority == is_priority).abort()
        assert await two.next() == ("down", ONE)
        assert all(each.is_closed for each in connections)
        assert await two.next() == ("up", ONE)


async def test_an_outage_is_logged_once_and_its_end_once(caplog: pytest.LogCaptureFixture) -> None:
    one, two = pair()
    caplog.set_level(logging.INFO, "kvstore.transport")

    def lines() -> list[tuple[str, str, str]]:
        about_two = [each for each in caplog.records if vars(each).get("peer") == "2"]
        assert all(vars(each)["error"] for each in about_two if each.levelname == "WARNING")
        return [(each.levelname, each.message, vars(each)["url"]) for each in about_two]

    async with one.running():
        await until(lambda: one.transport.failed_dials[TWO] >= 2)
        async with two.running():
            assert await one.next() == ("up", TWO)
        failed = one.transport.failed_dials[TWO]
        await until(lambda: one.transport.failed_dials[TWO] >= failed + 2)
        assert await one.next() == ("down", TWO)
        again = Member(2, int(two.url.rsplit(":", 1)[1]))
        again.transport.set_peers({ONE: (one.url,)})
        async with again.running():
            assert await one.next() == ("up", TWO)
            one.transport.set_peers({})  # deliberate, so not an outage
            assert await one.next() == ("down", TWO)
    assert lines() == [
        ("WARNING", "cannot reach peer", two.url),
        ("INFO", "connected to peer", two.url),
        ("WARNING", "lost connection to peer", two.url),
        ("INFO", "connected to peer", two.url),
    ]


async def test_a_transport_that_is_shutting_down_starts_no_dial() -> None:
    one, two = pair()
    ready = asyncio.Event()
    task = asyncio.ensure_future(one.transport.run([one.url], listening_sockets, ready=ready))
    await ready.wait()
    task.cancel()
    while not task.done():
        await asyncio.sleep(0)
        one.transport._dial_now(TWO)  # as when `two` connects at this moment
    assert task.cancelled()
    assert two.inbox.seen.empty()


def test_a_dial_that_is_canceled_as_it_connects_is_never_written_to_afterwards() -> None:
    """uvloop closes such a socket without notifying its protocol, and a write then raises."""

    class Canceling(asyncio.Protocol):
        transport: asyncio.Transport | None = None

        def connection_made(self, transport: asyncio.Transport) -> None:
            self.transport = transport
            for task in asyncio.all_tasks():
                if task is not main:
                    task.cancel()

        def connection_lost(self, exc: Exception | None) -> None:
            self.transport = None

    async def scenario() -> None:
        nonlocal main
        main = asyncio.current_task()
        with socket.create_server(("127.0.0.1", 0)) as server:
            protocol = Canceling()
            address = PeerAddress.of(f"http://127.0.0.1:{server.getsockname()[1]}")
            dialing = asyncio.ensure_future(dial(address, None, protocol))
            while not dialing.done():
                await asyncio.sleep(0)
                if protocol.transport is not None:
                    protocol.transport.write(b"heartbeat")
            assert dialing.cancelled()
            assert protocol.transport is None

    main = None
    uvloop.run(scenario())
