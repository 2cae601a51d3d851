"""Validation of CertificateSigningRequests."""

import base64
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from kvstore_kube.apiserver.registry.strategies.certificates import CertificateRequestStrategy
from kvstore_kube.kube_api.field_errors import aggregate


def request(*, signature_change: int = 0) -> str:
    """Return a CSR, optionally with a corrupted signature."""
    builder = x509.CertificateSigningRequestBuilder(x509.Name([]))
    made = builder.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256())
    der = bytearray(made.public_bytes(serialization.Encoding.DER))
    der[-1] ^= signature_change
    body = base64.encodebytes(der)
    pem = b"-----BEGIN CERTIFICATE REQUEST-----\n%b-----END CERTIFICATE REQUEST-----\n" % body
    return base64.b64encode(pem).decode()


SPEC = {"request": request(), "signerName": "example.com/me", "usages": ["client auth"]}
SIGNER = "spec.signerName: Invalid value"


async def problems(**changed: Any) -> str:
    call: Any = None  # unused
    errors = await CertificateRequestStrategy().create_errors(call, {"spec": SPEC | changed})
    return aggregate(errors) if errors else ""


@pytest.mark.parametrize(
    ("changed", "problem"),
    [
        ({}, ""),
        ({"signerName": "example.com/team.robot", "expirationSeconds": 600}, ""),
        ({"usages": []}, "spec.usages: Required value"),
        (
            {"usages": ["client auth", "client auth"]},
            'spec.usages[1]: Duplicate value: "client auth"',
        ),
        (
            {"usages": ["root"]},
            'spec.usages[0]: Unsupported value: "root": supported values: "any"',
        ),
        (
            {"expirationSeconds": 599},
            "spec.expirationSeconds: Invalid value: 599: may not specify a duration less than 600"
            " seconds (10 minutes)",
        ),
        ({"signerName": ""}, "spec.signerName: Required value"),
        (
            {"signerName": "a.b/c/d"},
            f'{SIGNER}: "a.b/c/d": must be a fully qualified domain and path',
        ),
        ({"signerName": "here/me"}, f'{SIGNER}: "here": should be a domain with at least two'),
        ({"signerName": "A.b/me"}, f'{SIGNER}: "A.b": validating label "A": a lowercase RFC 1123'),
        ({"signerName": "a.b/"}, f'{SIGNER}: "": validating label "": a lowercase RFC 1123'),
        (
            {"signerName": "kubernetes.io/legacy-unknown"},
            f'{SIGNER}: "kubernetes.io/legacy-unknown": the legacy signerName is not allowed',
        ),
        ({"request": request(signature_change=1)}, "x509: ECDSA verification failure"),
    ],
)
async def test_an_invalid_csr_is_rejected(changed: dict[str, Any], problem: str) -> None:
    message = await problems(**changed)
    assert problem in message if problem else not message
