"""Loads trusted CAs, by the same rules for servers and clients.

Every configured certificate is a trust anchor: an intermediate CA does not need its root, and a
server's own certificate can be trusted directly. This is Go's behavior, but not OpenSSL's default.
"""

import ssl
from os import PathLike
from pathlib import Path

from kvstore.base.certificate_files import pem_blocks


def client_context(
    *, file: str | PathLike[str] | None = None, pem: bytes | None = None
) -> ssl.SSLContext:
    """Return a client TLS context that trusts the given CAs; see `trust`.

    Raises:
        OSError: the CAs cannot be loaded.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    trust(context, file=file, pem=pem)
    return context


def trust(
    context: ssl.SSLContext,
    *,
    file: str | PathLike[str] | None = None,
    pem: bytes | None = None,
    purpose: ssl.Purpose = ssl.Purpose.SERVER_AUTH,
) -> None:
    """Make `context` trust the CAs in a PEM bundle, given as `file` or as bytes.

    With neither, it trusts the system's CAs for `purpose`. Text between certificates is ignored,
    since bundles may contain non-ASCII comments.

    Raises:
        OSError: the file is unreadable, or contains no certificate (ssl.SSLError).
    """
    # Python 3.13 requires extensions that Go does not, and that many CAs omit.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    if file:
        pem = Path(file).read_bytes()
    if pem is None:
        context.load_default_certs(purpose)
        return
    source = str(file or "the CA bundle")
    certificates = b"\n".join(pem_blocks(pem, source, kind=b"CERTIFICATE"))
    try:
        context.load_verify_locations(cadata=certificates.decode("ascii", "ignore"))
    except ssl.SSLError as problem:
        raise ssl.SSLError(ssl.SSL_ERROR_SSL, f"{source}: {problem}") from problem
