"""Which certificate chains a member accepts, as a server and as a client."""

import ssl
import subprocess
import sys
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
from cryptography import x509

from kvstore.base.atomic_file import write_atomically
from kvstore.base.clock import SystemClock
from kvstore.server.tls import openssl
from kvstore.server.tls.contexts import ContextReloader, TlsFiles, TlsRules, client_context
from kvstore.server.tls.verification import revocation_of
from kvstore.server.tls_setup import make_tls
from tests.support.tls.certificate_chains import (
    ANY_USAGE,
    CA,
    CLIENT_ONLY,
    ENCIPHERMENT_ONLY,
    NETSCAPE_SERVER,
    SERVER_ONLY,
    Issued,
    issue,
)
from tests.support.tls.handshake import handshake, open_connection

ROOT = issue("root", None, CA, serial=1)
MIDDLE = issue("middle", ROOT, CA, serial=2)
ROLES = pytest.mark.parametrize("role", ["client", "server"])
needs_openssl_functions = pytest.mark.skipif(
    not openssl.new_context(ssl.SSLContext, ssl.PROTOCOL_TLS_SERVER)[1],
    reason="this Python hides SSL_CTX_set_purpose",
)


def refusal(
    directory: Path, other: Issued, role: str, trusted: Sequence[Issued] = (ROOT,), crl: bytes = b""
) -> str:
    """Return why a member in this role rejects the other side, or "" if it accepts it."""
    own = ContextReloader(issue("own", ROOT).files(directory / "own", trusted, crl), TlsRules())
    theirs = ContextReloader(other.files(directory / "other", [ROOT]), TlsRules())
    server, client = (own, theirs) if role == "client" else (theirs, own)
    try:
        handshake(server.context(), client.dialing_context())
    except ssl.SSLError as error:
        return str(error)
    return ""


@needs_openssl_functions
@ROLES
@pytest.mark.parametrize("extension", [ENCIPHERMENT_ONLY, ANY_USAGE, NETSCAPE_SERVER])
def test_usages_that_go_accepts_are_accepted(
    tmp_path: Path, role: str, extension: x509.ExtensionType
) -> None:
    assert not refusal(tmp_path, issue("other", ROOT, extension), role)


@pytest.mark.parametrize(("role", "usage"), [("client", SERVER_ONLY), ("server", CLIENT_ONLY)])
def test_an_extended_key_usage_that_is_missing_anywhere_in_the_chain_is_named(
    tmp_path: Path, role: str, usage: x509.ExtensionType
) -> None:
    missing = f"extendedKeyUsage {role}Auth"
    assert missing in refusal(tmp_path, issue("other", ROOT, usage), role)
    assert missing in refusal(tmp_path, issue("other", issue("narrow", ROOT, CA, usage)), role)


@ROLES
@pytest.mark.parametrize(
    "issuer",
    [
        issue("no CA", ROOT),
        issue("no CA", ROOT, x509.BasicConstraints(ca=False, path_length=None)),
        issue("may not sign", ROOT, CA, ENCIPHERMENT_ONLY),
        issue("too deep", issue("last", ROOT, x509.BasicConstraints(True, path_length=0)), CA),
        issue("root", None, CA),
    ],
)
def test_a_chain_still_has_to_lead_through_cas_to_a_trusted_one(
    tmp_path: Path, role: str, issuer: Issued
) -> None:
    assert "verify failed" in refusal(tmp_path, issue("other", issuer, ANY_USAGE), role)


def test_where_python_hides_the_functions_openssl_decides_and_the_usage_is_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(openssl, "_library", lambda: None)

    assert not refusal(tmp_path, issue("other", ROOT), "client")
    assert "clientAuth" in refusal(tmp_path, issue("other", ROOT, SERVER_ONLY), "client")
    other = issue("other", ROOT, ENCIPHERMENT_ONLY)
    assert "keyUsage digitalSignature" in refusal(tmp_path, other, "client")


def test_functions_of_another_openssl_in_the_process_are_not_called(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(ssl, "OPENSSL_VERSION", "OpenSSL 0.9.8 5 Jul 2005")

    assert openssl._library.__wrapped__() is None


def test_contexts_can_be_created_after_the_module_is_unloaded() -> None:
    """OpenSSL keeps the callback, and a freed one would crash the process."""
    program = (
        "import gc, runpy, ssl, sys\n"
        "runpy.run_path(sys.argv[1])['new_context'](ssl.SSLContext, ssl.PROTOCOL_TLS_SERVER)\n"
        "gc.collect()\n"
        "ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)\n"
    )

    ended = subprocess.run(
        [sys.executable, "-X", "dev", "-c", program, openssl.__file__],
        capture_output=True,
        check=False,
    )

    assert (ended.returncode, ended.stderr) == (0, b"")


def test_what_only_go_can_verify_is_refused_with_advice(tmp_path: Path) -> None:
    assert "same subject as its CA" in refusal(tmp_path, issue("root", ROOT), "client")
    first, second = issue("twice", None, CA), issue("twice", None, CA)
    found = [
        refusal(tmp_path, issue("other", ca), "client", [ROOT, first, second])
        for ca in (first, second)
    ]
    assert "authorityKeyIdentifier" in "".join(found)


@ROLES
def test_a_chain_with_a_revoked_ca_is_refused(tmp_path: Path, role: str) -> None:
    other, crl = issue("other", MIDDLE), ROOT.revoking(MIDDLE)
    assert not refusal(tmp_path, other, role, crl=ROOT.revoking())

    assert "middle (serial 02) is revoked" in refusal(tmp_path, other, role, crl=crl)
    unsent = replace(other, chain=other.pem)
    assert "is revoked" in refusal(tmp_path, unsent, role, [ROOT, MIDDLE], crl)
    lower = issue("lower", MIDDLE, CA)
    assert "is revoked" in refusal(tmp_path, issue("other", lower), role, [ROOT, lower], crl)


@ROLES
def test_a_revoked_ca_with_the_name_of_its_issuer_is_refused(tmp_path: Path, role: str) -> None:
    """In a key rollover, a CA signs its new key with the old one, under the same name."""

    def identifiers(own: bytes, issuers: bytes) -> tuple[x509.ExtensionType, ...]:
        return x509.SubjectKeyIdentifier(own), x509.AuthorityKeyIdentifier(issuers, None, None)

    old = issue("rolled", None, CA, *identifiers(b"old", b"old"))
    new = issue("rolled", old, CA, *identifiers(b"new", b"old"))
    other, trusted = issue("other", new, *identifiers(b"other", b"new")), [ROOT, old]

    assert not refusal(tmp_path, other, role, trusted, old.revoking())
    assert "is revoked" in refusal(tmp_path, other, role, trusted, old.revoking(new))


def test_a_revoked_leaf_with_the_serial_of_a_ca_does_not_revoke_that_ca(tmp_path: Path) -> None:
    like_root, like_middle = issue("a", ROOT, serial=1), issue("b", MIDDLE, serial=2)
    trusted, crl = [ROOT, MIDDLE], ROOT.revoking(like_root) + MIDDLE.revoking(like_middle)

    assert not refusal(tmp_path, issue("other", ROOT), "client", trusted, crl)
    assert not refusal(tmp_path, issue("other", MIDDLE), "client", trusted, crl)
    assert "is revoked" in refusal(tmp_path, like_root, "client", trusted, crl)
    assert "is revoked" in refusal(tmp_path, like_middle, "client", trusted, crl)


@ROLES
def test_an_open_connection_is_checked_against_each_new_crl(tmp_path: Path, role: str) -> None:
    other, like_middle = issue("other", MIDDLE), issue("like", MIDDLE, serial=2)
    files = issue("own", ROOT).files(tmp_path / "own", [ROOT, MIDDLE], ROOT.revoking())
    own = ContextReloader(files, TlsRules())
    theirs = ContextReloader(other.files(tmp_path / "other", [ROOT]), TlsRules())
    if role == "client":
        _, connection = open_connection(own.context(), theirs.dialing_context())
    else:
        connection, _ = open_connection(theirs.context(), own.dialing_context())

    def after(crl: bytes) -> str:
        write_atomically(Path(files.crl), crl)
        own.reload()
        assert own.revoked is not None
        return revocation_of(connection, own.revoked)

    assert not after(MIDDLE.revoking(like_middle))
    assert "other (serial" in after(MIDDLE.revoking(other))
    assert "middle (serial 02) is revoked" in after(ROOT.revoking(MIDDLE))


def test_a_revocation_applies_even_if_another_file_is_broken(tmp_path: Path) -> None:
    earlier, later = issue("earlier", ROOT, serial=7), issue("later", ROOT, serial=8)
    files = issue("own", ROOT).files(tmp_path, [ROOT], ROOT.revoking(earlier))
    own = ContextReloader(files, TlsRules())
    Path(files.key).write_text("half copied")
    write_atomically(Path(files.crl), ROOT.revoking(later))

    own.reload()

    assert own.revoked == {7, 8}


def test_a_session_that_is_resumed_on_a_connection_accepted_earlier_is_refused(
    tmp_path: Path,
) -> None:
    files = issue("own", ROOT).files(tmp_path, [ROOT])
    shared = ContextReloader(files, TlsRules(version_max="TLS1.2")).context()
    client = client_context(replace(files, is_automatic=True), TlsRules())
    session = handshake(shared, client).session

    with pytest.raises(ssl.SSLError, match="resumed"):
        handshake(shared, client, session=session)


def test_no_blocking_socket_gets_past_the_checks(tmp_path: Path) -> None:
    context = client_context(issue("own", ROOT).files(tmp_path, [ROOT]), TlsRules())
    with pytest.raises(TypeError, match="asyncio"):
        context.wrap_socket(None)


@pytest.mark.parametrize(
    ("usages", "roles"), [((), []), ((SERVER_ONLY,), ["client"]), ((CLIENT_ONLY,), ["server"])]
)
async def test_a_member_logs_at_the_start_why_peers_will_refuse_its_certificate(
    tmp_path: Path,
    caplog: pytest.LogCaptureFixture,
    usages: tuple[x509.ExtensionType, ...],
    roles: list[str],
) -> None:
    listening = SimpleNamespace(
        served_urls=(),
        peer_urls=(),
        client_tls=TlsFiles(),
        peer_tls=issue("own", ROOT, *usages).files(tmp_path, [ROOT]),
        tls_rules=TlsRules(),
        self_signed_years=1,
    )

    await make_tls(listening, tmp_path, SystemClock())

    assert [record.role for record in caplog.records] == roles
    assert all(f"{record.role}Auth" in record.error for record in caplog.records)
