"""Authentication and authorization, tested with the official Python client."""

import base64
import json
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from http import HTTPStatus
from pathlib import Path
from typing import Any

import jwt
import pytest
import yaml
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID
from kubernetes import client
from kubernetes.client.exceptions import ApiException
from kubernetes.config import new_client_from_config, new_client_from_config_dict

from kvstore_kube.launcher.pki import Authority
from kvstore_kube.testing import KubeCluster
from tests.support.kube.nodes import until

pytestmark = pytest.mark.slow

RBAC = "/apis/rbac.authorization.k8s.io/v1"
CERTIFICATES = "/apis/certificates.k8s.io/v1/certificatesigningrequests"
CLIENT_SIGNER = "kubernetes.io/kube-apiserver-client"
APPLY = "application/apply-patch+yaml"


class Person:
    """A user with a certificate."""

    def __init__(self, api: Any) -> None:
        self._api = api

    def succeeded(self, method: str, path: str, body: Any = None, *, kind: str = "") -> Any:
        """Send a request that must succeed, and return the response."""
        code, payload = self._send(method, path, body, kind)
        assert code < HTTPStatus.BAD_REQUEST, payload
        return payload

    def refused(self, method: str, path: str, body: Any = None, *, kind: str = "") -> str:
        """Send a request that must be forbidden, and return the message."""
        return self.failed(HTTPStatus.FORBIDDEN, method, path, body, kind=kind)

    def failed(
        self, wanted: HTTPStatus, method: str, path: str, body: Any = None, *, kind: str = ""
    ) -> str:
        """Send a request that must fail with the given code, and return the message."""
        code, payload = self._send(method, path, body, kind)
        assert code == wanted, payload
        return str(payload["message"])

    def _send(self, method: str, path: str, body: Any, kind: str) -> tuple[int, Any]:
        response = self._api.call_api(
            method,
            f"{self._api.configuration.host}{path}",
            {"Content-Type": kind or "application/json"},
            json.dumps(body) if kind == APPLY else body,
        )
        return response.status, json.loads(response.read())


NewPerson = Callable[[str, Sequence[dict[str, Any]]], Person]


@pytest.fixture
def person(kube_cluster: KubeCluster) -> Iterator[NewPerson]:
    """A factory for users who have the given RBAC rules."""
    with ExitStack() as clients:

        def make(name: str, rules: Sequence[dict[str, Any]]) -> Person:
            metadata = {"name": name}
            role = {"metadata": metadata, "rules": rules}
            kube_cluster.request("POST", f"{RBAC}/clusterroles", role)
            group = "rbac.authorization.k8s.io"
            binding = {
                "metadata": metadata,
                "roleRef": {"apiGroup": group, "kind": "ClusterRole", "name": name},
                "subjects": [{"apiGroup": group, "kind": "User", "name": name}],
            }
            kube_cluster.request("POST", f"{RBAC}/clusterrolebindings", binding)
            config = kube_cluster.kubeconfig(user=name, groups=["staff"])
            return Person(clients.enter_context(new_client_from_config(str(config))))

        yield make


def test_update_permission_does_not_allow_create_on_update(
    kube_cluster: KubeCluster, kube_namespace: str, person: NewPerson
) -> None:
    rule = {"apiGroups": ["coordination.k8s.io"], "resources": ["leases"]}
    changer = person("changer", [rule | {"verbs": ["patch", "update"]}])
    path = f"/apis/coordination.k8s.io/v1/namespaces/{kube_namespace}/leases"
    lease = {
        "apiVersion": "coordination.k8s.io/v1",
        "kind": "Lease",
        "metadata": {"name": "one"},
        "spec": {"holderIdentity": "changer"},
    }
    applied = f"{path}/one?fieldManager=test"
    cannot = 'User "changer" cannot create resource "leases"'
    assert cannot in changer.refused("PATCH", applied, lease, kind=APPLY)
    assert cannot in changer.refused("PUT", f"{path}/one", lease)
    assert kube_cluster.request("GET", path)["items"] == []
    kube_cluster.request("POST", path, {"metadata": {"name": "one"}})
    made = changer.succeeded("PATCH", applied, lease, kind=APPLY)
    assert made["spec"] == {"holderIdentity": "changer"}
    creator = person("creator", [rule | {"verbs": ["patch", "create"]}])
    lease["metadata"] = {"name": "two"}
    creator.succeeded("PATCH", f"{path}/two?fieldManager=test", lease, kind=APPLY)


def test_an_editor_of_roles_does_not_become_an_administrator(
    kube_cluster: KubeCluster, person: NewPerson
) -> None:
    plurals = ["clusterroles", "clusterrolebindings"]
    verbs = ["create", "get", "patch", "update"]
    rule = {"apiGroups": ["rbac.authorization.k8s.io"], "resources": plurals, "verbs": verbs}
    editor = person("role-editor", [rule])
    merge = "application/merge-patch+json"
    everything = [{"matchLabels": {"kubernetes.io/bootstrapping": "rbac-defaults"}}]
    own, edit = f"{RBAC}/clusterroles/role-editor", f"{RBAC}/clusterroles/edit"
    aggregating = {"aggregationRule": {"clusterRoleSelectors": everything}}
    assert "must have cluster-admin privileges to use the aggregationRule" in editor.refused(
        "PATCH", own, aggregating, kind=merge
    )
    labelled = {"metadata": {"labels": {"to": "mine"}}}
    assert "permissions not currently held" in editor.refused("PATCH", edit, labelled, kind=merge)
    editor.succeeded("PATCH", own, labelled, kind=merge)
    binding = {
        "metadata": {"name": "early"},
        "roleRef": {"apiGroup": rule["apiGroups"][0], "kind": "ClusterRole", "name": "early"},
        "subjects": [{"kind": "User", "name": "role-editor"}],
    }
    missing = editor.failed(HTTPStatus.NOT_FOUND, "POST", f"{RBAC}/clusterrolebindings", binding)
    assert missing == 'clusterroles.rbac.authorization.k8s.io "early" not found'
    kube_cluster.request("POST", f"{RBAC}/clusterrolebindings", binding)  # an administrator may


def test_a_controllers_service_account_has_its_permissions(kube_cluster: KubeCluster) -> None:
    def may(account: str, verb: str, group: str, resource: str) -> bool:
        attributes = {"verb": verb, "group": group, "resource": resource, "namespace": "default"}
        user = f"system:serviceaccount:kube-system:{account}"
        review = {"spec": {"user": user, "resourceAttributes": attributes}}
        path = "/apis/authorization.k8s.io/v1/subjectaccessreviews"
        return bool(kube_cluster.request("POST", path, review)["status"]["allowed"])

    deployments = "deployment-controller"
    until("its role to be there", lambda: may(deployments, "create", "apps", "replicasets"))
    assert not may(deployments, "create", "", "pods")


def test_bootstrap_restores_missing_rules_unless_autoupdate_is_off(
    kube_cluster: KubeCluster,
) -> None:
    own = {"apiGroups": ["example.com"], "resources": ["widgets"], "verbs": ["get"]}
    paths = [f"{RBAC}/clusterroles/system:{name}" for name in ("kube-dns", "kube-aggregator")]
    before = [kube_cluster.request("GET", path) for path in paths]
    autoupdate = "rbac.authorization.kubernetes.io/autoupdate"
    for path, role, updates in zip(paths, before, ("true", "false"), strict=True):
        annotations = {autoupdate: updates}
        metadata = role["metadata"] | {"annotations": annotations}
        kube_cluster.request("PUT", path, role | {"metadata": metadata, "rules": [own]})
    kube_cluster.restart()
    grown, kept = (kube_cluster.request("GET", path)["rules"] for path in paths)
    assert grown == [own, *before[0]["rules"]]
    assert kept == [own]


def request(name: str, *, group: str = "staff", signer: str = CLIENT_SIGNER) -> dict[str, Any]:
    """Return a CertificateSigningRequest that claims a false requester."""
    subject = [(NameOID.COMMON_NAME, "robot"), (NameOID.ORGANIZATION_NAME, group)]
    builder = x509.CertificateSigningRequestBuilder(
        x509.Name([x509.NameAttribute(kind, value) for kind, value in subject])
    )
    made = builder.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256())
    return {
        "metadata": {"name": name},
        "spec": {
            "request": base64.b64encode(made.public_bytes(serialization.Encoding.PEM)).decode(),
            "signerName": signer,
            "usages": ["client auth"],
            "username": "system:admin",
            "groups": ["system:masters"],
        },
        "status": {"conditions": [{"type": "Approved", "status": "True"}]},
    }


def signers(verb: str, name: str) -> dict[str, Any]:
    """Return the rule that grants a verb on a signer."""
    group = "certificates.k8s.io"
    return {
        "apiGroups": [group], "resources": ["signers"], "verbs": [verb], "resourceNames": [name],
    }  # fmt: skip


def test_csr_creation_approval_and_signing_are_authorized(person: NewPerson) -> None:
    group, plural = "certificates.k8s.io", "certificatesigningrequests"
    resources = [plural, f"{plural}/approval", f"{plural}/status"]
    everything = {"apiGroups": [group], "resources": resources, "verbs": ["*"]}
    requester = person("asker", [everything])
    csr = requester.succeeded("POST", CERTIFICATES, request("one"))
    assert (csr["spec"]["username"], csr["spec"]["groups"]) == (
        "asker", ["staff", "system:authenticated"],
    )  # fmt: skip
    assert not csr.get("status")
    changed = requester.succeeded(
        "PUT", f"{CERTIFICATES}/one", request("one", signer="example.com/other")
    )
    assert changed["spec"] == csr["spec"]

    approved = changed | {"status": {"conditions": [{"type": "Approved", "status": "True"}]}}
    csr_path, why = f"{CERTIFICATES}/one", f'requests with signerName "{CLIENT_SIGNER}"'
    assert f"not permitted to approve {why}" in requester.refused(
        "PUT", f"{csr_path}/approval", approved
    )
    signer = person("signer", [everything, signers("sign", CLIENT_SIGNER)])
    unprocessable = HTTPStatus.UNPROCESSABLE_ENTITY
    added = signer.failed(unprocessable, "PUT", f"{csr_path}/status", approved)
    assert 'updates may not add a condition of type "Approved"' in added
    approver = person("approver", [everything, signers("approve", "kubernetes.io/*")])
    approved = approver.succeeded("PUT", f"{csr_path}/approval", approved)
    assert approved["status"]["conditions"][0]["lastUpdateTime"]

    approved["status"]["certificate"] = base64.b64encode(b"a certificate").decode()
    no_certificate = signer.failed(unprocessable, "PUT", f"{csr_path}/status", approved)
    assert "must contain at least one CERTIFICATE PEM block" in no_certificate
    approved["status"]["certificate"] = base64.b64encode(Authority.make().pair.certificate).decode()
    assert f"not permitted to sign {why}" in approver.refused("PUT", f"{csr_path}/status", approved)
    signed = signer.succeeded("PUT", f"{csr_path}/status", approved)
    assert signed["status"] == approved["status"]
    signed["status"]["certificate"] = base64.b64encode(b"another").decode()
    replaced = signer.failed(unprocessable, "PUT", f"{csr_path}/status", signed)
    assert "updates may not modify existing certificate content" in replaced


def test_a_csr_for_system_masters_or_with_invalid_pem_is_rejected(
    person: NewPerson,
) -> None:
    group, plural = "certificates.k8s.io", "certificatesigningrequests"
    climber = person("climber", [{"apiGroups": [group], "resources": [plural], "verbs": ["*"]}])
    for_masters = request("masters", group="system:masters")
    assert "system:masters group is not allowed" in climber.refused(
        "POST", CERTIFICATES, for_masters
    )
    broken = request("broken")
    broken["spec"]["request"] = base64.b64encode(b"not PEM").decode()
    code = HTTPStatus.UNPROCESSABLE_ENTITY
    assert "spec.request: Invalid value" in climber.failed(code, "POST", CERTIFICATES, broken)


def test_a_service_account_token_is_verifiable_through_oidc_discovery(
    kube_cluster: KubeCluster, kube_namespace: str, person: NewPerson
) -> None:
    account = f"/api/v1/namespaces/{kube_namespace}/serviceaccounts/default"
    wanted = {"spec": {"audiences": ["vault"], "expirationSeconds": 600}}
    token = kube_cluster.request("POST", f"{account}/token", wanted)["status"]["token"]
    about = kube_cluster.request("GET", "/.well-known/openid-configuration")
    path = about["jwks_uri"].removeprefix(about["issuer"])
    keys = jwt.PyJWKSet.from_dict(kube_cluster.request("GET", path))
    key = keys[jwt.get_unverified_header(token)["kid"]]
    algorithms = about["id_token_signing_alg_values_supported"]
    claims = jwt.decode(token, key, algorithms, audience="vault", issuer=about["issuer"])
    assert claims["sub"] == f"system:serviceaccount:{kube_namespace}:default"
    assert "cannot get path" in person("stranger", []).refused("GET", path)


def test_a_token_that_is_not_utf8_is_unauthorized(kube_cluster: KubeCluster) -> None:
    config = yaml.safe_load(kube_cluster.kubeconfig().read_text())
    config["users"][0]["user"] = {"token": "\u00ff"}  # sent as one byte, which is invalid UTF-8
    with new_client_from_config_dict(config) as api, pytest.raises(ApiException) as caught:
        client.CoreV1Api(api).list_namespace()
    assert caught.value.status == HTTPStatus.UNAUTHORIZED


def test_a_static_token_authenticates_its_user_and_others_are_rejected(tmp_path: Path) -> None:
    tokens = tmp_path / "tokens.csv"
    tokens.write_text('secret,ann,7,"staff,system:masters"\nother,bob,8\n')
    with KubeCluster(flags=[f"--token-auth-file={tokens}"]) as cluster, ExitStack() as clients:
        config = yaml.safe_load(cluster.kubeconfig().read_text())

        def user_of(token: str) -> Any:
            config["users"][0]["user"] = {"token": token}
            return clients.enter_context(new_client_from_config_dict(config))

        ann, bob = user_of("secret"), user_of("other")
        info = client.AuthenticationV1Api(ann).create_self_subject_review({}).status.user_info
        assert (info.username, info.uid) == ("ann", "7")
        assert info.groups == ["staff", "system:masters", "system:authenticated"]
        client.CoreV1Api(ann).list_secret_for_all_namespaces()
        for api, code in ((bob, HTTPStatus.FORBIDDEN), (user_of("wrong"), HTTPStatus.UNAUTHORIZED)):
            with pytest.raises(ApiException) as caught:
                client.CoreV1Api(api).list_secret_for_all_namespaces()
            assert caught.value.status == code


def test_rights_in_a_namespace_do_not_reach_cluster_wide_resources(
    kube_cluster: KubeCluster, kube_namespace: str, person: NewPerson
) -> None:
    tenant, inside = person("tenant", []), f"namespaces/{kube_namespace}"
    binding = {
        "metadata": {"name": "tenant"},
        "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"kind": "User", "name": "tenant"}],
    }
    kube_cluster.request("POST", f"{RBAC}/{inside}/rolebindings", binding)
    other = f"{kube_namespace}-other"
    kube_cluster.request("POST", "/api/v1/namespaces", {"metadata": {"name": other}})
    webhooks = f"/apis/admissionregistration.k8s.io/v1/{inside}/mutatingwebhookconfigurations"
    review = {"spec": {"user": "ann", "resourceAttributes": {"verb": "get"}}}

    for method, path, body in (
        ("DELETE", f"/api/v1/{inside}/namespaces/{other}", None),
        ("GET", f"/api/v1/{inside}/namespaces/{other}/status", None),
        ("GET", f"/api/v1/{inside}/namespaces", None),
        ("GET", f"/api/v1/{inside}/nodes", None),
        ("GET", f"/api/v1/watch/{inside}/nodes?timeoutSeconds=1", None),
        ("GET", f"/api/v1/{inside}/componentstatuses", None),
        ("POST", webhooks, {"metadata": {"name": "tenant"}}),
        ("DELETE", f"{RBAC}/{inside}/clusterrolebindings/tenant", None),
        ("POST", f"/apis/authorization.k8s.io/v1/{inside}/subjectaccessreviews", review),
    ):
        tenant.failed(HTTPStatus.NOT_FOUND, method, path, body)

    assert kube_cluster.request("GET", f"/api/v1/namespaces/{other}")["status"]["phase"] == "Active"
    assert tenant.succeeded("GET", f"/api/v1/{inside}")["metadata"]["name"] == kube_namespace
    assert tenant.succeeded("GET", f"/api/v1/{inside}/pods")["items"] == []
    tenant.refused("GET", "/api/v1/nodes")
