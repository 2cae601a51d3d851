"""Certificate files load in common encodings, or the error names the file and the fix."""

import os
import ssl
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    NoEncryption,
    PrivateFormat,
)

from kvstore.base.certificate_files import load_key_pair_files
from kvstore.base.system_calls import memory_file
from kvstore.base.trust import client_context
from kvstore.server.tls.certificates import KeyPair, authority


@pytest.fixture(scope="module")
def pair() -> KeyPair:
    return authority("ours", now=datetime.now(UTC), days=2)


@pytest.fixture
def files(tmp_path: Path, pair: KeyPair) -> tuple[Path, Path]:
    """A certificate and its key, as OpenSSL writes them."""
    certificate, key = tmp_path / "own.pem", tmp_path / "own-key.pem"
    certificate.write_bytes(pair.certificate.public_bytes(Encoding.PEM))
    key.write_bytes(_key(pair))
    return certificate, key


def _key(pair: KeyPair, encoding: Encoding = Encoding.PEM, phrase: bytes = b"") -> bytes:
    encryption = BestAvailableEncryption(phrase) if phrase else NoEncryption()
    return pair.key.private_bytes(encoding, PrivateFormat.PKCS8, encryption)


@pytest.mark.parametrize(
    "saved",
    [
        lambda pem: b"\xef\xbb\xbf" + pem,
        lambda pem: pem.decode().encode("utf-16"),
        lambda pem: pem.replace(b"\n", b"\r\n"),
        lambda pem: pem.replace(b"\n", b"\r"),
        lambda pem: "Schl\u00fcssel\n".encode("latin-1") + pem,
    ],
    ids=[
        "byte-order mark",
        "UTF-16",
        "line ends of Windows",
        "carriage returns",
        "a comment in Latin-1",
    ],
)
def test_common_encodings_and_line_endings_are_accepted(
    files: tuple[Path, Path], saved: Callable[[bytes], bytes]
) -> None:
    for path in files:
        path.write_bytes(saved(path.read_bytes()))
    load_key_pair_files(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), *files)
    assert client_context(file=files[0]).cert_store_stats()["x509"] == 1


def test_the_key_may_be_in_the_certificate_file(files: tuple[Path, Path]) -> None:
    certificate, key = files
    certificate.write_bytes(key.read_bytes() + certificate.read_bytes())
    load_key_pair_files(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), certificate, None)


def test_an_unusable_file_is_named_with_the_fix(files: tuple[Path, Path], pair: KeyPair) -> None:
    certificate, key = files
    good = {path: path.read_bytes() for path in files}
    other = authority("another", now=datetime.now(UTC), days=2)
    for path, content, expected in (
        (key, _key(pair, phrase=b"secret"), f"{key}: the key is encrypted.*openssl pkey -in"),
        (key, _key(pair, Encoding.DER), f"{key}: it is in DER form: openssl pkey -inform der"),
        (key, _key(other), f"{key} is not the key of {certificate}"),
        (certificate, good[certificate][:-40], f"{certificate}: the file is truncated"),
        (certificate, good[key], f"{certificate}: it holds no certificate in PEM form"),
        (certificate, b"", f"{certificate}: it holds no certificate in PEM form"),
    ):
        path.write_bytes(content)
        with pytest.raises(ssl.SSLError, match=expected):
            load_key_pair_files(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), certificate, key)
        path.write_bytes(good[path])


def test_a_system_without_files_in_memory_loads_a_key_pair(files, monkeypatch):
    monkeypatch.delattr(os, "memfd_create", raising=False)
    monkeypatch.setattr("kvstore.base.system_calls.c_library", lambda: None)
    with memory_file("any") as path:
        assert path is None
    load_key_pair_files(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), *files)
