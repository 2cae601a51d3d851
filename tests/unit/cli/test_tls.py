"""Creating and renewing certificates."""

import shutil
from pathlib import Path

import pytest
from click.testing import CliRunner
from cryptography import x509
from cryptography.x509.oid import NameOID

from kvstore.cli.tls import tls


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
