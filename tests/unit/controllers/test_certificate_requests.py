"""Approved CSRs are signed if they meet their signer's rules, and old ones are deleted."""

import base64
from datetime import timedelta
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from kvstore_kube.controllers.identity.certificate_authority import (
    CertificateAuthority,
    InvalidCa,
)
from kvstore_kube.controllers.identity.certificate_requests import (
    DECIDED_S,
    PENDING_S,
    CertificateCleaner,
    CertificateSigningController,
)
from kvstore_kube.informer.resources import CERTIFICATE_REQUESTS
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kube_api.times import timestamp
from kvstore_kube.launcher.pki import Authority
from tests.support.controllers.world import World

CA = Authority.make().pair
CLIENT = "kubernetes.io/kube-apiserver-client"
KUBELET, SERVING = f"{CLIENT}-kubelet", "kubernetes.io/kubelet-serving"
NODE_USAGES = ["digital signature", "client auth"]


def request(
    signer: str,
    usages: list[str],
    *,
    group: str = "system:nodes",
    name: str = "system:node:n1",
    host: str = "",
    **spec: Any,
) -> JsonObject:
    subject = [(NameOID.ORGANIZATION_NAME, group), (NameOID.COMMON_NAME, name)]
    builder = x509.CertificateSigningRequestBuilder(
        x509.Name([x509.NameAttribute(kind, value) for kind, value in subject])
    ).add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
    if host:
        names = x509.SubjectAlternativeName([x509.DNSName(host)])
        builder = builder.add_extension(names, critical=False)
    made = builder.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256())
    pem = base64.b64encode(made.public_bytes(serialization.Encoding.PEM)).decode()
    return {
        "metadata": {"name": "one"},
        "spec": {"request": pem, "signerName": signer, "usages": usages, **spec},
    }


def decided(kind: str) -> JsonObject:
    return {"conditions": [{"type": kind, "status": "True", "lastUpdateTime": timestamp(1.7e9)}]}


def status_of(csr: JsonObject, *, decision: str = "Approved") -> JsonObject:
    """Return a CSR's status after it is approved or denied."""
    authority = CertificateAuthority(CA.certificate, CA.key)
    with World(lambda environment: [CertificateSigningController(environment, authority)]) as world:
        world.api.put(CERTIFICATE_REQUESTS, csr | {"status": decided(decision)})
        world.settle()
        return dict(world.api.objects(CERTIFICATE_REQUESTS)[0]["status"])


def test_an_approved_csr_gets_a_non_ca_certificate() -> None:
    csr = request(CLIENT, ["client auth"], group="staff", name="robot", expirationSeconds=3600)
    signed = base64.b64decode(status_of(csr)["certificate"])
    certificate = x509.load_pem_x509_certificate(signed)
    authority = x509.load_pem_x509_certificate(CA.certificate)
    certificate.verify_directly_issued_by(authority)
    assert certificate.subject.rfc4514_string() == "CN=robot,O=staff"
    lifetime = certificate.not_valid_after_utc - certificate.not_valid_before_utc
    assert lifetime == timedelta(hours=1, minutes=5)
    extensions = certificate.extensions
    assert not extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    usage = extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    assert list(usage) == [ExtendedKeyUsageOID.CLIENT_AUTH]


@pytest.mark.parametrize(
    ("csr", "why"),
    [
        (request(CLIENT, ["client auth", "server auth"]), "invalid usage for client certificate"),
        (request(CLIENT, ["digital signature"]), "missing required usage for client certificate"),
        (request(KUBELET, NODE_USAGES), ""),
        (request(KUBELET, [*NODE_USAGES, "key encipherment"]), ""),
        (request(KUBELET, ["client auth"]), "usages did not match"),
        (request(KUBELET, NODE_USAGES, group="system:masters"), "organization is not system:nodes"),
        (
            request(KUBELET, NODE_USAGES, name="admin"),
            "common name does not begin with system:node:",
        ),
        (request(KUBELET, NODE_USAGES, host="n1"), "DNS subjectAltNames are not allowed"),
        (request(SERVING, ["digital signature", "server auth"], host="n1"), ""),
        (request(SERVING, ["digital signature", "server auth"]), "DNS or IP subjectAltName is"),
    ],
)
def test_a_signer_enforces_its_rules(csr: JsonObject, why: str) -> None:
    status = status_of(csr)
    assert ("certificate" in status) is not bool(why)
    last = status["conditions"][-1]
    assert last["type"] == ("Failed" if why else "Approved")
    assert why in last.get("message", "")


def test_denied_csrs_and_those_of_other_signers_are_not_signed() -> None:
    assert status_of(request(KUBELET, NODE_USAGES), decision="Denied") == decided("Denied")
    assert status_of(request("example.com/me", ["any"])) == decided("Approved")


def test_a_ca_key_must_match_its_certificate() -> None:
    with pytest.raises(InvalidCa, match="does not match the certificate"):
        CertificateAuthority(CA.certificate, Authority.make().pair.key)


@pytest.mark.parametrize(
    ("status", "left_s"),
    [
        ({}, PENDING_S),
        (decided("Denied"), DECIDED_S),
        (decided("Approved") | {"certificate": "c"}, DECIDED_S),
        (decided("Approved"), None),
    ],
)
def test_old_csrs_are_deleted(status: JsonObject, left_s: float | None) -> None:
    with World(lambda environment: [CertificateCleaner(environment)]) as world:
        assert timestamp(world.clock.now) == timestamp(1.7e9)
        csr = request("example.com/me", ["any"]) | {"status": status}
        world.api.put(CERTIFICATE_REQUESTS, csr)
        world.settle()
        world.elapse((left_s or PENDING_S) - 1)
        world.settle(within_s=0)
        assert world.api.objects(CERTIFICATE_REQUESTS)
        world.elapse(2)
        world.settle(within_s=0)
        assert bool(world.api.objects(CERTIFICATE_REQUESTS)) is (left_s is None)
