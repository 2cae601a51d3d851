"""`kvstore ui` proxies requests, and closes streams that the browser has abandoned."""

import asyncio
import json
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, suppress

import pytest

from kvstore.client.endpoints import Endpoint
from kvstore.console.relay import Relay
from kvstore.rpc.gateway.handler import _NAMED_CLIENT
from kvstore.wire.http import BodyEvents, HttpRequest, HttpResponse

EVENT = b'{"result":{"created":true}}\n'


class Cluster:
    """Responds to a range immediately, and to a watch with one message and then nothing."""

    def __init__(self) -> None:
        self.requests: list[bytes] = []
        self.expects_requests = True
        self.rejection = b"{}"
        self.has_lost_a_client = asyncio.Event()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head = await reader.readuntil(b"\r\n\r\n") if self.expects_requests else b""
        self.requests.append(head)
        if b"/v3/watch" in head:
            writer.write(b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n")
            writer.write(b"%x\r\n%s\r\n" % (len(EVENT), EVENT))
        elif head:
            writer.write(b"HTTP/1.1 400 Bad Request\r\n")
            writer.write(b"content-length: %d\r\n\r\n%s" % (len(self.rejection), self.rejection))
        with suppress(ConnectionResetError):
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
        self.responded = asyncio.Event()
        self.status = 0
        self.body = b""

    def __call__(self, response: HttpResponse) -> None:
        self.status, self.body = response.status, response.body
        self.responded.set()

    def begin(self, head: HttpResponse, events: BodyEvents) -> "Browser":
        self.status, self.events = head.status, events
        return self

    def write(self, data: bytes) -> None:
        self.body += data
        self.responded.set()

    def end(self) -> None:
        pass


@asynccontextmanager
async def relayed(*names: str) -> AsyncIterator[tuple[Cluster, Relay]]:
    """Yield a fake cluster, and a relay that tries the endpoints `names` before it."""
    cluster = Cluster()
    server = await asyncio.start_server(cluster.serve, "127.0.0.1", 0)
    port = server.sockets[0].getsockname()[1]
    endpoints = [Endpoint.parse(name, tls=False) for name in (*names, f"127.0.0.1:{port}")]
    async with server, asyncio.TaskGroup() as tasks:
        yield cluster, Relay(endpoints, ssl.create_default_context, tasks)


def send(relay: Relay, path: str, **headers: str) -> Browser:
    browser = Browser()
    relay(HttpRequest(method="POST", path=path, query="", headers=headers, body=b"{}"), browser)
    return browser


async def test_an_unreachable_endpoint_fails_over_to_the_next() -> None:
    async with relayed("unix:/nobody/listens") as (cluster, relay):
        browser = send(relay, "/v3/kv/range", authorization="token", cookie="not for the cluster")
        await browser.responded.wait()
        assert (browser.status, browser.body) == (400, b"{}")
        assert b"authorization: token" in cluster.requests[0]
        assert b"cookie" not in cluster.requests[0]


async def test_the_upstream_stream_is_closed_when_the_browser_disconnects() -> None:
    async with relayed() as (cluster, relay):
        browser = send(relay, "/v3/watch")
        await browser.responded.wait()
        assert browser.body == EVENT
        assert not cluster.has_lost_a_client.is_set()
        browser.events.closed()
        await cluster.has_lost_a_client.wait()


async def test_an_unreachable_cluster_gets_a_json_error() -> None:
    async with asyncio.TaskGroup() as tasks:
        nobody = Endpoint.parse("unix:/nobody/listens", tls=False)
        browser = send(Relay([nobody], ssl.create_default_context, tasks), "/v3/kv/range")
        await browser.responded.wait()
    assert browser.status == 503
    assert "no member is reachable" in json.loads(browser.body)["message"]


@asynccontextmanager
async def frozen_member() -> AsyncIterator[tuple[str, bytearray]]:
    """Yield an endpoint that accepts connections and never responds, and what it received."""
    received = bytearray()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(ConnectionResetError):
            while data := await reader.read(1000):
                received.extend(data)

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        yield f"127.0.0.1:{server.sockets[0].getsockname()[1]}", received


@pytest.mark.slow
async def test_requests_leave_a_frozen_endpoint_and_no_write_is_sent_to_it() -> None:
    async def send_through(endpoint: str, path: str) -> None:
        async with relayed(endpoint) as (cluster, relay):
            browser = send(relay, path)
            await browser.responded.wait()
            assert sum(path.encode() in head for head in cluster.requests) == 1
            if path == "/v3/watch":
                browser.events.closed()

    async with frozen_member() as (endpoint, received):
        paths = ("/v3/kv/range", "/v3/kv/txn", "/v3/kv/put", "/v3/watch")
        await asyncio.gather(*(send_through(endpoint, path) for path in paths))
    assert b"/v3/kv/range" in received
    assert b"/v3/kv/put" not in received


@pytest.mark.slow
async def test_the_reads_of_an_incident_are_sent_again_to_the_next_endpoint() -> None:
    paths = [f"/v3/kvstore/{name}" for name in ("clients", "authors", "usage", "limit/list")]

    async def status_of(endpoint: str, path: str) -> int:
        async with relayed(endpoint) as (_, relay):
            browser = send(relay, path)
            await browser.responded.wait()
            return browser.status

    async with frozen_member() as (endpoint, received):
        statuses = await asyncio.gather(*(status_of(endpoint, path) for path in paths))
    assert statuses == [400] * len(paths), "the fake cluster's response"
    assert all(path.encode() in received for path in paths)


@pytest.mark.slow
async def test_a_write_that_gets_no_response_is_reported_as_unknown() -> None:
    async with frozen_member() as (name, received), asyncio.TaskGroup() as tasks:
        endpoint = Endpoint.parse(name, tls=False)
        browser = send(Relay([endpoint], ssl.create_default_context, tasks), "/v3/kv/put")
        await browser.responded.wait()
    assert browser.status == 503
    assert "may have been applied" in json.loads(browser.body)["message"]
    assert received.count(b"/v3/kv/put") == 1


@pytest.mark.parametrize("path", ["/v3/kv/range", "/cluster/overview"])
async def test_a_certificate_that_is_rejected_for_its_common_name_is_explained(path: str) -> None:
    async with relayed() as (cluster, relay):
        cluster.rejection = _NAMED_CLIENT.body
        browser = send(relay, path)
        await browser.responded.wait()
    assert browser.status == 400
    assert "--no-common-name" in json.loads(browser.body)["message"]


async def test_only_api_requests_are_forwarded() -> None:
    async with relayed() as (cluster, relay):
        assert send(relay, "/debug/vars").status == 404
        assert cluster.requests == []


async def test_a_non_ascii_header_is_forwarded_unchanged() -> None:
    async with relayed() as (cluster, relay):
        headers = {"accept": "é".encode().decode("latin-1"), "kvstore-endpoint": "9" * 5000}
        await send(relay, "/metrics", **headers).responded.wait()
        assert "accept: é".encode() in cluster.requests[0]


@pytest.mark.parametrize(("accept", "status"), [("a\0b", 400), ("\N{SNOWMAN}", 500)])
async def test_an_invalid_request_does_not_stop_the_relay(accept: str, status: int) -> None:
    async with relayed() as (cluster, relay):
        cluster.expects_requests = False
        browser = send(relay, "/metrics", accept=accept)
        await browser.responded.wait()
        await cluster.has_lost_a_client.wait()
    assert browser.status == status


@pytest.mark.parametrize("body", [b"{", b"[]", b'{"success": 1}', b'{"success": [1]}', b"\xff"])
async def test_a_malformed_transaction_is_left_to_the_cluster_to_refuse(body):
    async with relayed() as (cluster, relay):
        request = HttpRequest(method="POST", path="/v3/kv/txn", query="", headers={}, body=body)
        relay(request, browser := Browser())
        await browser.responded.wait()
    assert browser.status == 400
    assert sum(b"/v3/kv/txn" in head for head in cluster.requests) == 1
