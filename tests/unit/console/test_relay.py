"""`kvstore ui` passes requests on, and ends what nobody reads any more."""

import asyncio
import json
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from kvstore.client.endpoints import Endpoint
from kvstore.console.relay import Relay
from kvstore.wire.http import BodyEvents, HttpRequest, HttpResponse

EVENT = b'{"result":{"created":true}}\n'


class Cluster:
    """Answers a range at once, and a watch with one message and silence."""

    def __init__(self) -> None:
        self.requests: list[bytes] = []
        self.expects_requests = True
        self.has_lost_a_client = asyncio.Event()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head = await reader.readuntil(b"\r\n\r\n") if self.expects_requests else b""
        self.requests.append(head)
        if b"/v3/watch" in head:
            writer.write(b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n")
            writer.write(b"%x\r\n%s\r\n" % (len(EVENT), EVENT))
        elif head:
            writer.write(b"HTTP/1.1 400 Bad Request\r\ncontent-length: 2\r\n\r\n{}")
        while await reader.read(1000):
            pass
        self.has_lost_a_client.set()
        writer.close()


class Browser:
    """A `Respond` and its `Body`."""

    is_open = True
    unsent_bytes = 0
    events: BodyEvents

    def __init__(self) -> None:
        self.answered = asyncio.Event()
        self.status = 0
        self.body = b""

    def __call__(self, response: HttpResponse) -> None:
        self.status, self.body = response.status, response.body
        self.answered.set()

    def begin(self, head: HttpResponse, events: BodyEvents) -> "Browser":
        self.status, self.events = head.status, events
        return self

    def write(self, data: bytes) -> None:
        self.body += data
        self.answered.set()

    def end(self) -> None:
        pass


@asynccontextmanager
async def relayed(*names: str) -> AsyncIterator[tuple[Cluster, Relay]]:
    """Yield a cluster, and a relay to it behind endpoints where nobody listens."""
    cluster = Cluster()
    server = await asyncio.start_server(cluster.serve, "127.0.0.1", 0)
    port = server.sockets[0].getsockname()[1]
    endpoints = [Endpoint.parse(name, tls=False) for name in (*names, f"127.0.0.1:{port}")]
    async with server, asyncio.TaskGroup() as tasks:
        yield cluster, Relay(endpoints, ssl.create_default_context(), tasks)


def ask(relay: Relay, path: str, **headers: str) -> Browser:
    browser = Browser()
    relay(HttpRequest(method="POST", path=path, query="", headers=headers, body=b"{}"), browser)
    return browser


async def test_the_next_endpoint_is_asked_when_one_cannot_be_reached() -> None:
    async with relayed("unix:/nobody/listens") as (cluster, relay):
        browser = ask(relay, "/v3/kv/range", authorization="token", cookie="not for the cluster")
        await browser.answered.wait()
        assert (browser.status, browser.body) == (400, b"{}")
        assert b"authorization: token" in cluster.requests[0]
        assert b"cookie" not in cluster.requests[0]


async def test_a_stream_ends_at_the_cluster_when_the_browser_leaves() -> None:
    async with relayed() as (cluster, relay):
        browser = ask(relay, "/v3/watch")
        await browser.answered.wait()
        assert browser.body == EVENT
        assert not cluster.has_lost_a_client.is_set()
        browser.events.closed()
        await cluster.has_lost_a_client.wait()


async def test_a_cluster_that_is_away_is_an_answer_in_json() -> None:
    async with asyncio.TaskGroup() as tasks:
        nobody = Endpoint.parse("unix:/nobody/listens", tls=False)
        browser = ask(Relay([nobody], ssl.create_default_context(), tasks), "/v3/kv/range")
        await browser.answered.wait()
    assert browser.status == 503
    assert "no member can be reached" in json.loads(browser.body)["message"]


async def test_only_the_api_is_passed_on() -> None:
    async with relayed() as (cluster, relay):
        assert ask(relay, "/debug/vars").status == 404
        assert cluster.requests == []


async def test_a_header_that_is_not_ascii_is_passed_on_as_it_came() -> None:
    async with relayed() as (cluster, relay):
        headers = {"accept": "é".encode().decode("latin-1"), "kvstore-endpoint": "9" * 5000}
        await ask(relay, "/metrics", **headers).answered.wait()
        assert "accept: é".encode() in cluster.requests[0]


@pytest.mark.parametrize(("accept", "status"), [("a\0b", 400), ("\N{SNOWMAN}", 500)])
async def test_a_request_that_cannot_be_passed_on_fails_alone(accept: str, status: int) -> None:
    async with relayed() as (cluster, relay):
        cluster.expects_requests = False
        browser = ask(relay, "/metrics", accept=accept)
        await browser.answered.wait()
        await cluster.has_lost_a_client.wait()
    assert browser.status == status
