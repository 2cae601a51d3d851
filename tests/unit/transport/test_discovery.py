"""A joining member names each URL that gave no cluster description, and why."""

import asyncio
import socket

import pytest

from kvstore.transport.address import PeerAddress
from kvstore.transport.discovery import CannotDescribe, describe_cluster
from kvstore.transport.session import DESCRIPTION_KIND, FRAME, control_frame
from kvstore.transport.sockets import dial

SHORT = control_frame(bytes([DESCRIPTION_KIND, 1]))


@pytest.mark.parametrize(
    ("response", "problem"),
    [
        (b"SSH-2.0-OpenSSH_9.6\r\n", r"description of \d+ bytes"),
        (control_frame(b"\x63"), "the response is not a cluster description"),
        (SHORT, "malformed cluster description"),
        (SHORT[:-1] + b"\x02", "frame with a wrong checksum"),
    ],
    ids=["another protocol", "another message", "short", "damaged"],
)
async def test_a_wrong_response_is_reported(response, problem):
    async def respond(reader, writer):
        await reader.readexactly(FRAME.unpack(await reader.readexactly(FRAME.size))[0])
        writer.write(response)
        writer.close()

    async with await asyncio.start_server(respond, "127.0.0.1", 0) as server:
        url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        with pytest.raises(CannotDescribe, match=f"{url}: {problem}"):
            await describe_cluster([url], lambda _: None, timeout_s=30)


async def test_a_silent_member_is_reported():
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"http://127.0.0.1:{silent.getsockname()[1]}"
        with pytest.raises(CannotDescribe, match=f"{url}: no response within 0.02 s"):
            await describe_cluster([url], lambda _: None, timeout_s=0.02)


async def test_an_https_peer_is_not_dialed_without_certificates():
    with pytest.raises(ValueError, match=r"no certificates for 127\.0\.0\.1:1"):
        await dial(PeerAddress.of("https://127.0.0.1:1"), None, asyncio.Protocol())
