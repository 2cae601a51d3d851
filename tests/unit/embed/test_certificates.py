"""The CA that a secret stands for."""

import hashlib

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from kvstore.embed import InvalidOptions, export_client_tls
from kvstore.embed.certificates import Port, issue
from kvstore.server.tls.certificates import is_client_certificate

SECRET = "6f1ed002ab5595859014ebf0951522d9b1946ac92492d2347c6235b4d2611184"


def authority(secret: str, port: Port) -> x509.Certificate:
    return x509.load_pem_x509_certificate(issue([secret], port, hosts=()).ca)


@pytest.mark.parametrize(
    ("port", "name", "key_digest"),
    [
        (Port.PEER, "1cb9b0c88afa9ab7", "50601cf4f2a0cc48"),
        (Port.CLIENT, "b4c24510f42a2736", "d84d06680921e43c"),
    ],
)
def test_every_release_derives_the_same_authority(port, name, key_digest):
    found = authority(SECRET, port)
    key = found.public_key().public_bytes(Encoding.X962, PublicFormat.UncompressedPoint)
    assert found.subject.rfc4514_string() == f"CN=kvstore {port.value} CA {name},O=kvstore"
    assert hashlib.sha256(key).hexdigest()[:16] == key_digest


def test_an_exported_certificate_is_only_a_clients_and_expires(tmp_path):
    export_client_tls(SECRET, tmp_path, days=30)
    leaf = x509.load_pem_x509_certificate((tmp_path / "client.pem").read_bytes())

    leaf.verify_directly_issued_by(authority(SECRET, Port.CLIENT))
    assert is_client_certificate(tmp_path / "client.pem", "")
    assert (leaf.not_valid_after_utc - leaf.not_valid_before_utc).days == 30
    assert (tmp_path / "client-key.pem").stat().st_mode & 0o077 == 0
    with pytest.raises(InvalidOptions, match="days must be"):
        export_client_tls(SECRET, tmp_path, days=0)


def test_a_certificate_is_valid_at_any_time_but_only_under_its_secret_and_port():
    leaf = x509.load_pem_x509_certificate(issue([SECRET], Port.PEER, hosts=["app1"]).certificate)
    ca = authority(SECRET, Port.PEER)

    leaf.verify_directly_issued_by(ca)
    for certificate in (leaf, ca):
        assert certificate.not_valid_before_utc.timestamp() == 0  # rustls refuses an earlier one
        assert certificate.not_valid_after_utc.year == 9999
    for other in (authority(SECRET, Port.CLIENT), authority(SECRET[::-1], Port.PEER)):
        assert other.public_key() != ca.public_key()
