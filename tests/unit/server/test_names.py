"""kvstore.server.net.resolver: which URLs lead to one place, and questions that take long."""

import asyncio
import threading
from ipaddress import ip_address

import pytest

from kvstore.server.net.resolver import Places, addresses_of, answer_of, names_in_dns
from kvstore.server.tls.contexts import TlsFiles
from kvstore.server.tls_setup import objection_to_peer
from tests.support.manual_clock import ManualClock
from tests.support.name_server import name_server

HOSTS = {"node0": ("10.0.0.1", "fd00::1"), "node1": ("10.0.0.2",)}


class Resolver:
    """Knows `HOSTS`, from a moment on."""

    def __init__(self, *, known_at: float = 0.0) -> None:
        self.clock = ManualClock()
        self.asked: list[str] = []
        self._known_at = self.clock.monotonic() + known_at

    def look_up(self, host: str) -> frozenset[object]:
        if host not in HOSTS:
            return addresses_of(host)
        self.asked.append(host)
        if self.clock.monotonic() < self._known_at:
            raise OSError("Name or service not known")
        return frozenset(map(ip_address, HOSTS[host]))

    def places(self) -> Places:
        return Places(clock=self.clock, look_up=self.look_up, pause=self.clock.advance)


@pytest.mark.parametrize(
    ("some", "others", "are_same"),
    [
        ("http://node0:1", "http://10.0.0.1:1", True),
        ("http://node0:1", "http://[fd00::1]:1", True),
        ("http://node0:1", "http://node1:1", False),
        ("http://node0:1", "https://10.0.0.1:1", False),
        ("http://node0:1,http://node1:2", "http://10.0.0.2:2,http://10.0.0.1:1", True),
        ("http://node0:1,http://node1:1", "http://10.0.0.1:1,http://10.0.0.1:1", False),
        ("http://[0:0:0:0:0:0:0:1]:1", "http://[::1]:1", True),
        ("http://localhost:1", "http://127.0.0.1:1", True),
        ("http://localhost:1", "http://[::1]:1", True),
        ("unix://a", "unix://a", True),
        ("unix://a", "unix://b", False),
    ],
)
def test_urls_are_compared_by_where_they_lead(some: str, others: str, *, are_same: bool) -> None:
    places = Resolver().places()
    assert places.are_same(some.split(","), others.split(",")) is are_same
    assert places.are_same(others.split(","), some.split(",")) is are_same


def test_no_name_is_asked_for_if_the_texts_or_ports_decide() -> None:
    resolver = Resolver()
    assert resolver.places().are_same(["http://node0:1"], ["http://node0:1"])
    assert not resolver.places().are_same(["http://node0:1"], ["http://10.0.0.1:2"])
    assert not resolver.places().are_same(["http://node0:1"], ["http://node0:1", "http://node1:1"])
    assert resolver.asked == []


def test_a_name_that_is_not_known_yet_is_waited_for() -> None:
    resolver = Resolver(known_at=20.0)
    assert resolver.places().are_same(["http://node0:1"], ["http://10.0.0.1:1"])


def test_a_name_that_nobody_knows_is_given_up_after_half_a_minute() -> None:
    resolver = Resolver(known_at=3600.0)
    places, began = resolver.places(), resolver.clock.monotonic()
    assert not places.are_same(["http://node0:1"], ["http://10.0.0.1:1"])
    assert not places.are_same(["http://node1:1"], ["http://10.0.0.1:1"])
    assert resolver.clock.monotonic() - began <= 30.0
    assert places.difference == "failed to resolve 'node1': Name or service not known"


async def test_the_loop_goes_on_while_a_name_is_looked_up() -> None:
    may_answer = threading.Event()
    asked = asyncio.ensure_future(answer_of(may_answer.wait))
    await asyncio.sleep(0)
    may_answer.set()
    assert await asked


async def test_open_questions_are_bounded() -> None:
    may_answer = threading.Event()
    asked = [asyncio.ensure_future(answer_of(may_answer.wait)) for _ in range(64)]
    await asyncio.sleep(0)
    with pytest.raises(OSError, match="too many names"):
        await answer_of(may_answer.wait)
    may_answer.set()
    assert all(await asyncio.gather(*asked))


async def test_a_peer_may_have_a_name_below_a_wildcard(monkeypatch: pytest.MonkeyPatch) -> None:
    """As members of a StatefulSet have, one of several that DNS tells."""
    records = {"1.2.0.192.in-addr.arpa.": ["192-0-2-1.all.test.", "m1.etcd.test."]}
    monkeypatch.setattr("kvstore.server.tls_setup.names_in_hosts", lambda _: frozenset())
    with name_server(records, monkeypatch):
        assert names_in_dns("192.0.2.1") == {"192-0-2-1.all.test", "m1.etcd.test"}
        for name in ("*.ETCD.test", "m1.etcd.test", "*.td.test"):
            certificate = {"subject": (), "subjectAltName": (("DNS", name),)}
            monkeypatch.setattr("socket.getaddrinfo", _knows_nobody)
            rejection_reason = await objection_to_peer(TlsFiles(), certificate, "192.0.2.1")
            assert bool(rejection_reason) is (name == "*.td.test")
        assert rejection_reason == 'tls: "192.0.2.1" does not match any of DNSNames ["*.td.test"]'


def _knows_nobody(*_: object, **__: object) -> None:
    raise OSError("Name or service not known")
