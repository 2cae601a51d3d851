"""A pod's resolv.conf and hosts file."""

from typing import Any

import pytest

from kvstore_kube.kubelet.sandbox.dns import Resolver, hosts_of, read, resolver_of

MACHINE = read("# made by hand\nnameserver 192.0.2.1\nnameserver 192.0.2.2\nsearch example.org\n")


def pod(**spec: Any) -> dict[str, Any]:
    return {"metadata": {"namespace": "shop", "name": "p"}, "spec": spec}


def test_cluster_first_uses_cluster_dns_and_its_search_domains() -> None:
    found = resolver_of(pod(), "127.9.0.10", "cluster.local", MACHINE)
    assert found is not None
    assert found.text() == (
        "nameserver 127.9.0.10\n"
        "search shop.svc.cluster.local svc.cluster.local cluster.local example.org\n"
        "options ndots:5\n"
    )


@pytest.mark.parametrize(
    ("spec", "cluster"),
    [({"dnsPolicy": "Default"}, "127.9.0.10"), ({"hostNetwork": True}, "127.9.0.10"), ({}, "")],
)
def test_other_pods_use_the_resolver_of_the_host(spec: dict[str, Any], cluster: str) -> None:
    assert resolver_of(pod(**spec), cluster, "cluster.local", MACHINE) is None


def test_dns_config_extends_or_replaces_the_defaults() -> None:
    extra = {
        "nameservers": ["192.0.2.9"],
        "searches": ["own"],
        "options": [{"name": "ndots", "value": "2"}, {"name": "rotate"}],
    }
    alone = resolver_of(pod(dnsPolicy="None", dnsConfig=extra), "127.9.0.10", "c", MACHINE)
    assert alone == Resolver(["192.0.2.9"], ["own"], ["ndots:2", "rotate"])
    added = resolver_of(pod(dnsConfig=extra), "127.9.0.10", "c", MACHINE)
    assert added is not None
    assert added.options == ["ndots:2", "rotate"]
    assert added.searches[-1] == "own"


def test_the_hosts_file_has_the_pod_names_and_host_aliases() -> None:
    aliased = pod(subdomain="db", hostAliases=[{"ip": "192.0.2.9", "hostnames": ["old", "older"]}])
    assert hosts_of(aliased, "10.1.1.2", "cluster.local", "the machine's").splitlines() == [
        "# Kubernetes-managed hosts file.",
        "127.0.0.1\tlocalhost",
        "::1\tlocalhost",
        "10.1.1.2\tp.db.shop.svc.cluster.local\tp",
        "192.0.2.9\told\tolder",
    ]
    of_node = hosts_of(pod(hostNetwork=True), "", "", "127.0.0.1 here\n")
    assert of_node == "# Kubernetes-managed hosts file (host network).\n127.0.0.1 here\n"


def test_a_pod_with_its_own_network_gets_no_loopback_server():
    default, stub = pod(dnsPolicy="Default"), read("nameserver 127.0.0.53\nsearch example.org")
    found = resolver_of(default, "10.0.0.10", "c", stub, has_network=True)
    assert found == Resolver(["10.0.0.10"], ["example.org"], [])
    assert resolver_of(default, "10.0.0.10", "c", stub) is None
    assert resolver_of(default, "10.0.0.10", "c", MACHINE, has_network=True) is None
