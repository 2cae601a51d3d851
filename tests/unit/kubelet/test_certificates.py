"""Projected volumes get trust bundles, and certificates that are renewed in time."""

import base64
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from kvstore.base.entropy import SystemEntropy
from kvstore_kube.informer.api import ref_to
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.informers import SharedInformers
from kvstore_kube.informer.resources import (
    CLUSTER_TRUST_BUNDLES,
    NODES,
    POD_CERTIFICATE_REQUESTS,
    SERVICE_ACCOUNTS,
)
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kube_api.pem import certificates_text
from kvstore_kube.kube_api.times import timestamp
from kvstore_kube.kubelet.sandbox.pod_certificates import PodCertificates
from kvstore_kube.kubelet.sandbox.trust_bundles import TrustBundles
from kvstore_kube.kubelet.sandbox.volumes import FailedMount
from tests.support.controllers.fake_api import FakeApi, SettableClock

POD = {"metadata": {"namespace": "n", "name": "p", "uid": "u"}, "spec": {"serviceAccountName": "s"}}


@pytest.mark.parametrize(
    ("source", "wanted"),
    [
        ({"name": "c"}, [b"3"]),
        ({"name": "gone"}, None),
        ({"name": "gone", "optional": True}, []),
        ({"signerName": "a.io/s", "labelSelector": {}}, [b"1", b"2"]),
        ({"signerName": "a.io/s", "labelSelector": {"matchLabels": {"is": "a"}}}, [b"2"]),
        ({"signerName": "a.io/s"}, None),
        ({"signerName": "a.io/s", "optional": True}, []),
    ],
)
async def test_a_trust_bundle_source_has_each_selected_certificate_once(
    source: JsonObject, wanted: list[bytes] | None
) -> None:
    api = FakeApi(SettableClock())
    for name, signer, anchors in (("a", "a.io/s", "2"), ("b", "a.io/s", "21"), ("c", "", "3")):
        text = f"comment\n{certificates_text(anchor.encode() for anchor in anchors).decode()}"
        metadata = {"name": name, "labels": {"is": name}}
        spec = {"signerName": signer, "trustBundle": text}
        api.put(CLUSTER_TRUST_BUNDLES, {"metadata": metadata, "spec": spec})
    files = TrustBundles(api).files({**source, "path": "ca"})
    if wanted is None:
        with pytest.raises(FailedMount, match=r"not found|matched zero"):
            await files
    else:
        assert await files == {"ca": certificates_text(wanted)}


class Node:
    """A node with one pod that has a certificate, and a signer that the test controls."""

    def __init__(self, key_type: str = "ED25519") -> None:
        self.api, entropy = FakeApi(SettableClock()), SystemEntropy()
        self.api.put(NODES, {"metadata": {"name": "node"}})
        self.api.put(SERVICE_ACCOUNTS, {"metadata": {"namespace": "n", "name": "s"}})
        self.events: list[str] = []
        recorder: Any = self
        informers = SharedInformers(self.api, entropy)
        environment = Environment(self.api, informers, recorder, self.api.clock, entropy)
        self.certificates = PodCertificates(environment, "node")
        self.source = {
            "signerName": "a.io/s",
            "keyType": key_type,
            "userAnnotations": {"a.io/k": "v"},
            "keyPath": "key",
            "certificateChainPath": "chain",
            "credentialBundlePath": "both",
        }

    def warning(self, _involved: JsonObject, reason: str, _message: str) -> None:
        self.events.append(reason)

    async def files(self) -> dict[str, bytes]:
        return await self.certificates.files(POD, ("v", 0), self.source)

    async def waits(self) -> None:
        with pytest.raises(FailedMount, match="not issued yet"):
            await self.files()

    def pending(self) -> list[JsonObject]:
        return [obj for obj in self.api.objects(POD_CERTIFICATE_REQUESTS) if not obj.get("status")]

    def decide(self, outcome: str, der: bytes = b"leaf") -> None:
        (request,), now = self.pending(), self.api.clock.unix()
        status = {
            "conditions": [{"type": outcome, "reason": "R", "message": "m"}],
            "certificateChain": f"comment\n{certificates_text([der]).decode()}",
            "beginRefreshAt": timestamp(now + 1800),
            "notAfter": timestamp(now + 3600),
        }
        self.api.put(POD_CERTIFICATE_REQUESTS, {**request, "status": status})


@pytest.mark.parametrize("key_type", ["RSA3072", "ECDSAP256", "ECDSAP384", "ECDSAP521", "ED25519"])
async def test_the_pod_gets_the_key_of_its_request(key_type: str) -> None:
    node = Node(key_type)
    await node.waits()
    await node.waits()
    (request,) = node.pending()
    assert request["spec"]["unverifiedUserAnnotations"] == {"a.io/k": "v"}
    assert request["metadata"]["ownerReferences"][0]["uid"] == request["spec"]["podUID"] == "u"
    stub = x509.load_der_x509_csr(base64.b64decode(request["spec"]["stubPKCS10Request"]))
    assert stub.is_signature_valid
    node.decide("Issued")
    files = await node.files()
    assert load_pem_private_key(files["key"], None).public_key() == stub.public_key()
    assert files["chain"] == certificates_text([b"leaf"])
    assert files["both"] == files["key"] + files["chain"]


async def test_the_old_certificate_stays_until_a_new_key_has_one() -> None:
    node = Node()
    await node.waits()
    node.decide("Issued")
    old = await node.files()
    node.api.clock.now += 1799
    assert (await node.files(), node.pending()) == (old, [])
    node.api.clock.now += 302
    node.api.fault = lambda _verb, _resource: "drop"
    assert (await node.files(), node.pending(), node.events) == (old, [], [])
    node.api.fault = lambda _verb, _resource: ""
    node.api.clock.now += 1500
    assert await node.files() == await node.files() == old
    assert node.events == ["CertificateOverdueForRefresh", "CertificateExpired"]
    node.decide("Issued", b"second")
    new = await node.files()
    assert new["chain"] == certificates_text([b"second"])
    assert new["key"] != old["key"]


async def test_a_deleted_request_is_made_again() -> None:
    node = Node()
    await node.waits()
    await node.api.delete(ref_to(POD_CERTIFICATE_REQUESTS, node.pending()[0]))
    await node.waits()
    assert len(node.pending()) == 1


@pytest.mark.parametrize("outcome", ["Denied", "Failed"])
async def test_a_refusal_is_final(outcome: str) -> None:
    node = Node()
    await node.waits()
    node.decide(outcome)
    for _ in range(2):
        with pytest.raises(FailedMount, match=f'permanently {outcome.lower()}: reason="R"'):
            await node.files()
    assert (node.pending(), node.events) == ([], [outcome])
