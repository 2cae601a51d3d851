"""The Helm chart, installed by helm in a `restricted` namespace on our own nodes."""

import base64
import json
import os
import ssl
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path

import pytest

from kvstore.check import Verdict, check
from kvstore.client import Client, OutcomeUnknown, Timing, Tls, Unavailable
from kvstore.testing import RecordingClient, SharedRecorder
from tests.support.containers.store_image import store_image
from tests.support.kube.kubectl import Kubectl, kubectl_or_skip
from tests.support.kube.nodes import NAMESPACE, NodesCluster, is_ready, nodes_cluster, until
from tests.support.kube.process import KubeClient
from tests.support.readme import ROOT

pytestmark = [
    pytest.mark.skipif(
        not os.environ.get("KVSTORE_INTEROP"), reason="run by tests/interop/scripts/helm_chart.sh"
    ),
    pytest.mark.timeout(1200),
]
CHART, IMAGE = str(ROOT / "cluster/chart"), "localhost/kvstore:test"
NEXT_IMAGE = "localhost/kvstore:next"
UPGRADE = ("upgrade", "db", CHART, "--reuse-values", "--wait", "--timeout=4m")


class Release:
    """The release `db`."""

    def __init__(self, cluster: NodesCluster) -> None:
        self.core = cluster.core
        self.kubectl = kubectl_or_skip(cluster.kubeconfig)
        self.helm = Kubectl("helm", cluster.kubeconfig)

    def install(self) -> None:
        self.kubectl("label", "ns", NAMESPACE, "pod-security.kubernetes.io/enforce=restricted")
        self.kubectl("create", "secret", "generic", "key", f"--from-literal=key={'5a' * 32}")
        spec = {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}}
        claim = {"metadata": {"name": "backups"}, "spec": spec}
        self.core.create_namespaced_persistent_volume_claim(NAMESPACE, claim)
        image = f"--set=image={IMAGE},imagePullPolicy=Never"
        backup = "--set=backup.claimName=backups,backup.keySecretName=key"
        self.helm("install", "db", CHART, image, backup, "--wait", "--timeout=4m")

    def tls(self) -> Tls:
        data = self.core.read_namespaced_secret("db-client", NAMESPACE).data
        ca, certificate, key = (
            base64.b64decode(data[name]) for name in ("ca.crt", "tls.crt", "tls.key")
        )
        return Tls(ca=ca, certificate=certificate, key=key, server_name="db.default.svc")

    def client(self, tls: Tls) -> Client:
        address = self.core.read_namespaced_service("db", NAMESPACE).spec.cluster_ip
        return Client([f"https://{address}:2379"], tls=tls, timing=Timing(timeout_s=5))

    def ctl(self, *arguments: str) -> str:
        return self.kubectl("exec", "db-0", "--", "kvstorectl", *arguments)

    def member_ids(self) -> set[int]:
        return {
            member["ID"]
            for member in json.loads(self.ctl("member", "list", "-w", "json"))["members"]
        }

    def ready(self) -> set[str]:
        pods = self.core.list_namespaced_pod(NAMESPACE).items
        return {pod.metadata.uid for pod in pods if is_ready(pod)}

    @contextmanager
    def replacing(self, count: int, written: list[int]) -> Iterator[None]:
        """Afterwards, wait until `count` pods are new, all are ready, and writes succeed."""
        before = self.ready()
        yield
        until(
            "pods are replaced", lambda: len(now := self.ready()) == 3 == count + len(now & before)
        )
        so_far = len(written)
        until("writes succeed", lambda: len(written) > so_far + 30)


@pytest.fixture(scope="module")
def release(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Release]:
    directory: Path = tmp_path_factory.mktemp("chart")
    image = store_image(directory / "image.tar")
    with nodes_cluster(directory / "cluster", nodes=2, network="namespaces") as cluster:
        command = [sys.executable, "-m", "kvstore.cli.umbrella", "kube", "load", str(image)]
        for name in (IMAGE, NEXT_IMAGE):
            subprocess.run([*command, f"--name={name}", f"--dir={cluster.directory}"], check=True)
        made = Release(cluster)
        made.install()
        yield made


@contextmanager
def load(release: Release, recorder: SharedRecorder) -> Iterator[list[int]]:
    """Read and write through the Service; yield the revisions of the acknowledged writes."""
    stopping, tls = threading.Event(), release.tls()
    written: list[int] = []

    def work(name: str) -> None:
        with release.client(tls) as plain:
            client, number = RecordingClient(plain, recorder, name), 0
            while not stopping.wait(0.05):
                number += 1
                with suppress(Unavailable, OutcomeUnknown):  # recorded as unknown
                    client.get(f"k{number % 5}")
                    written.append(client.put(f"k{number % 5}", f"{name}{number}").header.revision)

    with ThreadPoolExecutor() as pool:
        workers = [pool.submit(work, name) for name in "abc"]
        try:
            yield written
        finally:
            stopping.set()
            for worker in workers:
                worker.result()


def test_nothing_is_lost_with_a_pod_a_volume_or_in_a_rolling_upgrade(release: Release) -> None:
    recorder, members = SharedRecorder(), release.member_ids()
    with load(release, recorder) as written:
        with release.replacing(1, written):
            release.kubectl("delete", "pod/db-0")
        assert release.member_ids() == members
        with release.replacing(1, written):
            release.kubectl("delete", "pvc/data-db-1", "pod/db-1", "--wait=false")
        with release.replacing(3, written):
            release.helm(*UPGRADE, f"--set=image={NEXT_IMAGE},clusterState=existing")
        assert release.kubectl("get", "pods", "-o=jsonpath={..spec..image}").count(NEXT_IMAGE) == 3
        with release.replacing(1, written):
            release.kubectl("delete", "pvc/data-db-2", "pod/db-2", "--wait=false")
    assert len(release.member_ids() - members) == 2, "the emptied members were replaced"
    report = check(recorder.history())
    assert report.verdict is Verdict.HOLDS, report.text

    backup = ("/backup/db", "--key-file=/etc/kvstore/backup/key")
    last = str(max(written))
    until("the backup has caught up", lambda: last in release.ctl("backup", "list", backup[0]))
    release.ctl("backup", "restore", *backup, f"--to-revision={last}", "--data-dir=/tmp/restored")


def test_a_client_needs_a_certificate(release: Release) -> None:
    with release.client(release.tls()) as client:
        assert client.get("missing") is None
    anonymous = replace(release.tls(), certificate=None, key=None)
    with release.client(anonymous) as client, pytest.raises((Unavailable, OutcomeUnknown)):
        client.get("missing")


def test_a_clients_certificate_does_not_make_a_peer(release: Release, tmp_path: Path) -> None:
    address = release.core.read_namespaced_pod("db-0", NAMESPACE).status.pod_ip

    def members(secret: str) -> int:
        data = release.core.read_namespaced_secret(secret, NAMESPACE).data
        pair = tmp_path / secret
        pair.write_bytes(base64.b64decode(data["tls.crt"]) + base64.b64decode(data["tls.key"]))
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.load_verify_locations(cadata=base64.b64decode(data["ca.crt"]).decode())
        context.load_cert_chain(pair)
        return len(KubeClient(f"https://{address}:2380", tls=context).get("/members"))

    assert members("db-member") == 3
    with pytest.raises((ConnectionError, ssl.SSLError)):
        members("db-client")


def test_the_budget_allows_one_disruption(release: Release) -> None:
    field = "--output=jsonpath={.status.disruptionsAllowed}"
    until("one is allowed", lambda: release.kubectl("get", "pdb/db", field) == "1")


@pytest.mark.parametrize(
    ("value", "why"),
    [
        ("members=5", "cannot be changed"),
        ("image=", "set image"),
        ("backup.s3=s3://b", "not both"),
        ("backup.clame=a", "clame"),
    ],
)
def test_bad_values_are_refused(release: Release, value: str, why: str) -> None:
    assert why in release.helm.run(*UPGRADE, "--dry-run=server", f"--set={value}").stderr


def test_certificates_are_renewed_by_the_same_ca(release: Release) -> None:
    before = release.tls()
    release.kubectl("delete", "secret/db-client")
    release.helm(*UPGRADE)
    assert release.tls().certificate != before.certificate
    with release.client(release.tls()) as client:
        assert client.get("missing") is None
