"""Warnings for secrets."""

import base64

import pytest

from kvstore_kube.apiserver.registry.strategies.core import tls_secret_warning

PEM = "-----BEGIN CERTIFICATE-----"


@pytest.mark.parametrize(
    ("kind", "certificate", "key", "problem"),
    [
        ("kubernetes.io/tls", PEM, PEM, ""),
        ("kubernetes.io/tls", "", PEM, "tls: failed to find any PEM data in certificate input"),
        ("kubernetes.io/tls", PEM, "x", "tls: failed to find any PEM data in key input"),
        ("Opaque", "x", "x", ""),
    ],
)
def test_a_tls_secret_without_pem_data_gets_a_warning(
    kind: str, certificate: str, key: str, problem: str
) -> None:
    parts = {"tls.crt": certificate, "tls.key": key}
    data = {name: base64.b64encode(part.encode()).decode() for name, part in parts.items()}
    assert tls_secret_warning({"type": kind, "data": data}) == problem
