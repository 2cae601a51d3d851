"""Creating, renewing and revoking certificates."""

import os
import shutil
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from pathlib import Path

import pytest
from click.testing import CliRunner
from cryptography import x509
from cryptography.x509.oid import NameOID

from kvstore.base.trust import client_context
from kvstore.cli.tls import tls
from kvstore.local.tls_directory import TlsDirectory
from kvstore.server.config.settings import load
from kvstore.server.tls.contexts import ContextReloader, TlsRules, is_allowed
from tests.support.tls.files import released_directory
from tests.support.tls.handshake import open_connection


@pytest.mark.parametrize(("flags", "names"), [([], ["alice"]), (["--no-common-name"], [])])
def test_a_client_certificate_has_a_common_name_unless_disabled(
    flags: list[str], names: list[str], tmp_path: Path
) -> None:
    for words in (["init"], ["client", "alice", *flags]):
        done = CliRunner().invoke(tls, [*words, "--dir", str(tmp_path)])
        assert done.exit_code == 0, done.output
    certificate = x509.load_pem_x509_certificate((tmp_path / "alice.pem").read_bytes())
    found = certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    assert [attribute.value for attribute in found] == names


def run(directory: Path, *words: str, status: int = 0) -> str:
    done = CliRunner().invoke(tls, [*words, "--dir", str(directory)], catch_exceptions=False)
    assert done.exit_code == status, done.output
    return done.output


def contents(directory: Path) -> dict[str, bytes]:
    return {file.name: file.read_bytes() for file in directory.iterdir() if file.is_file()}


@pytest.mark.parametrize("name", ["ca", "ca-key", "crl", "member-key", "client-key", ""])
def test_a_client_cannot_have_the_name_of_another_file_even_if_that_is_absent(
    name: str, tmp_path: Path
) -> None:
    run(tmp_path, "init")
    before = contents(tmp_path)
    assert "not a valid client name" in run(tmp_path, "client", name, status=2)
    assert contents(tmp_path) == before


@pytest.mark.parametrize("name", ["alice-key", "api", "jwt", "bundle", "db1", "linked", "lost"])
def test_a_client_never_replaces_a_file_that_is_not_its_own(name: str, tmp_path: Path) -> None:
    run(tmp_path, "init", "--name", "db1")
    for client in ("alice", "api-key", "linked"):
        run(tmp_path, "client", client)
    for copy, original in {"jwt-key": "alice-key", "bundle": "ca", "db1": "member"}.items():
        shutil.copy(tmp_path / f"{original}.pem", tmp_path / f"{copy}.pem")
    (tmp_path / "linked-key.pem").unlink()
    (tmp_path / "linked-key.pem").symlink_to("ca-key.pem")
    (tmp_path / "lost.pem").symlink_to("elsewhere")
    before = contents(tmp_path)
    assert "choose another name" in run(tmp_path, "client", name, status=1)
    assert contents(tmp_path) == before


def test_a_client_renews_its_own_files_with_or_without_its_key_or_name(tmp_path: Path) -> None:
    run(tmp_path, "init")
    for flags in ([], ["--no-common-name"], []):
        run(tmp_path, "client", "api-key", *flags)
    (tmp_path / "api-key-key.pem").unlink()
    run(tmp_path, "client", "api-key")


def test_renewed_certificates_keep_their_names_unless_others_are_given(tmp_path: Path) -> None:
    def names(*flags: str) -> tuple[str, list[str]]:
        done = CliRunner().invoke(tls, ["init", "--dir", str(tmp_path), *flags])
        assert done.exit_code == 0, done.output
        certificate = x509.load_pem_x509_certificate((tmp_path / "member.pem").read_bytes())
        common = certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)[0].value
        found = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
        return str(common), [str(name.value) for name in found.value]

    here = ["localhost", "127.0.0.1", "::1"]
    first = names("--host", "db1.lan", "--host", "10.0.0.5", "--name", "kv")
    assert first == ("kv", [*here, "db1.lan", "10.0.0.5"])
    assert names() == first
    assert names("--host", "db2.lan") == ("kv", [*here, "db2.lan"])


def test_renewal_preserves_the_permissions_of_keys(tmp_path: Path) -> None:
    for _ in range(2):
        done = CliRunner().invoke(tls, ["init", "--dir", str(tmp_path)])
        assert done.exit_code == 0, done.output
        key = tmp_path / "member-key.pem"
        if key.stat().st_mode & 0o777 == 0o600:
            key.chmod(0o640)
    assert key.stat().st_mode & 0o777 == 0o640
    assert (tmp_path / "ca-key.pem").stat().st_mode & 0o777 == 0o600


def serial(directory: Path, name: str) -> int:
    return x509.load_pem_x509_certificate((directory / f"{name}.pem").read_bytes()).serial_number


def listed(directory: Path) -> set[int]:
    crl = x509.load_pem_x509_crl((directory / "crl.pem").read_bytes())
    return {entry.serial_number for entry in crl}


def renewed(directory: Path, name: str, *flags: str) -> int:
    run(directory, "client", name, *flags)
    return serial(directory, name)


@pytest.mark.parametrize("common_name", ["member", "app", "client", "a,b", ""])
def test_with_the_printed_flags_only_members_are_peers_whatever_their_name(
    common_name: str, tmp_path: Path
) -> None:
    printed = run(tmp_path, "init", "--name", common_name).splitlines()
    listen = load(next(line for line in printed if "--peer-" in line).split(), {}).listen
    assert listen.client_tls.crl == listen.peer_tls.crl == str(tmp_path / "crl.pem")
    run(tmp_path, "client", "app")
    run(tmp_path, "client", "localhost")
    run(tmp_path, "client", "nameless", "--no-common-name")

    def is_peer(name: str) -> bool:
        dialing = client_context(file=tmp_path / "ca.pem")
        dialing.load_cert_chain(*TlsDirectory(tmp_path).pair(name))
        port = ContextReloader(listen.peer_tls, TlsRules())
        _, accepted = open_connection(port.context(), dialing)
        return is_allowed(listen.peer_tls, accepted.getpeercert())

    names = ["member", "client", "app", "localhost", "nameless"]
    assert [name for name in names if is_peer(name)] == ["member"]


def test_a_revocation_covers_every_certificate_of_that_name_and_no_other(tmp_path: Path) -> None:
    run(tmp_path, "init", "--name", "app")
    serials = {renewed(tmp_path, "app", *flags) for flags in ([], ["--no-common-name"], [])}
    renewed(tmp_path, "other")
    for file in TlsDirectory(tmp_path).pair("app"):
        file.unlink()  # handed to the application

    output = run(tmp_path, "revoke", "app")

    assert listed(tmp_path) == serials
    assert "revoked 3 certificates of app" in output
    assert "Warning" not in output
    renewed(tmp_path, "app")
    rows = [line.split() for line in run(tmp_path, "list").splitlines()]
    assert [row[3] for row in rows if row[0] == "app"] == [*3 * ["revoked"], "valid"]


def test_the_current_certificate_can_be_kept(tmp_path: Path) -> None:
    run(tmp_path, "init")
    earlier = serial(tmp_path, "member")
    run(tmp_path, "init")
    assert "Warning" not in run(tmp_path, "revoke", "member", "--keep-current")
    assert listed(tmp_path) == {earlier}
    assert "refuse each other" in run(tmp_path, "revoke", "member")
    assert listed(tmp_path) == {earlier, serial(tmp_path, "member")}


@pytest.mark.parametrize("lost", [[], ["crl.pem"], ["issued.json"], ["ca.pem", "ca-key.pem"]])
def test_revocations_survive_a_renewal_and_the_loss_of_a_file(
    lost: list[str], tmp_path: Path
) -> None:
    run(tmp_path, "init")
    serials = {renewed(tmp_path, "app"), renewed(tmp_path, "app")}
    run(tmp_path, "revoke", "app")
    for name in lost:
        (tmp_path / name).unlink()
    run(tmp_path, "init")
    assert listed(tmp_path) == serials
    load(TlsDirectory(tmp_path).member_flags(), {})  # the current CA has signed the CRL


def test_the_certificates_of_a_released_directory_are_recorded_before_a_renewal(
    tmp_path: Path,
) -> None:
    released_directory(tmp_path, "app")
    serials = {serial(tmp_path, "app"), renewed(tmp_path, "app")}
    assert "earlier certificates remain valid" in run(tmp_path, "revoke", "app")
    assert listed(tmp_path) == serials


def test_a_copy_of_an_unrecorded_certificate_is_revoked_with_its_user(tmp_path: Path) -> None:
    released_directory(tmp_path, "app")
    (tmp_path / "app.pem").rename(tmp_path / "old.pem")
    run(tmp_path, "revoke", "app")
    assert listed(tmp_path) == {serial(tmp_path, "old")}


def test_concurrent_commands_lose_no_record(tmp_path: Path) -> None:
    run(tmp_path, "init")
    directory, now = TlsDirectory(tmp_path), datetime.now(UTC)

    def issue_and_revoke(name: str) -> None:
        directory.issue(name, name, [], now=now, days=1)
        directory.revoke(name, now=now)

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(issue_and_revoke, "abcdef"))
    assert listed(tmp_path) == {serial(tmp_path, name) for name in "abcdef"}


def test_members_can_read_the_crl_whatever_the_umask(tmp_path: Path) -> None:
    run(tmp_path, "init")
    before = os.umask(0o077)
    try:
        run(tmp_path, "revoke", "client")
    finally:
        os.umask(before)
    assert (tmp_path / "crl.pem").stat().st_mode & 0o777 == 0o644


@pytest.mark.parametrize("words", [["init"], ["client", "app"], ["revoke", "client"]])
@pytest.mark.parametrize(
    ("file", "content", "advice"),
    [
        ("ca-key.pem", None, "needs the CA's private key"),
        ("ca-key.pem", "client-key.pem", "is not the key of"),
        ("issued.json", "ca.pem", "restore it from a copy"),
        ("crl.pem", "ca.pem", "is not a CRL"),
    ],
)
def test_a_missing_or_wrong_file_is_named_and_nothing_changes(
    words: list[str], file: str, content: str | None, advice: str, tmp_path: Path
) -> None:
    run(tmp_path, "init")
    (tmp_path / file).unlink()
    if content is not None:
        shutil.copy(tmp_path / content, tmp_path / file)
    before = contents(tmp_path)
    output = run(tmp_path, *words, status=1)
    assert advice in output
    assert file in output
    assert contents(tmp_path) == before


@pytest.mark.parametrize(
    ("words", "advice"),
    [
        *((["revoke", name], "kvstore tls list") for name in ("nobody", "ca", "ca-key", "crl", "")),
        (["client", 65 * "x"], "cannot issue"),
        (["client", "app", "--days", "99999999"], "cannot issue"),
    ],
)
def test_an_impossible_request_changes_nothing(
    words: list[str], advice: str, tmp_path: Path
) -> None:
    run(tmp_path, "init")
    before = contents(tmp_path)
    assert advice in run(tmp_path, *words, status=1)
    assert contents(tmp_path) == before


def test_a_new_ca_never_replaces_the_key_of_another(tmp_path: Path) -> None:
    (tmp_path / "ca-key.pem").write_text("the only copy")
    assert "copy the CA's certificate back" in run(tmp_path, "init", status=1)
    assert contents(tmp_path) == {"ca-key.pem": b"the only copy"}


def test_a_rebuilt_crl_keeps_a_revocation_that_is_older_than_the_index(tmp_path: Path) -> None:
    for words in (["init"], ["client", "app"], ["revoke", "app"], ["client", "app"]):
        run(tmp_path, *words)
    (tmp_path / "issued.json").unlink()  # as a release left it: only the CRL has the serial number
    (leaked,) = listed(tmp_path)
    run(tmp_path, "init")
    (tmp_path / "crl.pem").unlink()

    run(tmp_path, "init")

    assert listed(tmp_path) == {leaked}


@pytest.mark.parametrize(
    ("file", "content", "message"),
    [
        ("ca-key.pem", "junk", "ca-key.pem: "),
        ("alice.pem", "junk", "remove it to create a new certificate"),
        ("alice.pem", None, "alice.pem to keep; renew the certificate first"),
        ("INDEX", "{}", "a field is missing or malformed"),
        ("INDEX", "[]", "restore it from a copy"),
    ],
)
def test_a_revocation_with_a_damaged_file_changes_nothing(
    file: str, content: str | None, message: str, tmp_path: Path
) -> None:
    run(tmp_path, "init")
    run(tmp_path, "client", "alice")
    damaged = TlsDirectory(tmp_path).index_file if file == "INDEX" else tmp_path / file
    damaged.unlink()
    if content is not None:
        damaged.write_text(content)
    before = contents(tmp_path)
    assert message in run(tmp_path, "revoke", "alice", "--keep-current", status=1)
    assert contents(tmp_path) == before
