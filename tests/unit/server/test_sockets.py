"""Which sockets are bound for a listen address."""

import contextlib
import errno
import socket
from collections.abc import Iterator

import pytest

from kvstore.base.urls import urls
from kvstore.server.net.sockets import ListeningSockets, listening_sockets, reserved
from tests.support.ports import free_base_port

HERE, ELSEWHERE = "127.0.0.1", "192.0.2.1"


def families(sockets: list[socket.socket]) -> set[int]:
    found = {bound.family for bound in sockets}
    assert len(found) == len(sockets)
    for bound in sockets:
        bound.close()
    return found


@pytest.fixture
def _ipv6() -> Iterator[None]:
    with contextlib.ExitStack() as opened:
        try:
            opened.enter_context(socket.create_server(("::", 0), family=socket.AF_INET6))
        except OSError:
            pytest.skip("this machine has no IPv6")
        yield


@pytest.mark.usefixtures("_ipv6")
@pytest.mark.parametrize("host", ["0.0.0.0", "[::]", "[0:0:0:0:0:0:0:0]"])
def test_a_wildcard_address_covers_ipv4_and_ipv6(host: str) -> None:
    port = free_base_port(1)
    configured = urls(f"http://{host}:{port}")
    sockets = ListeningSockets(configured, reserved(configured))
    assert families(sockets.at(configured[0].host, port)) == {socket.AF_INET, socket.AF_INET6}


@pytest.mark.usefixtures("_ipv6")
def test_both_wildcard_addresses_may_be_given() -> None:
    port = free_base_port(1)
    configured = urls(f"http://0.0.0.0:{port},http://[::]:{port}")
    sockets = ListeningSockets(configured, {})
    four, six = sockets.at("0.0.0.0", port), sockets.at("::", port)
    assert [families(four), families(six)] == [{socket.AF_INET}, {socket.AF_INET6}]


@pytest.mark.usefixtures("_ipv6")
def test_a_family_in_use_by_another_process_is_skipped() -> None:
    # A port that is free for IPv6 alone may be in use for IPv4.
    with socket.create_server(("::", 0), family=socket.AF_INET6, dualstack_ipv6=True) as both:
        port = both.getsockname()[1]
    with socket.create_server(("::", port), family=socket.AF_INET6):
        configured = urls(f"http://0.0.0.0:{port}")
        assert families(ListeningSockets(configured, {}).at("0.0.0.0", port)) == {socket.AF_INET}


def test_an_address_that_the_machine_lacks_is_left_out_if_the_name_has_another(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    known = {"some": (ELSEWHERE, HERE, HERE), "none": (ELSEWHERE,)}

    def addresses(host: str, port: int, **_: object) -> list[tuple[object, ...]]:
        return [(socket.AF_INET, 0, 0, "", (address, port)) for address in known[host]]

    monkeypatch.setattr(socket, "getaddrinfo", addresses)
    (only,) = listening_sockets("some", 0)
    assert only.getsockname()[0] == HERE
    only.close()
    with pytest.raises(OSError, match=rf"cannot bind {ELSEWHERE}") as refused:
        listening_sockets("none", 0)
    assert refused.value.errno == errno.EADDRNOTAVAIL


def test_an_address_in_use_is_refused() -> None:
    with socket.create_server((HERE, 0)) as other:
        port = other.getsockname()[1]
        with pytest.raises(OSError, match=f"cannot bind {HERE}:{port}: address already in use"):
            listening_sockets(HERE, port)
