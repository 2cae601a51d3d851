import datetime
import ssl
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from kvstore.server.tls.certificates import is_ca, is_key_of
from kvstore.server.tls.contexts import (
    ContextReloader,
    TlsFiles,
    TlsRules,
    client_context,
    is_allowed,
    name_of,
    revocations,
    server_context,
)
from kvstore.server.tls.revocations import revoked_serials
from kvstore.server.tls_setup import peer_rejection_reason
from tests.support.tls.files import TlsFiles as CertificateFiles
from tests.support.tls.handshake import handshake

CERTIFICATE = {
    "subject": ((("organizationName", "o"),), (("commonName", "alice"),)),
    "subjectAltName": (("DNS", "*.lan"), ("DNS", "db.example"), ("IP Address", "10.0.0.1")),
}


@pytest.mark.parametrize(
    ("names", "hosts", "allowed"),
    [
        ((), (), True),
        (("alice", "bob"), (), True),
        (("bob",), (), False),
        ((), ("db.example",), True),
        ((), ("DB1.lan",), True),
        ((), ("a.b.lan", "lan"), False),
        ((), ("10.0.0.1",), True),
        ((), ("alice",), False),
    ],
)
def test_a_certificate_is_allowed_if_it_has_a_listed_name(
    names: tuple[str, ...], hosts: tuple[str, ...], allowed: bool
) -> None:
    files = TlsFiles(allowed_names=names, allowed_hosts=hosts)

    assert is_allowed(files, CERTIFICATE) == allowed


def test_of_several_common_names_the_last_one_counts() -> None:
    certificate = {"subject": ((("commonName", "root"),), (("commonName", "alice"),))}

    assert name_of(certificate) == "alice"
    assert not is_allowed(TlsFiles(allowed_names=("root",)), certificate)


def test_without_a_certificate_no_name_is_allowed() -> None:
    assert is_allowed(TlsFiles(), None)
    assert not is_allowed(TlsFiles(allowed_names=("alice",)), None)
    assert not is_allowed(TlsFiles(allowed_hosts=("db.example",)), None)


@pytest.mark.parametrize(
    ("rules", "problem"),
    [
        (TlsRules(cipher_suites=("TLS_NO_SUCH",)), 'unexpected TLS cipher suite "TLS_NO_SUCH"'),
        (TlsRules(cipher_suites=("TLS_RSA_WITH_3DES_EDE_CBC_SHA",)), "only 3DES and RC4"),
        (TlsRules(version_min="TLS1.1"), 'unexpected TLS version "TLS1.1"'),
        (TlsRules(version_min="TLS1.3", version_max="TLS1.2"), "is greater than"),
        (
            TlsRules(cipher_suites=("TLS_AES_128_GCM_SHA256",), version_min="TLS1.3"),
            "only TLS1.3 is enabled",
        ),
    ],
)
def test_invalid_tls_rules_are_reported(rules: TlsRules, problem: str) -> None:
    (found,) = rules.problems()

    assert problem in found


@pytest.mark.parametrize(
    ("suites", "expected"),
    [
        (("TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",), "ECDHE-ECDSA-AES256-GCM-SHA384"),
        (
            ("TLS_ECDHE_ECDSA_WITH_RC4_128_SHA", "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256"),
            "ECDHE-ECDSA-AES128-SHA256",
        ),
    ],
)
def test_a_cipher_suite_given_by_its_go_name_is_negotiated(
    tmp_path: Path, suites: tuple[str, ...], expected: str
) -> None:
    certs = CertificateFiles(tmp_path)
    certificate, key = certs.pair("member")
    files = TlsFiles(certificate=certificate, key=key, trusted_ca=certs.path("ca"))
    rules = TlsRules(cipher_suites=suites, version_max="TLS1.2")
    assert not rules.problems()

    agreed = handshake(server_context(files, rules), client_context(files, TlsRules())).cipher()

    assert agreed is not None
    assert agreed[0] == expected


@pytest.mark.parametrize("host", ["db.elsewhere", "10.9.9.9"])
def test_a_member_rejects_a_peer_with_another_host_name(tmp_path: Path, host: str) -> None:
    certs = CertificateFiles(tmp_path)
    certificate, key = certs.pair("member")
    files = TlsFiles(certificate=certificate, key=key, trusted_ca=certs.path("ca"))

    with pytest.raises(ssl.SSLCertVerificationError):
        handshake(server_context(files, TlsRules()), client_context(files, TlsRules()), host)


@pytest.mark.parametrize(
    ("names", "address", "admitted"),
    [
        ((("IP Address", "127.0.0.1"),), "127.0.0.1", True),
        ((("IP Address", "10.0.0.9"),), "127.0.0.1", False),
        ((("IP Address", "<invalid>"), ("IP Address", "::1")), "::1", True),
        ((("IP Address", "10.0.0.9"), ("DNS", "localhost")), "127.0.0.1", True),
        ((("DNS", "*.example"),), "127.0.0.1", False),
        ((), "127.0.0.1", True),
    ],
)
async def test_a_peer_must_connect_from_an_address_in_its_certificate(
    names: tuple[tuple[str, str], ...], address: str, *, admitted: bool
) -> None:
    certificate = {"subject": (), "subjectAltName": names}

    rejection_reason = await peer_rejection_reason(TlsFiles(), certificate, address)
    assert bool(rejection_reason) is not admitted
    assert admitted or address in rejection_reason
    assert not await peer_rejection_reason(TlsFiles(skips_client_hosts=True), certificate, address)


def test_a_revocation_list_may_be_der_or_pem(tmp_path: Path) -> None:
    certs = CertificateFiles(tmp_path)
    revoked = x509.load_pem_x509_crl(Path(certs.path("crl")).read_bytes())
    der = tmp_path / "list.crl"
    der.write_bytes(revoked.public_bytes(Encoding.DER))
    certificate, key = certs.pair("member")
    for file in (certs.path("crl"), str(der)):
        files = TlsFiles(certificate=certificate, key=key, trusted_ca=certs.path("ca"), crl=file)
        assert revocations(files) == {certs.revoked.certificate.serial_number}


def test_an_expired_revocation_list_still_applies_with_a_warning(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    certs = CertificateFiles(tmp_path)
    later = certs.now + datetime.timedelta(days=30)
    found = revoked_serials(certs.path("crl"), certs.path("ca"), now=later)
    assert found == {certs.revoked.certificate.serial_number}
    assert "has expired" in caplog.text


def test_a_revocation_list_from_an_untrusted_ca_is_refused(tmp_path: Path) -> None:
    certs = CertificateFiles(tmp_path)
    for authority in ("foreign-ca", "client"):
        with pytest.raises(ValueError, match="not signed by any CA"):
            revoked_serials(certs.path("crl"), certs.path(authority), now=certs.now)


TLS_1_2 = TlsRules(version_max="TLS1.2")


def test_no_session_is_resumed(tmp_path: Path) -> None:
    certs = CertificateFiles(tmp_path)
    certificate, key = certs.pair("member")
    files = TlsFiles(certificate=certificate, key=key, trusted_ca=certs.path("ca"))
    port = ContextReloader(files, TLS_1_2)
    client = certs.client_context()

    first = handshake(port.context(), client)
    again = handshake(port.context(), client, session=first.session)

    assert first.session is not None
    assert first.session.id
    assert not again.session_reused


def test_a_client_of_a_removed_ca_cannot_resume_its_session(
    tmp_path: Path,
) -> None:
    certs = CertificateFiles(tmp_path)
    certificate, key = certs.pair("member")
    authorities = tmp_path / "authorities.pem"
    authorities.write_bytes(Path(certs.path("ca")).read_bytes())
    files = TlsFiles(certificate=certificate, key=key, trusted_ca=str(authorities))
    port = ContextReloader(files, TLS_1_2)
    client = certs.client_context()
    session = handshake(port.context(), client).session

    authorities.write_bytes(Path(certs.path("foreign-ca")).read_bytes())
    port.reload()

    with pytest.raises(ssl.SSLError):
        handshake(port.context(), client, session=session)


def test_a_context_without_sessions_is_reused(tmp_path: Path) -> None:
    certs = CertificateFiles(tmp_path)
    certificate, key = certs.pair("member")
    port = ContextReloader(TlsFiles(certificate=certificate, key=key), TlsRules())
    first = port.context()

    handshake(first, certs.client_context())

    assert port.context() is first, "making one costs as much as a handshake"


@pytest.mark.parametrize(
    ("failure", "why"), [(TimeoutError(), "timed out"), (OSError("no free thread"), "no free")]
)
async def test_a_peer_whose_names_cannot_be_resolved_is_rejected(monkeypatch, failure, why):
    def fail(*_):
        raise failure

    monkeypatch.setattr("kvstore.server.tls_setup._resolves_to", fail)
    reason = await peer_rejection_reason(TlsFiles(), CERTIFICATE, "127.0.0.1")
    assert "does not match any of DNSNames" in reason
    assert why in reason


def test_a_certificate_that_is_missing_for_a_while_stays_in_use(tmp_path):
    files = CertificateFiles(tmp_path)
    certificate, key = files.pair("client")
    reloader = ContextReloader(TlsFiles(certificate=certificate, key=key), TlsRules())
    before = reloader._newest
    Path(certificate).unlink()
    reloader.reload()
    assert reloader._newest is before
    files.make("client", "renewed", ["localhost"])
    reloader.reload()
    assert reloader._newest is not before


def test_an_unreadable_ca_with_a_revoked_serial_number_counts_as_revoked(tmp_path):
    files = CertificateFiles(tmp_path)
    revoked = revoked_serials(str(tmp_path / "crl.pem"), files.path("ca"), now=files.now)
    assert revoked.includes_ca(b"no DER")


def test_a_key_of_another_kind_is_not_the_key_of_a_certificate(tmp_path):
    certificate, key = map(Path, CertificateFiles(tmp_path).pair("client"))
    assert is_key_of(key, certificate)
    other = Ed25519PrivateKey.generate()
    key.write_bytes(other.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
    assert not is_key_of(key, certificate)


def test_a_foreign_crl_beside_a_trusted_one_revokes_nothing_and_is_reported(tmp_path, caplog):
    for name in ("own", "foreign"):
        (tmp_path / name).mkdir()
    own, foreign = CertificateFiles(tmp_path / "own"), CertificateFiles(tmp_path / "foreign")
    foreign.revoke(own.make("victim", "victim", []))
    crl, both = tmp_path / "own/crl.pem", tmp_path / "both.pem"
    both.write_bytes(crl.read_bytes() + (tmp_path / "foreign/crl.pem").read_bytes())

    alone, beside = (
        revoked_serials(str(file), own.path("ca"), now=own.now) for file in (crl, both)
    )

    assert beside == alone
    assert caplog.messages == ["ignoring a CRL that no trusted CA has signed"]


def test_a_certificate_without_basic_constraints_is_no_ca(tmp_path):
    ca = CertificateFiles(tmp_path).ca
    name, valid = ca.certificate.subject, ca.certificate.not_valid_before_utc
    bare = x509.CertificateBuilder(name, name, ca.key.public_key(), 1, valid, valid)
    assert is_ca(ca.certificate)
    assert not is_ca(bare.sign(ca.key, ca.certificate.signature_hash_algorithm))
