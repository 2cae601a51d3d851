"""Links while two processes claim to be the same member, over real sockets."""

import asyncio
from pathlib import Path

import pytest

from kvstore.base.ids import MemberId
from kvstore.server.net.sockets import listening_sockets
from kvstore.transport.callers import noting_callers
from kvstore.transport.session import Channel
from tests.support.ports import free_base_port
from tests.unit.transport.test_transport import ONE, TWO, Member, linked_with_priority, pair, until


def second_process(original: Member, port: int | None = None) -> Member:
    clone = Member(2, port or free_base_port(1), incarnation=10)
    clone.transport.set_peers({ONE: (original.url,)})
    return clone


@pytest.mark.parametrize("can_dial", [True, False])
async def test_a_second_process_does_not_displace_a_linked_member(*, can_dial: bool) -> None:
    one, two = pair()
    clone = second_process(one)
    if not can_dial:
        one.transport.set_peers({TWO: (f"http://127.0.0.1:{free_base_port(1)}",)})
    async with one.running(), two.running():
        await linked_with_priority(one, two)
        async with clone.running():
            await until(lambda: clone.transport.failed_dials[ONE] >= 2 or clone.inbox.seen.qsize())
            assert clone.inbox.seen.empty()
            assert one.transport.send(TWO, Channel.LEASE, b"yours")
            assert await two.next() == (ONE, Channel.LEASE, b"yours")
            assert one.inbox.seen.empty()
            assert one.transport.is_dialable(TWO) == can_dial


@pytest.mark.slow
async def test_the_process_at_the_peer_url_displaces_one_that_is_not() -> None:
    one, two = pair()
    clone = second_process(one)
    async with one.running(), clone.running():
        assert await one.next() == ("up", TWO)
        assert one.transport.incarnation_of(TWO) == 10
        async with two.running():
            assert await one.next() == ("down", TWO)
            assert await one.next() == ("up", TWO)
            assert one.transport.incarnation_of(TWO) == 9
        assert await one.next() == ("down", TWO)
        failed = clone.transport.failed_dials[ONE]
        await until(
            lambda: clone.transport.failed_dials[ONE] > failed + 1 or one.inbox.seen.qsize()
        )
        assert one.inbox.seen.empty(), "it does not stand in for the member again"
        one.transport.set_peers({TWO: (clone.url,)})
        assert await one.next() == ("up", TWO)


async def test_a_restarted_member_does_not_wait_for_its_half_open_link_to_time_out() -> None:
    one, two = pair()
    again = second_process(one, int(two.url.rsplit(":", 1)[1]))
    async with one.running():
        async with two.running():
            await linked_with_priority(one, two)
            for connection in one.transport._connections:
                assert connection._transport is not None
                connection._transport.pause_reading()  # so it misses the close
                connection.session._received_at = float("inf")  # and never times out
                connection.session._pinged_at = float("inf")
        async with again.running():
            assert await one.next() == ("down", TWO)
            assert await one.next() == ("up", TWO)
            assert one.transport.incarnation_of(TWO) == 10


async def test_a_copy_gets_no_link_until_the_peer_url_leads_to_it() -> None:
    original, _ = pair()
    clone = second_process(original)
    clone.transport.waits_to_be_dialed = True
    async with original.running(), clone.running():
        await until(
            lambda: original.transport.failed_dials[TWO] >= 3 or original.inbox.seen.qsize()
        )
        assert original.inbox.seen.empty()
        original.transport.set_peers({TWO: (clone.url,)})
        assert await original.next() == ("up", TWO)


async def test_members_that_all_wait_to_be_dialed_are_linked() -> None:
    one, two = pair()
    one.transport.waits_to_be_dialed = two.transport.waits_to_be_dialed = True
    async with one.running(), two.running():
        assert await one.next() == ("up", TWO)
        assert await two.next() == ("up", ONE)


async def test_a_process_under_repair_learns_whom_peers_dial_and_ignores_other_callers() -> None:
    one, two = pair()
    dialed: list[MemberId] = []
    async with noting_callers([two.url], listening_sockets, None, dialed.append):
        for junk in (b"GET /version HTTP/1.1\r\n\r\n", b"\x33" * 100):
            reader, writer = await asyncio.open_connection(*two.url[7:].split(":"))
            writer.write(junk)
            assert await reader.read() == b""
            writer.close()
        assert not dialed
        async with one.running():
            await until(lambda: dialed)
    assert set(dialed) == {TWO}
    assert not one.transport.is_dialable(TWO)


async def test_a_process_under_repair_leaves_the_unix_socket_of_a_member(tmp_path: Path) -> None:
    one, two = pair()
    two.url = f"unix://{tmp_path / 's'}"
    one.transport.set_peers({TWO: (two.url,)})
    async with two.running():
        async with noting_callers([two.url], listening_sockets, None, lambda _: None):
            pass
        async with one.running():
            assert await one.next() == ("up", TWO)
            assert one.transport.is_dialable(TWO)
