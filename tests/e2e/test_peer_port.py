"""The peer port of real members as operators see it: HTTP, metrics and errors."""

import asyncio
import json
import re
import urllib.request

import pytest

from kvstore.transport.discovery import CannotDescribe, describe_cluster
from tests.e2e.test_membership import STEP_S, ids
from tests.support.clusters.process import KVSTORED, ClusterProcess, Program, wait_until

pytestmark = pytest.mark.slow


def get(url: str) -> str:
    with urllib.request.urlopen(url, timeout=STEP_S) as response:
        text: str = response.read().decode()
    return text


def test_the_peer_port_serves_the_version_and_the_members(candidate: Program) -> None:
    with ClusterProcess(candidate, 1) as cluster:
        (member,) = cluster.members
        client_url = f"http://{cluster.endpoints[0]}"
        versions = json.loads(get(f"{member.peer_url}/version"))
        assert versions == json.loads(get(f"{client_url}/version"))
        wait_until(lambda: "name" in get(f"{member.peer_url}/members"), STEP_S, "not published")
        assert json.loads(get(f"{member.peer_url}/members")) == [
            {
                "id": ids(cluster)[member.name],
                "peerURLs": [member.peer_url],
                "name": member.name,
                "clientURLs": [client_url],
            }
        ]


def test_the_metrics_of_etcds_alerts_show_a_member_that_is_down() -> None:
    with ClusterProcess(KVSTORED, 2) as cluster:
        victim = cluster.members[1]
        down = f"{ids(cluster)[victim.name]:x}"

        def values(name: str) -> list[float]:
            page = get(f"http://{cluster.endpoints[0]}/metrics")
            found = re.findall(rf'^etcd_network_{name}{{.*"{down}"}} (.+)$', page, re.MULTILINE)
            return [float(value) for value in found]

        assert values("active_peers") == [1]
        before = sum(values("peer_sent_failures_total"))
        victim.kill()
        wait_until(
            lambda: sum(values("peer_sent_failures_total")) >= before + 3, STEP_S, "no failures"
        )
        assert values("active_peers") == [0]


@pytest.mark.etcd
def test_joining_an_etcd_cluster_fails_with_advice_to_restore_a_snapshot(
    reference_etcd: Program,
) -> None:
    with ClusterProcess(reference_etcd, 1) as cluster:
        request = describe_cluster([cluster.members[0].peer_url], lambda _: None, timeout_s=STEP_S)
        with pytest.raises(CannotDescribe, match=r"cannot join an etcd cluster.*snapshot restore"):
            asyncio.run(request)
