import datetime
import ssl
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.serialization import Encoding

from kvstore.base.trust import client_context, trust
from kvstore.server.tls.certificates import KeyPair, authority, signed
from tests.support.tls.files import vouched_for
from tests.support.tls.handshake import handshake

NOW = datetime.datetime.now(datetime.UTC)


def pem(pair: KeyPair) -> bytes:
    return pair.certificate.public_bytes(Encoding.PEM)


@pytest.fixture(scope="module")
def root() -> KeyPair:
    return authority("root", now=NOW, days=3)


@pytest.fixture(scope="module")
def intermediate(root: KeyPair) -> KeyPair:
    return vouched_for(authority("intermediate", now=NOW, days=3), by=root)


@pytest.fixture(scope="module")
def leaf(intermediate: KeyPair) -> KeyPair:
    return signed(intermediate, "leaf", ["localhost"], now=NOW, days=2)


@pytest.fixture
def server(leaf: KeyPair, tmp_path: Path) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    leaf.write(tmp_path / "leaf.pem", tmp_path / "leaf-key.pem")
    context.load_cert_chain(tmp_path / "leaf.pem", tmp_path / "leaf-key.pem")
    return context


def test_an_intermediate_ca_needs_no_root(server: ssl.SSLContext, intermediate: KeyPair) -> None:
    assert handshake(server, client_context(pem=pem(intermediate)))


def test_a_server_certificate_can_be_trusted_directly(
    server: ssl.SSLContext, leaf: KeyPair
) -> None:
    assert handshake(server, client_context(pem=pem(leaf)))


def test_a_client_of_an_intermediate_ca_is_accepted(
    server: ssl.SSLContext, intermediate: KeyPair, tmp_path: Path
) -> None:
    (tmp_path / "ca.pem").write_bytes(pem(intermediate))
    server.verify_mode = ssl.CERT_REQUIRED
    trust(server, file=tmp_path / "ca.pem", purpose=ssl.Purpose.CLIENT_AUTH)
    client = client_context(file=tmp_path / "ca.pem")
    client.load_cert_chain(tmp_path / "leaf.pem", tmp_path / "leaf-key.pem")

    assert handshake(server, client)


def test_another_ca_with_the_same_name_is_not_trusted(server: ssl.SSLContext) -> None:
    impostor = authority("intermediate", now=NOW, days=3)

    with pytest.raises(ssl.SSLCertVerificationError):
        handshake(server, client_context(pem=pem(impostor)))


def test_a_bundle_may_have_comments_in_any_language(
    server: ssl.SSLContext, root: KeyPair, intermediate: KeyPair
) -> None:
    bundle = "\ufeff# Főtanúsítvány\n".encode() + pem(root) + "# Müller\r\n".encode("latin-1")

    assert handshake(server, client_context(pem=bundle + pem(intermediate)))


@pytest.mark.parametrize(
    "content",
    [
        b"",
        b"\x30\x82\x01\x0a",
        b"-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n",
        "-----BEGIN CERTIFICATE-----".encode("utf-16"),
    ],
    ids=["empty", "DER", "cut", "UTF-16"],
)
def test_a_file_without_a_certificate_is_named(content: bytes, tmp_path: Path) -> None:
    (tmp_path / "ca.pem").write_bytes(content)

    with pytest.raises(ssl.SSLError, match=r"ca\.pem: "):
        client_context(file=tmp_path / "ca.pem")
