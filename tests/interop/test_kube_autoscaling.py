"""The example of docs/guides/autoscaling.md, with kubectl on real nodes."""

import os
import re
from pathlib import Path

import pytest

from tests.support.kube.kubectl import kubectl_or_skip
from tests.support.kube.nodes import nodes_cluster, until
from tests.support.readme import ROOT, blocks

pytestmark = [
    pytest.mark.skipif(
        not os.environ.get("KVSTORE_INTEROP"),
        reason="run by tests/interop/scripts/kube_autoscaling.sh",
    ),
    pytest.mark.timeout(900),
]


def test_a_deployment_grows_under_load_and_shrinks_after_it(tmp_path: Path) -> None:
    manifest, commands = (block.text for block in blocks(ROOT / "docs/guides/autoscaling.md"))
    with nodes_cluster(tmp_path / "cluster", nodes=2) as cluster:
        kubectl = kubectl_or_skip(cluster.kubeconfig)
        node = ("--as=system:node:n1", "--as-group=system:nodes")
        assert "Forbidden" in kubectl.run("get", "secrets", *node).stderr

        kubectl("apply", "-f", "-", stdin=manifest)
        cluster.until_ready("worker", 3)
        nodes, pods, described = (kubectl(*line.split()[1:]) for line in commands.splitlines())
        assert len(re.findall(r"n\d +\d+m +\d+% +[1-9]\d*Mi", nodes)) == 2, nodes
        assert re.search(r"worker +[1-9]\d*m +\d+Mi", pods), pods
        assert "New size: 3; reason: cpu resource utilization" in described

        kubectl("set", "env", "deployment/worker", "BUSY=")
        until("it scales down", lambda: "New size: 1; reason: All" in kubectl("describe", "hpa"))
        cluster.until_ready("worker", 1)
        assert re.search(r"cpu: \d+%/50%", kubectl("get", "hpa"))
