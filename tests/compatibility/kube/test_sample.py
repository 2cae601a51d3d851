"""The recorded store of a release's Kubernetes cluster opens whole, also in a later release."""

import json
import lzma
from pathlib import Path

import pytest

from kvstore.client import Client
from kvstore_kube.controllers.workloads.revisions import data_of, holds
from kvstore_kube.controllers.workloads.rollout import same_template
from kvstore_kube.kube_api import release
from tests.compatibility.kube import objects
from tests.compatibility.kube.upgrade import SAMPLE
from tests.support.clusters.process import KVSTORED, ClusterProcess
from tests.support.kube.process import KubeClient, api_server
from tests.support.readme import RELEASES

pytestmark = pytest.mark.slow


def rollouts(kube: KubeClient) -> list[str]:
    """Return the workloads whose template is in none of their revisions."""
    deployments, stateful, daemons, replica_sets, revisions = (
        kube.get(f"/apis/apps/v1/{plural}")["items"]
        for plural in (
            "deployments",
            "statefulsets",
            "daemonsets",
            "replicasets",
            "controllerrevisions",
        )
    )
    assert all((deployments, stateful, daemons))
    changed = [
        deployment
        for deployment in deployments
        if not any(same_template(deployment, other) for other in replica_sets)
    ]
    changed += [
        workload
        for workload in stateful + daemons
        if not any(holds(other, data_of(workload)) for other in revisions)
    ]
    return [workload["metadata"]["name"] for workload in changed]


@pytest.mark.parametrize(
    "file", sorted(RELEASES.glob(f"*/{SAMPLE}")), ids=lambda file: file.parent.name
)
def test_every_object_is_kept_and_can_be_updated_and_deleted(file: Path, tmp_path: Path) -> None:
    sample, newest = json.loads(lzma.decompress(file.read_bytes())), release.MINORS[-1]
    stored = objects.STORED[file.parent.name]
    flags_by_minor = {newest: [f"--emulated-version=1.{newest}"]} | {stored.minor: []}
    with ClusterProcess(KVSTORED, 1) as store:
        (member,) = store.members
        with Client(member.endpoint) as client:
            for key, value in sample["store"].items():
                client.put(key, value)
        for minor, flags in sorted(flags_by_minor.items()):
            with api_server(member.endpoint, tmp_path / "log", "--insecure", *flags) as url:
                kube = KubeClient(url)
                assert kube.get("/version")["minor"] == str(minor)
                assert list(objects.losses(kube, sample["objects"])) == []
                assert list(objects.failed_updates(kube, sample["objects"])) == []
                assert list(objects.lapsed_rules(kube, stored)) == []
                assert rollouts(kube) == []
                if minor == newest:
                    objects.delete(kube, stored)
