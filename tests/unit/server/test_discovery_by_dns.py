"""SRV discovery, against a name server that the test runs."""

import socket
from collections.abc import Iterator

import pytest

from kvstore.base.ids import MemberId
from kvstore.base.srv_records import DiscoveryFailed, urls_by_dns
from kvstore.ctl.failure import Stop
from kvstore.ctl.settings import settings_from
from kvstore.server.config.discovery import DiscoveryRefused, DiscoverySettings
from kvstore.server.discovery.initial_cluster import discover
from tests.unit.server.name_server import name_server

RECORDS = {
    "_etcd-client._tcp.plain.test.": ["0 1 2379 a.kv.test."],
    "_etcd-server._tcp.kv.test.": ["0 1 2380 b.kv.test.", "0 9 2380 a.kv.test."],
    "_etcd-server-ssl-blue._tcp.kv.test.": ["0 1 2380 blue.kv.test."],
    "_etcd-client-ssl._tcp.kv.test.": ["0 1 2379 a.kv.test."],
    "_etcd-client._tcp.kv.test.": ["5 1 2379 c.kv.test.", "0 1 2379 b.kv.test."],
}


@pytest.fixture(autouse=True)
def _resolvers(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    known = {"a.kv.test": "10.0.0.1", "b.kv.test": "10.0.0.2"}

    def addresses(host: str, *_: object, **__: object) -> list[tuple[object, ...]]:
        return [(0, 0, 0, "", (known[host], 0))]

    monkeypatch.setattr(socket, "getaddrinfo", addresses)
    with name_server(RECORDS, monkeypatch):
        yield


async def test_the_initial_members_come_from_the_srv_records() -> None:
    settings = DiscoverySettings(domain="kv.test")
    found = await discover(settings, MemberId(1), "mine=http://b.kv.test:2380")
    assert found == "0=http://a.kv.test:2380,mine=http://b.kv.test:2380"


async def test_a_member_that_advertises_an_address_finds_itself_by_its_name() -> None:
    settings = DiscoverySettings(domain="kv.test")
    own = "mine=http://10.0.0.2:2380,mine=http://10.0.0.2:2390"
    found = await discover(settings, MemberId(1), own)
    assert found == "0=http://a.kv.test:2380,mine=http://b.kv.test:2380"


async def test_a_member_that_the_domain_does_not_name_is_refused() -> None:
    with pytest.raises(DiscoveryRefused, match=r'"mine" in SRV records.*http://a\.kv\.test:2380'):
        await discover(
            DiscoverySettings(domain="kv.test"), MemberId(1), "mine=http://10.0.0.9:2380"
        )


def test_a_service_name_chooses_among_the_clusters_of_a_domain() -> None:
    assert urls_by_dns("server", "kv.test", "blue") == ["https://blue.kv.test:2380"]
    with pytest.raises(DiscoveryFailed, match="no SRV records found"):
        urls_by_dns("client", "kv.test", "blue")


def test_kvstorectl_takes_its_endpoints_from_dns() -> None:
    flags: dict[str, str | bool] = {"discovery-srv": "kv.test"}
    assert settings_from(flags, {}).endpoints == (
        "https://a.kv.test:2379",
        "http://b.kv.test:2379",
        "http://c.kv.test:2379",
    )
    secure = settings_from({**flags, "insecure-discovery": False}, {})
    assert secure.endpoints == ("https://a.kv.test:2379",)
    with pytest.raises(Stop):
        settings_from({"discovery-srv": "nowhere.test"}, {})


async def test_a_domain_without_records_is_refused() -> None:
    settings = DiscoverySettings(domain="nowhere.test")
    with pytest.raises(DiscoveryRefused, match="no SRV records found"):
        await discover(settings, MemberId(1), "mine=http://b.kv.test:2380")


@pytest.mark.parametrize(
    ("insecure", "why"), [("false", "lists no TLS endpoints"), ("maybe", '"maybe": invalid syntax')]
)
def test_plaintext_endpoints_are_not_taken_once_insecure_discovery_is_not_on(
    insecure: str, why: str
) -> None:
    with pytest.raises(Stop) as stop:
        settings_from({"discovery-srv": "plain.test"}, {"ETCDCTL_INSECURE_DISCOVERY": insecure})
    assert why in stop.value.message
