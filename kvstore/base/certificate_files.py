"""Loads PEM certificates and keys more tolerantly than `ssl` does, and with better errors.

Files may contain comments or a byte-order mark, or be encoded in UTF-16. An error names the
unreadable part and how to fix it. There is never a prompt for a passphrase.
"""

import os
import re
import ssl
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from os import PathLike
from pathlib import Path

from kvstore.base.saved_text import encoding_of
from kvstore.base.system_calls import memory_file

_BLOCK = re.compile(rb"-----BEGIN ([A-Z0-9 ]+)-----.*?-----END \1-----", re.DOTALL)
_OPENSSL_ONLY_LABEL = b"TRUSTED CERTIFICATE"
_DER = b"\x30"
"""The first byte of every DER-encoded certificate and key."""


def pem_blocks(content: bytes, source: str, *, kind: bytes) -> list[bytes]:
    """Return the PEM blocks whose label ends with `kind`, such as `CERTIFICATE` or `PRIVATE KEY`.

    Raises:
        ssl.SSLError: there is no such block; the message says why.
    """
    if (encoding := encoding_of(content)) != "utf-8":
        content = content.decode(encoding, "replace").encode()
    if b"\n" not in content:
        content = content.replace(b"\r", b"\n")  # OpenSSL does not accept bare CR line endings
    blocks = [
        match[0]
        for match in _BLOCK.finditer(content)
        if match[1].endswith(kind) and match[1] != _OPENSSL_ONLY_LABEL
    ]
    if blocks:
        return blocks
    what = "private key" if kind.endswith(b"KEY") else "certificate"
    if content.startswith(_DER):
        tool = "pkey" if kind.endswith(b"KEY") else "x509"
        why = f"it is in DER form: openssl {tool} -inform der -in {source} -out {source}.pem"
    elif re.search(rb"-----BEGIN [A-Z0-9 ]*" + kind, content):
        why = "the file is truncated: the END line is missing"
    else:
        why = f"it holds no {what} in PEM form"
    raise _error(f"{source}: {why}")


def load_key_pair(
    context: ssl.SSLContext, *, certificate: bytes, key: bytes, sources: tuple[str, str]
) -> None:
    """Load a certificate chain and its key into `context`; `sources` names the two in errors.

    Raises:
        ssl.SSLError: either is unreadable, or the key does not match the certificate.
    """
    certificates = pem_blocks(certificate, sources[0], kind=b"CERTIFICATE")
    keys = pem_blocks(key, sources[1], kind=b"PRIVATE KEY")
    if b"ENCRYPTED" in keys[0]:
        raise _error(
            f"{sources[1]}: the key is encrypted, and passphrases are not supported; decrypt it "
            f"first: openssl pkey -in {sources[1]} -out {sources[1]}.plain"
        )
    with _file_of(b"\n".join((*certificates, keys[0], b""))) as path:  # `ssl` needs a path
        try:
            context.load_cert_chain(path)
        except ssl.SSLError as problem:
            if problem.reason == "KEY_VALUES_MISMATCH":
                raise _error(f"{sources[1]} is not the key of {sources[0]}") from problem
            raise _error(f"{sources[0]}, {sources[1]}: {problem}") from problem


def load_key_pair_files(
    context: ssl.SSLContext, certificate: str | PathLike[str], key: str | PathLike[str] | None
) -> None:
    """Load a certificate chain and its key from files; without `key`, one file holds both.

    Raises:
        OSError: a file is unreadable or invalid.
    """
    key = key or certificate
    load_key_pair(
        context,
        certificate=Path(certificate).read_bytes(),
        key=Path(key).read_bytes(),
        sources=(os.fspath(certificate), os.fspath(key)),
    )


def _error(text: str) -> ssl.SSLError:
    return ssl.SSLError(ssl.SSL_ERROR_SSL, text)


@contextmanager
def _file_of(content: bytes) -> Iterator[str]:
    """Yield the path of a private temporary file, in memory if the system supports that."""
    with ExitStack() as stack:
        path = stack.enter_context(memory_file("certificate"))
        if path is None:
            from tempfile import TemporaryDirectory  # noqa: PLC0415  # rarely needed

            path = str(Path(stack.enter_context(TemporaryDirectory()), "pair.pem"))
        Path(path).write_bytes(content)  # and closed, or Windows would not open it again
        yield path
