import asyncio
from typing import Any

import pytest

from kvstore_kube.apiserver.webhook_client import WebhookClient, url_of


@pytest.mark.parametrize(
    ("client", "url"),
    [
        ({"url": "https://127.0.0.1:9443//mutate-v1-pod"}, "https://127.0.0.1:9443/mutate-v1-pod"),
        ({"url": "https://hooks.example"}, "https://hooks.example/"),
        ({"service": {"namespace": "n", "name": "s", "path": "/a//b/"}}, "https://s.n.svc/a/b"),
        ({"service": {"namespace": "n", "name": "s", "port": 9443}}, "https://s.n.svc:9443/"),
    ],
)
def test_a_webhook_url_has_no_duplicate_slashes(client: dict[str, Any], url: str) -> None:
    assert str(url_of(client)) == url


@pytest.mark.parametrize(("sends_timeout", "path"), [(True, "/a?timeout=10s"), (False, "/a")])
async def test_the_timeout_is_optionally_sent_in_the_query(sends_timeout: bool, path: str) -> None:
    """Admission webhooks receive the timeout; conversion webhooks do not."""
    requests: list[str] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        requests.append((await reader.readuntil(b"\r\n\r\n")).split()[1].decode())
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\n{}")
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}/a"
        client = WebhookClient(lambda *_: None)
        assert (
            await client.post({"url": url}, b"{}", timeout_s=10, sends_timeout=sends_timeout)
            == b"{}"
        )
    assert requests == [path]
