"""The nftables transactions rendered from proxy rules."""

from kvstore_kube.kube_proxy.rules import Backend, Frontend, Rule
from kvstore_kube.kube_proxy.ruleset import cleanup, compiled, update

WEB = Frontend("10.0.0.1", 80, "TCP")
A, B = Backend("10.1.0.1", 8080), Backend("10.1.0.2", 8080)


def test_existing_chains_are_not_rewritten() -> None:
    ruleset, _ = compiled({WEB: Rule("web", (A, B), affinity_s=60)})
    first = update("t", ruleset, frozenset())
    again = update("t", ruleset, ruleset.names)
    assert all(f"ip t {name}" in first for name in ruleset.names)
    assert not any(f"ip t {name}" in again for name in ruleset.names)
    assert "10.0.0.1 . tcp . 80 : goto service-" in again


def test_a_remaining_endpoint_keeps_its_affinity_set() -> None:
    both, _ = compiled({WEB: Rule("web", (A, B), affinity_s=60)})
    single, _ = compiled({WEB: Rule("web", (A,), affinity_s=60)})
    assert set(single.sets) < set(both.sets)
    gone = cleanup("t", both.names - single.names)
    assert gone.count("delete set") == 1
    assert gone.index("delete chain") < gone.index("delete set"), "sets are in use by chains"


def test_ipv6_frontends_are_reported_as_unsupported() -> None:
    ruleset, failures = compiled({Frontend("fd00::1", 80, "TCP"): Rule("web", (A,))})
    assert ruleset.names == frozenset()
    assert failures == ["fd00::1:80: only IPv4 is supported"]
