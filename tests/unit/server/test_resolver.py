"""The resolver: comparing URLs by their addresses, and slow lookups."""

import asyncio
import sys
import threading
from ipaddress import ip_address

import pytest

from kvstore.server.net.resolver import UrlComparer, addresses_of, names_in_dns, run_in_thread
from kvstore.server.tls.contexts import TlsFiles
from kvstore.server.tls_setup import peer_rejection_reason
from tests.support.simulated.manual_clock import ManualClock
from tests.unit.server.name_server import name_server

HOSTS = {"node0": ("10.0.0.1", "fd00::1"), "node1": ("10.0.0.2",)}


class Resolver:
    """A fake resolver that knows `HOSTS` from the time `known_at` on."""

    def __init__(self, *, known_at: float = 0.0) -> None:
        self.clock = ManualClock()
        self.lookups: list[str] = []
        self._known_at = self.clock.monotonic() + known_at

    def look_up(self, host: str) -> frozenset[object]:
        if host not in HOSTS:
            return addresses_of(host)
        self.lookups.append(host)
        if self.clock.monotonic() < self._known_at:
            raise OSError("Name or service not known")
        return frozenset(map(ip_address, HOSTS[host]))

    def places(self) -> UrlComparer:
        return UrlComparer(clock=self.clock, look_up=self.look_up, pause=self.clock.advance)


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
def test_urls_are_compared_by_resolved_address(some: str, others: str, *, are_same: bool) -> None:
    comparer = Resolver().places()
    assert comparer.are_same(some.split(","), others.split(",")) is are_same
    assert comparer.are_same(others.split(","), some.split(",")) is are_same


def test_no_lookup_is_needed_if_the_urls_or_ports_decide() -> None:
    resolver = Resolver()
    assert resolver.places().are_same(["http://node0:1"], ["http://node0:1"])
    assert not resolver.places().are_same(["http://node0:1"], ["http://10.0.0.1:2"])
    assert not resolver.places().are_same(["http://node0:1"], ["http://node0:1", "http://node1:1"])
    assert resolver.lookups == []


def test_a_name_that_does_not_resolve_yet_is_retried() -> None:
    resolver = Resolver(known_at=20.0)
    assert resolver.places().are_same(["http://node0:1"], ["http://10.0.0.1:1"])


def test_an_unresolvable_name_times_out_after_30_seconds() -> None:
    resolver = Resolver(known_at=3600.0)
    comparer, began = resolver.places(), resolver.clock.monotonic()
    assert not comparer.are_same(["http://node0:1"], ["http://10.0.0.1:1"])
    assert not comparer.are_same(["http://node1:1"], ["http://10.0.0.1:1"])
    assert resolver.clock.monotonic() - began <= 30.0
    assert comparer.difference == "failed to resolve 'node1': Name or service not known"


async def test_a_lookup_does_not_block_the_event_loop() -> None:
    may_finish = threading.Event()
    lookup = asyncio.ensure_future(run_in_thread(may_finish.wait))
    await asyncio.sleep(0)
    may_finish.set()
    assert await lookup


async def test_concurrent_lookups_are_bounded() -> None:
    may_finish = threading.Event()
    lookup = [asyncio.ensure_future(run_in_thread(may_finish.wait)) for _ in range(64)]
    await asyncio.sleep(0)
    with pytest.raises(OSError, match="too many DNS lookups"):
        await run_in_thread(may_finish.wait)
    may_finish.set()
    assert all(await asyncio.gather(*lookup))


async def test_a_peer_may_have_a_name_below_a_wildcard(monkeypatch: pytest.MonkeyPatch) -> None:
    """As in a StatefulSet, where the name is one of several PTR records."""
    records = {"1.2.0.192.in-addr.arpa.": ["192-0-2-1.all.test.", "m1.etcd.test."]}
    monkeypatch.setattr("kvstore.server.tls_setup.names_in_hosts", lambda _: frozenset())
    with name_server(records, monkeypatch):
        assert names_in_dns("192.0.2.1") == {"192-0-2-1.all.test", "m1.etcd.test"}
        for name in ("*.ETCD.test", "m1.etcd.test", "*.td.test"):
            certificate = {"subject": (), "subjectAltName": (("DNS", name),)}
            monkeypatch.setattr("socket.getaddrinfo", _unresolvable)
            rejection_reason = await peer_rejection_reason(TlsFiles(), certificate, "192.0.2.1")
            assert bool(rejection_reason) is (name == "*.td.test")
        assert rejection_reason == 'tls: "192.0.2.1" does not match any of DNSNames ["*.td.test"]'


def _unresolvable(*_: object, **__: object) -> None:
    raise OSError("Name or service not known")


async def test_the_error_of_a_lookup_reaches_its_caller() -> None:
    with pytest.raises(ValueError, match="no address"):
        await run_in_thread(lambda: ip_address("no address"))


def test_without_dnspython_an_address_has_no_further_names(monkeypatch) -> None:
    monkeypatch.setitem(sys.modules, "dns.exception", None)
    assert names_in_dns("127.0.0.1") == frozenset()
