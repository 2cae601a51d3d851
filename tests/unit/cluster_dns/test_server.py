"""The cluster DNS server, queried with dnspython over real sockets and with malformed input."""

from collections.abc import AsyncIterator

import dns.asyncquery
import dns.flags
import dns.message
import dns.rcode
import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvstore_kube.cluster_dns.forwarding import Upstream
from kvstore_kube.cluster_dns.server import DnsServer, reply
from kvstore_kube.cluster_dns.zone import Zone, zone_of
from kvstore_kube.kube_api.objects import JsonObject

DOMAIN = "cluster.local."


def service(name: str, **spec: object) -> JsonObject:
    return {"metadata": {"namespace": "shop", "name": name}, "spec": spec}


def endpoint(address: str, *, ready: bool = True, hostname: str = "") -> JsonObject:
    found: JsonObject = {"addresses": [address], "conditions": {"ready": ready}}
    return found | ({"hostname": hostname} if hostname else {})


PORT = {"name": "http", "port": 80, "protocol": "TCP"}
SERVICES = [
    service("web", clusterIP="10.0.0.1", clusterIPs=["10.0.0.1", "fd00::1"], ports=[PORT]),
    service("db", clusterIP="None", ports=[PORT]),
    service("away", type="ExternalName", externalName="db.shop.svc.cluster.local"),
    service("many", clusterIP="None"),
    service("abroad", type="ExternalName", externalName="www.else"),
    service("fixed", type="ExternalName", externalName="192.0.2.7"),
]
SLICES = [
    {
        "metadata": {"namespace": "shop", "labels": {"kubernetes.io/service-name": "db"}},
        "endpoints": [
            endpoint("10.1.0.1", hostname="db-0"),
            endpoint("10.1.0.2"),
            endpoint("10.1.0.3", ready=False),
        ],
        "ports": [{"name": "http", "port": 8080, "protocol": "TCP"}],
    },
    {
        "metadata": {"namespace": "shop", "labels": {"kubernetes.io/service-name": "many"}},
        "endpoints": [endpoint(f"10.2.0.{number}") for number in range(200)],
    },
]
ZONE = zone_of(SERVICES, SLICES, DOMAIN)


@pytest.fixture
async def server() -> AsyncIterator[DnsServer]:
    started = DnsServer(lambda: ZONE, address="127.0.0.1", port=0)
    await started.start()
    yield started
    await started.stop()


async def resolve(server: DnsServer, name: str, kind: str) -> tuple[str, list[str]]:
    query = dns.message.make_query(name, kind)
    found = await dns.asyncquery.udp(query, "127.0.0.1", port=server.port, timeout=30)
    texts = [
        f"{rrset.name.to_text()} {record.to_text()}" for rrset in found.answer for record in rrset
    ]
    return dns.rcode.to_text(found.rcode()), sorted(texts)


@pytest.mark.parametrize(
    ("name", "kind", "expected"),
    [
        ("web.shop.svc", "A", ["web.shop.svc 10.0.0.1"]),
        ("web.shop.svc", "AAAA", ["web.shop.svc fd00::1"]),
        ("WEB.shop.SVC", "A", ["WEB.shop.SVC 10.0.0.1"]),
        ("_http._tcp.web.shop.svc", "SRV", ["_http._tcp.web.shop.svc 0 100 80 web.shop.svc"]),
        ("db.shop.svc", "A", ["db.shop.svc 10.1.0.1", "db.shop.svc 10.1.0.2"]),
        ("db-0.db.shop.svc", "A", ["db-0.db.shop.svc 10.1.0.1"]),
        ("10-1-0-2.db.shop.svc", "A", ["10-1-0-2.db.shop.svc 10.1.0.2"]),
        (
            "_http._tcp.db.shop.svc",
            "SRV",
            [
                "_http._tcp.db.shop.svc 0 100 8080 10-1-0-2.db.shop.svc",
                "_http._tcp.db.shop.svc 0 100 8080 db-0.db.shop.svc",
            ],
        ),
        (
            "away.shop.svc",
            "A",
            ["away.shop.svc db.shop.svc", "db.shop.svc 10.1.0.1", "db.shop.svc 10.1.0.2"],
        ),
        ("fixed.shop.svc", "A", ["fixed.shop.svc 192.0.2.7"]),
        ("10-1-0-9.shop.pod", "A", ["10-1-0-9.shop.pod 10.1.0.9"]),
        ("fd00--9.shop.pod", "AAAA", ["fd00--9.shop.pod fd00::9"]),
        ("web.shop.svc", "TXT", []),
        ("shop.svc", "A", []),
    ],
)
async def test_records_follow_the_specification(
    server: DnsServer, name: str, kind: str, expected: list[str]
) -> None:
    code, found = await resolve(server, f"{name}.{DOMAIN}", kind)
    assert code == "NOERROR"
    assert [text.replace(f".{DOMAIN}", "") for text in found] == expected


async def test_ptr_records_and_the_schema_version_are_served(server: DnsServer) -> None:
    assert await resolve(server, "1.0.0.10.in-addr.arpa.", "PTR") == (
        "NOERROR",
        [f"1.0.0.10.in-addr.arpa. web.shop.svc.{DOMAIN}"],
    )
    assert (await resolve(server, "1.0.1.10.in-addr.arpa.", "PTR"))[1] == [
        f"1.0.1.10.in-addr.arpa. db-0.db.shop.svc.{DOMAIN}"
    ]
    version = await resolve(server, f"dns-version.{DOMAIN}", "TXT")
    assert version[1] == [f'dns-version.{DOMAIN} "1.1.0"']


async def test_unknown_names_get_nxdomain_and_foreign_names_are_refused(server: DnsServer) -> None:
    assert await resolve(server, f"nobody.shop.svc.{DOMAIN}", "A") == ("NXDOMAIN", [])
    assert await resolve(server, "example.org.", "A") == ("REFUSED", [])
    assert await resolve(server, "4.3.2.1.in-addr.arpa.", "PTR") == ("REFUSED", [])


@pytest.mark.slow
async def test_foreign_names_are_forwarded_until_an_upstream_responds(server: DnsServer) -> None:
    nobody = Upstream("127.0.0.1", 9)
    ours = DnsServer(
        lambda: Zone("else."),
        address="127.0.0.1",
        port=0,
        others=[nobody, Upstream("127.0.0.1", server.port)],
    )
    await ours.start()
    try:
        name = f"web.shop.svc.{DOMAIN}"
        assert await resolve(ours, name, "A") == ("NOERROR", [f"{name} 10.0.0.1"])
        query = dns.message.make_query(f"many.shop.svc.{DOMAIN}", "A")
        whole, over_tcp = await dns.asyncquery.udp_with_fallback(
            query, "127.0.0.1", port=ours.port, timeout=30
        )
        assert (over_tcp, len(whole.answer[0])) == (True, 200)
        assert await resolve(ours, "example.org.", "A") == ("REFUSED", [])
        assert await resolve(ours, "nobody.else.", "A") == ("NXDOMAIN", [])
    finally:
        await ours.stop()


@pytest.mark.slow
async def test_a_cname_to_a_foreign_name_is_resolved_upstream() -> None:
    elsewhere = Zone("else.")
    elsewhere.add("www.else.", "A", "192.0.2.1")
    others = DnsServer(lambda: elsewhere, address="127.0.0.1", port=0)
    await others.start()
    upstream = Upstream("127.0.0.1", others.port)
    ours = DnsServer(lambda: ZONE, address="127.0.0.1", port=0, others=[upstream])
    await ours.start()
    name = f"abroad.shop.svc.{DOMAIN}"
    try:
        both = [f"{name} www.else.", "www.else. 192.0.2.1"]
        assert await resolve(ours, name, "A") == ("NOERROR", both)
        query = dns.message.make_query(name, "A")
        found = await dns.asyncquery.tcp(query, "127.0.0.1", port=ours.port, timeout=30)
        assert len(found.answer) == 2
        assert await resolve(ours, name, "CNAME") == ("NOERROR", both[:1])
        await others.stop()
        assert await resolve(ours, name, "A") == ("NOERROR", both[:1])
    finally:
        await ours.stop()
        await others.stop()


async def test_a_response_too_large_for_udp_is_available_over_tcp(
    server: DnsServer,
) -> None:
    query = dns.message.make_query(f"many.shop.svc.{DOMAIN}", "A")
    cut = await dns.asyncquery.udp(query, "127.0.0.1", port=server.port, timeout=30)
    assert cut.flags & dns.flags.TC
    whole, over_tcp = await dns.asyncquery.udp_with_fallback(
        query, "127.0.0.1", port=server.port, timeout=30
    )
    assert over_tcp
    assert len(whole.answer[0]) == 200


@given(st.binary(max_size=80))
def test_malformed_messages_do_not_crash_the_server(garbage: bytes) -> None:
    found = reply(ZONE, garbage, bytes_max=512)
    assert found is None or len(found.wire()) >= 12


def test_a_response_message_is_dropped() -> None:
    response = dns.message.make_response(dns.message.make_query("a.", "A"))
    assert reply(Zone(DOMAIN), response.to_wire()) is None
