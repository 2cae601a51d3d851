"""The Node authorizer and NodeRestriction: what the kubelet of `n1` may do, and what not."""

import base64
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from kvstore_kube.launcher import pki
from kvstore_kube.testing import KubeCluster
from tests.support.kube.nodes import until
from tests.support.kube.process import KubeClient, Response, api_server
from tests.support.kube.real_apiserver import unverified

pytestmark = pytest.mark.slow

FLAGS = ("--authorization-mode=Node,RBAC", "--enable-admission-plugins=NodeRestriction")
TOKENS = "admin,admin,1,system:masters\nn1,system:node:n1,2,system:nodes\n"
HERE, NODES = "/api/v1/namespaces/default", "/api/v1/nodes"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
SLICES = "/apis/resource.k8s.io/v1/resourceslices"
REQUESTS = "/apis/certificates.k8s.io/v1/certificatesigningrequests"
CONTAINER = {"name": "c", "image": "i"}


def client(url: str) -> KubeClient:
    return KubeClient(url, tls=unverified(), headers={"Authorization": "Bearer admin"})


def as_node(kube: KubeClient, method: str, path: str, body: Any = None) -> Response:
    """Send a request as n1. Writes are dry runs, so that the tests are independent."""
    media_type = "merge-patch+json" if method == "PATCH" else "json"
    headers = {"Authorization": "Bearer n1", "Content-Type": f"application/{media_type}"}
    query = {} if method == "GET" else {"dryRun": "All"}
    return kube.request(method, path, body, headers=headers, **query)


def named(name: str, **fields: Any) -> dict[str, Any]:
    return {"metadata": {"name": name}, **fields}


def populate(kube: KubeClient) -> None:
    """Give each node a pod, and objects for it whose names begin with the node's."""
    for node in ("n1", "n2"):
        kube.create(NODES, named(node))
        for path in (f"{HERE}/serviceaccounts", f"{HERE}/configmaps", LEASES):
            kube.create(path, named(node))
        for use in ("env", "pull", "projected", "stage", "controller"):
            kube.create(f"{HERE}/secrets", named(f"{node}-{use}"))
        size, modes = {"storage": "1Gi"}, {"accessModes": ["ReadWriteOnce"]}
        claim = modes | {"resources": {"requests": size}}
        kube.create(f"{HERE}/persistentvolumeclaims", named(f"{node}-data", spec=claim))
        csi = {
            "driver": "d",
            "volumeHandle": node,
            "nodeStageSecretRef": {"namespace": "default", "name": f"{node}-stage"},
            "controllerPublishSecretRef": {"namespace": "default", "name": f"{node}-controller"},
        }
        bound = {"namespace": "default", "name": f"{node}-data"}
        volume = modes | {"capacity": size, "csi": csi, "claimRef": bound}
        kube.create("/api/v1/persistentvolumes", named(node, spec=volume))
        sources = [
            {"secret": {"name": f"{node}-projected"}},
            {"serviceAccountToken": {"path": "t", "audience": "vault"}},
        ]
        # Arguments that only mention another node and its objects must give no access.
        uses = {"envFrom": [{"secretRef": {"name": f"{node}-env"}}], "args": ["n1", "n2", "n2-env"]}
        spec = {
            "nodeName": node,
            "serviceAccountName": node,
            "imagePullSecrets": [{"name": f"{node}-pull"}],
            "containers": [CONTAINER | uses],
            "volumes": [
                {"name": "a", "configMap": {"name": node}},
                {"name": "b", "projected": {"sources": sources}},
                {"name": "data", "ephemeral": {"volumeClaimTemplate": {"spec": claim}}},
            ],
        }
        kube.create(f"{HERE}/pods", named(node, spec=spec))
    until("the pod is known", lambda: as_node(kube, "GET", f"{HERE}/pods/n1").code == 200)


@pytest.fixture(scope="module")
def kube(tmp_path_factory: pytest.TempPathFactory) -> Iterator[KubeClient]:
    """A restricting server, on the data of one that gave nodes all of `system:node`."""
    directory: Path = tmp_path_factory.mktemp("nodes")
    (directory / "tokens").write_text(TOKENS)
    tokens = f"--token-auth-file={directory / 'tokens'}"
    files, _ = pki.ensure(directory, ["127.0.0.1"])
    keys = (
        f"--tls-cert-file={files.server}",
        f"--tls-private-key-file={files.server_key}",
        f"--service-account-key-file={files.signing_key}",
    )
    with KubeCluster(flags=[tokens]) as former:
        populate(client(former.url))
        assert as_node(client(former.url), "GET", f"{HERE}/secrets").code == 200
        with api_server(former.endpoints, directory / "log", tokens, *keys, *FLAGS) as url:
            yield client(url)


@pytest.mark.parametrize(
    ("method", "path", "body"),
    [
        *(
            ("GET", f"{HERE}/secrets/@-{use}", None)
            for use in ("env", "pull", "projected", "stage")
        ),
        *(
            ("GET", f"{HERE}/{plural}/@", None)
            for plural in ("pods", "configmaps", "serviceaccounts")
        ),
        ("GET", f"{HERE}/secrets?fieldSelector=metadata.name=@-env", None),
        ("GET", f"{HERE}/persistentvolumeclaims/@-data", None),
        ("GET", "/api/v1/persistentvolumes/@", None),
        ("GET", "/api/v1/pods?fieldSelector=spec.nodeName=@", None),
        ("GET", f"{SLICES}?fieldSelector=spec.nodeName=@", None),
        ("GET", f"{NODES}/@", None),
        ("PATCH", f"{NODES}/@", {"metadata": {"labels": {"a": "b", "node.kubernetes.io/c": "d"}}}),
        ("PATCH", f"{NODES}/@/status", {"status": {"capacity": {"cpu": "1"}}}),
        ("PATCH", f"{LEASES}/@", {"spec": {"holderIdentity": "n1"}}),
        ("PATCH", f"{HERE}/pods/@/status", {"status": {"phase": "Running"}}),
        (
            "PATCH",
            f"{HERE}/persistentvolumeclaims/@-data/status",
            {"status": {"capacity": {"storage": "2Gi"}}},
        ),
        ("DELETE", f"{HERE}/pods/@", None),
    ],
)
def test_a_node_reaches_its_own_objects_only(
    kube: KubeClient, method: str, path: str, body: Any
) -> None:
    own, other = (as_node(kube, method, path.replace("@", node), body) for node in ("n1", "n2"))
    assert (own.code, other.code) == (200, 403), (own.body, other.body)


@pytest.mark.parametrize(
    ("method", "path", "body", "why"),
    [
        *(
            ("GET", f"/api/v1/{plural}", None, "cannot list")
            for plural in ("secrets", "pods", "nodes")
        ),
        ("GET", f"{HERE}/secrets", None, "cannot list"),
        ("GET", "/api/v1/secrets?fieldSelector=metadata.name=n1-env", None, "cannot list"),
        ("GET", "/api/v1/pods?fieldSelector=spec.nodeName!=n1", None, "cannot list"),
        ("GET", f"{HERE}/pods/n2?fieldSelector=spec.nodeName=n1", None, "cannot get"),
        ("GET", f"{HERE}/secrets/n1-controller", None, "cannot get"),
        ("GET", "/api/v1/namespaces/kube-system/secrets/n1-env", None, "cannot get"),
        ("DELETE", f"{NODES}/n1", None, "cannot delete"),
        ("POST", NODES, named("n3"), "not allowed to modify node"),
        ("POST", NODES, {"metadata": {"generateName": "n1"}}, "not allowed to modify node"),
        ("POST", LEASES, named("n3"), "same name as the requesting node"),
        ("POST", "/apis/storage.k8s.io/v1/csinodes", named("n2"), "same name"),
        ("POST", SLICES, named("a", spec={"nodeName": "n2"}), "same NodeName"),
        (
            "POST",
            f"{HERE}/pods/n2/eviction",
            named("n2", apiVersion="policy/v1", kind="Eviction"),
            "can only evict",
        ),
        ("PATCH", f"{NODES}/n1", {"spec": {"taints": None}}, "modify taints"),
        *(
            ("PATCH", f"{NODES}/{part}", {"metadata": {"labels": {label: ""}}}, "modify labels")
            for part in ("n1", "n1/status")
            for label in ("node-restriction.kubernetes.io/a", "node-role.kubernetes.io/a")
        ),
        ("PATCH", f"{HERE}/pods/n1/status", {"metadata": {"labels": {"a": "b"}}}, "labels"),
        (
            "PATCH",
            f"{HERE}/persistentvolumeclaims/n1-data/status",
            {"status": {"phase": "Lost"}},
            "not allowed to update",
        ),
    ],
)
def test_a_node_is_refused(kube: KubeClient, method: str, path: str, body: Any, why: str) -> None:
    response = as_node(kube, method, path, body)
    assert response.code == 403, response.body
    assert why in response.json["message"]


@pytest.mark.parametrize(
    ("metadata", "spec", "code"),
    [
        ({}, {}, 201),
        ({"annotations": {}}, {"serviceAccountName": "n2"}, 403),
        ({"ownerReferences": []}, {}, 403),
        ({}, {"nodeName": "n2"}, 403),
        ({}, {"volumes": [{"name": "a", "configMap": {"name": "n2"}}]}, 403),
    ],
)
def test_a_node_creates_only_its_own_mirror_pods(
    kube: KubeClient, metadata: Any, spec: Any, code: int
) -> None:
    uid = kube.get(f"{NODES}/n1")["metadata"]["uid"]
    owner = {"apiVersion": "v1", "kind": "Node", "name": "n1", "uid": uid, "controller": True}
    own = {"annotations": {"kubernetes.io/config.mirror": "a"}, "ownerReferences": [owner]}
    pod = {
        "metadata": {"name": "static"} | own | metadata,
        "spec": {"nodeName": "n1", "containers": [CONTAINER]} | spec,
    }
    assert as_node(kube, "POST", f"{HERE}/pods", pod).code == code


@pytest.mark.parametrize(
    ("account", "pod", "audiences", "code"),
    [
        ("n1", "n1", [], 201),
        ("n1", "n1", ["vault"], 201),
        ("n1", "n1", ["bank"], 403),
        ("n1", "n1", ["vault", "bank"], 403),
        ("n1", "", [], 403),
        ("n1", "n2", [], 403),
        ("n2", "n2", [], 403),
    ],
)
def test_a_node_gets_only_the_tokens_that_its_pods_mount(
    kube: KubeClient, account: str, pod: str, audiences: list[str], code: int
) -> None:
    spec: dict[str, Any] = {"audiences": audiences}
    if pod:
        uid = kube.get(f"{HERE}/pods/{pod}")["metadata"]["uid"]
        spec["boundObjectRef"] = {"apiVersion": "v1", "kind": "Pod", "name": pod, "uid": uid}
    path = f"{HERE}/serviceaccounts/{account}/token"
    assert as_node(kube, "POST", path, {"spec": spec}).code == code


@pytest.mark.parametrize(("node", "code"), [("n1", 201), ("n2", 403)])
def test_a_node_requests_only_its_own_certificate(kube: KubeClient, node: str, code: int) -> None:
    name = x509.Name.from_rfc4514_string(f"CN=system:node:{node},O=system:nodes")
    key = ec.generate_private_key(ec.SECP256R1())
    request = x509.CertificateSigningRequestBuilder(name).sign(key, hashes.SHA256())
    spec = {
        "request": base64.b64encode(request.public_bytes(serialization.Encoding.PEM)).decode(),
        "signerName": "kubernetes.io/kube-apiserver-client-kubelet",
        "usages": ["client auth"],
    }
    assert as_node(kube, "POST", REQUESTS, named("a", spec=spec)).code == code


@pytest.mark.parametrize("node", ["n1", "n2"])
def test_access_reviews_consider_the_field_selector(kube: KubeClient, node: str) -> None:
    requirement = {"key": "spec.nodeName", "operator": "In", "values": [node]}
    for selector in ({"rawSelector": f"spec.nodeName={node}"}, {"requirements": [requirement]}):
        action = {"verb": "list", "resource": "pods", "fieldSelector": selector}
        path = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"
        review = as_node(kube, "POST", path, {"spec": {"resourceAttributes": action}})
        assert review.json["status"]["allowed"] == (node == "n1")
