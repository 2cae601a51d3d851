"""Discovery by DNS without its optional dependency."""

import sys

import pytest

from kvstore.base.srv_records import DiscoveryFailed, urls_by_dns


def test_the_missing_package_is_named(monkeypatch):
    monkeypatch.setitem(sys.modules, "dns.resolver", None)
    with pytest.raises(DiscoveryFailed, match="pip install dnspython"):
        urls_by_dns("server", "example.test")
