"""The addresses that `proxy` connects to. Nothing is connected to here."""

import pytest

from kvstore_kube.apiserver.proxy.destinations import authority, is_allowed

LOCAL_NODE = {
    "spec": {"podCIDRs": ["127.20.1.0/24"]},
    "status": {"addresses": [{"address": "n1"}, {"address": "127.21.0.1"}]},
}


@pytest.mark.parametrize(
    ("host", "with_nodes", "without_nodes"),
    [
        ("192.0.2.1", True, True),
        ("2001:db8::1", True, True),
        ("127.20.1.7", True, True),
        ("127.21.0.1", True, True),
        ("127.0.0.1", False, True),
        ("::1", False, True),
        ("::ffff:127.0.0.1", False, True),
        ("::", False, False),
        ("fe80::1", False, False),
        ("224.0.0.1", False, False),
        ("255.255.255.255", False, False),
        ("localhost:1/x?", False, False),
        ("", False, False),
    ],
)
def test_only_addresses_of_pods_and_nodes_are_allowed(host, with_nodes, without_nodes) -> None:
    assert is_allowed(host, 80, nodes=[LOCAL_NODE], store_endpoints=()) == with_nodes
    assert is_allowed(host, 80, nodes=[], store_endpoints=()) == without_nodes


def test_the_store_is_no_pod() -> None:
    assert not is_allowed("127.0.0.1", 2379, nodes=[], store_endpoints=["http://localhost:2379"])


def test_an_ipv6_address_gets_brackets() -> None:
    assert authority("2001:db8::1", 80) == "[2001:db8::1]:80"
