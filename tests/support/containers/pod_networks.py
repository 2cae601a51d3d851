"""Checks whether pods can have their own networks on this machine."""

import pytest

from kvstore_kube.kube_proxy import nftables
from tests.support.programs import need


async def need_pod_networks() -> None:
    """Skip the test, with the reason, if pod networks are not permitted."""
    need("root", "ip")
    await need_nftables()


async def need_nftables() -> None:
    """Skip the test, with the reason, if this user or kernel cannot use nftables."""
    need("root", "nft")
    if reason := await nftables.why_not():
        pytest.skip(f"nftables cannot be used here: {reason}")
