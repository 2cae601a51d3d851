"""Checks whether pods can have their own networks on this machine."""

import os
import shutil

import pytest

from kvstore_kube.kube_proxy import nftables


async def need_pod_networks() -> None:
    """Skip the test, with the reason, if pod networks are not permitted."""
    if os.geteuid() or shutil.which("ip") is None:
        pytest.skip("networks of pods need root, and ip (iproute2)")
    if reason := await nftables.why_not():
        pytest.skip(f"nftables cannot be used here: {reason}")
