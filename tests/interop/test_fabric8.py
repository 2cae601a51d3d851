"""A Java operator runs against our API server with the default kubeconfig."""

import os
import subprocess

import pytest

from kvstore_kube.testing import KubeCluster
from tests.support.readme import ROOT

JARS = os.environ.get("KVSTORE_FABRIC8", "")

pytestmark = [
    pytest.mark.skipif(not JARS, reason="run by tests/interop/scripts/fabric8.sh"),
    pytest.mark.timeout(600),
]


def test_an_operator_in_java_watches_and_reconciles() -> None:
    with KubeCluster() as cluster:
        kubeconfig = cluster.kubeconfig(namespace=cluster.create_namespace())
        done = subprocess.run(
            ["java", "-cp", f"{JARS}/*", ROOT / "tests/interop/peers/fabric8/Operator.java"],
            check=False,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            env=os.environ | {"KUBECONFIG": str(kubeconfig)},
            text=True,
            timeout=300,
        )
    assert done.returncode == 0, done.stdout
    assert "the operator was told of everything" in done.stdout
