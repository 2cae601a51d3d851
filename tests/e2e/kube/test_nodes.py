"""`kvstore local up --kube --nodes 2`: workloads run, are reachable, and recover from faults."""

import base64
import os
import signal
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID
from kubernetes import client

from tests.support.kube.nodes import (
    NAMESPACE,
    NodesCluster,
    close_client,
    is_ready,
    nodes_cluster,
    processes,
    replication_controller,
    responses,
    service,
    until,
)
from tests.support.kube.scenario import (
    a_claim_keeps_what_a_pod_wrote,
    a_rolling_update_under_load_fails_no_request_though_components_die,
    pods_run_are_reached_by_their_service_and_replaced,
    processes_of,
)
from tests.support.kube.trace import (
    the_documented_controller_counts_pods,
    the_documented_trace_matches,
)

FULL = bool(os.environ.get("KVSTORE_FULL"))
VICTIMS = ["kube controller-manager"]
if FULL:
    VICTIMS += ["kube scheduler", "kube apiserver", "kvstore.cli.server"]
GREETER = """
apiVersion: v1
kind: Pod
metadata: {name: greeter, labels: {app: greeter}}
spec:
  terminationGracePeriodSeconds: 2
  containers:
  - name: greeter
    image: busybox
    command: [sh, -c, "until test -e $0; do sleep 0.1; done; cat $0; echo hello; exec sleep 3600"]
    args: [GREETING]
    lifecycle: {postStart: {exec: {command: [sh, -c, "echo warm > GREETING"]}}}
"""
pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(1800 if FULL else 900),
    # Python's client leaves the sockets of its streams to the garbage collector.
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
    pytest.mark.usefixtures("forgotten_sockets"),
]


def test_pods_are_reached_replaced_and_updated_though_components_die(tmp_path: Path) -> None:
    """All scenarios share one cluster, because starting it takes as long as they do."""
    members = 3 if FULL else 1
    with nodes_cluster(tmp_path / "cluster", nodes=2, members=members) as cluster:
        the_documented_controller_counts_pods(cluster)
        the_documented_trace_matches(cluster)
        _a_certificate_is_signed_once_it_is_approved(cluster)
        _a_manifest_becomes_a_static_pod(cluster)
        a_claim_keeps_what_a_pod_wrote(cluster)
        pods_run_are_reached_by_their_service_and_replaced(cluster)
        a_rolling_update_under_load_fails_no_request_though_components_die(cluster, VICTIMS)
        if FULL:  # the node grace period is 50 s
            _a_lost_node_is_left_by_its_pods_and_ends_them_when_it_is_back(cluster)


def _a_certificate_is_signed_once_it_is_approved(cluster: NodesCluster) -> None:
    """The issued certificate authenticates its user to the API server."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "newcomer")])
    csr = x509.CertificateSigningRequestBuilder(name).sign(key, hashes.SHA256())
    pem = base64.b64encode(csr.public_bytes(serialization.Encoding.PEM)).decode()
    signer = "kubernetes.io/kube-apiserver-client"
    spec = {"request": pem, "signerName": signer, "usages": ["client auth"]}
    api = client.CertificatesV1Api(cluster.core.api_client)
    request = api.create_certificate_signing_request({"metadata": {"name": "new"}, "spec": spec})
    approved = client.V1CertificateSigningRequestCondition(type="Approved", status="True")
    request.status = client.V1CertificateSigningRequestStatus(conditions=[approved])
    api.replace_certificate_signing_request_approval("new", request)

    def signed() -> str | None:
        status = api.read_certificate_signing_request_status("new").status
        return status.certificate if status else None

    until("the certificate is signed", lambda: bool(signed()))
    files = cluster.directory / "newcomer.crt", cluster.directory / "newcomer.key"
    files[0].write_bytes(base64.b64decode(signed() or ""))
    files[1].write_bytes(
        key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.NoEncryption(),
        )
    )
    ours = cluster.core.api_client.configuration
    configuration = client.Configuration(host=ours.host)
    configuration.ssl_ca_cert = ours.ssl_ca_cert
    configuration.cert_file, configuration.key_file = map(str, files)
    newcomer = client.ApiClient(configuration)
    review = client.AuthenticationV1Api(newcomer).create_self_subject_review({})
    assert review.status.user_info.username == "newcomer"
    close_client(newcomer)


def _a_manifest_becomes_a_static_pod(cluster: NodesCluster) -> None:
    """A static pod has a mirror pod in the API, through which its log can be read."""
    file = cluster.directory / "kube" / "n1" / "manifests" / "greeter.yaml"
    file.parent.mkdir(exist_ok=True)
    file.write_text(GREETER.replace("GREETING", str(cluster.directory / "greeting")))

    def mirror() -> Any:
        found = cluster.core.list_namespaced_pod(NAMESPACE, label_selector="app=greeter").items
        return found[0] if found and is_ready(found[0]) else None

    until("the file's pod is shown", lambda: mirror() is not None)
    first = mirror()
    assert (first.metadata.name, first.spec.node_name) == ("greeter-n1", "n1")
    read = cluster.core.read_namespaced_pod_log
    until("it has greeted", lambda: read("greeter-n1", NAMESPACE) == "warm\nhello\n")
    cluster.core.delete_namespaced_pod("greeter-n1", NAMESPACE)
    until("it is shown again", lambda: mirror() and mirror().metadata.uid != first.metadata.uid)
    assert mirror().status.container_statuses[0].container_id == (
        first.status.container_statuses[0].container_id
    )
    file.unlink()
    until("it ends with its file", lambda: not cluster.pods("greeter"))


def _a_lost_node_is_left_by_its_pods_and_ends_them_when_it_is_back(cluster: NodesCluster) -> None:
    """While a kubelet is paused, the processes of its pods keep running."""
    owner = replication_controller("far", 4)
    wait = {"operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 1}
    owner["spec"]["template"]["spec"]["tolerations"] = [wait]
    cluster.core.create_namespaced_replication_controller(NAMESPACE, owner)
    cluster.core.create_namespaced_service(NAMESPACE, service("far"))
    cluster.until_ready("far", 4)
    lost = [pod for pod in cluster.pods("far") if pod.spec.node_name == "n2"]
    assert lost
    (kubelet,) = processes(f"kube kubelet .*--root-dir={cluster.directory}/kube/n2")
    os.kill(kubelet, signal.SIGSTOP)
    try:
        until("the pods run elsewhere", lambda: len(_on_n1(cluster)) == 4)
        until(
            "the service follows",
            lambda: set(responses(cluster.urls("far")[0], 40)) == _on_n1(cluster),
        )
        assert all(map(processes_of, lost))
    finally:
        os.kill(kubelet, signal.SIGCONT)
    until("what it had has ended", lambda: not any(map(processes_of, lost)))
    cluster.until_ready("far", 4)


def _on_n1(cluster: NodesCluster) -> set[str]:
    pods = [pod for pod in cluster.pods("far") if is_ready(pod)]
    return {pod.metadata.name for pod in pods if pod.spec.node_name == "n1"}
