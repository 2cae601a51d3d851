"""Requests to a member go directly, and every failure is an OSError."""

import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

from kvstore.base import member_http
from tests.support.ports import free_ports
from tests.support.readme import ROOT


def fetch(response: bytes) -> member_http.Page:
    with socket.create_server(("127.0.0.1", 0)) as member, ThreadPoolExecutor() as pool:
        member.settimeout(60)
        url = f"http://127.0.0.1:{member.getsockname()[1]}/health"
        page = pool.submit(member_http.get, url, timeout_s=60)
        with member.accept()[0] as connection:
            assert connection.recv(1000).startswith(b"GET /health HTTP")
            connection.sendall(response)
        return page.result()


def test_a_proxy_is_ignored(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("http_proxy", f"http://127.0.0.1:{free_ports(1)[0]}")
    assert fetch(b"HTTP/1.0 200 OK\r\n\r\nwell").text == "well"


@pytest.mark.parametrize("response", [b"HTTP/1.0 503 No leader\r\n\r\n", b"\0\0\0\4", b""])
def test_any_other_response_is_an_error(response: bytes) -> None:
    with pytest.raises(OSError, match="HTTP"):
        fetch(response)


def test_no_module_of_the_store_uses_urlopen() -> None:
    """The linter bans it too, but not in the packages that may use the clock."""
    sources = (ROOT / "kvstore").rglob("*.py")
    assert [source for source in sources if b"urlopen" in source.read_bytes()] == []
