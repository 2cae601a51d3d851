"""The web UI, served by `kvstore ui` for etcd 3.7."""

import os

import pytest

from tests.interop.conftest import RealEtcd
from tests.support.clusters.process import ClusterProcess
from tests.support.tools import browser as browsers
from tests.support.tools.console import visit_by_kvstore_ui

pytestmark = [
    pytest.mark.etcd,
    pytest.mark.slow,
    browsers.needs_chromium,
]


def test_the_web_ui_reads_and_writes_keys_in_etcd(real_etcd: RealEtcd) -> None:
    with (
        ClusterProcess(real_etcd.server, 3) as cluster,
        browsers.browser(is_root=os.geteuid() == 0) as browser,
    ):
        visit_by_kvstore_ui(browser, ",".join(cluster.endpoints))
