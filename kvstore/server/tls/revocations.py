"""Loads certificate revocation lists (CRLs).

OpenSSL rejects every certificate once a CRL has expired, so a file that was not renewed would take
the cluster down. CRLs are therefore checked outside OpenSSL, at the end of the handshake. An
expired CRL stays in effect, with a warning in the log.
"""

import datetime
import logging
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Self

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes

logger = logging.getLogger(__name__)

_PEM = re.compile(rb"-----BEGIN X509 CRL-----.*?(?:-----END X509 CRL-----|\Z)", re.DOTALL)


class Revoked(frozenset[int]):
    """The serial numbers of revoked certificates.

    A leaf certificate is revoked if its number is among them, as in etcd.
    """

    _with_issuer: frozenset[tuple[x509.Name, int]]

    @classmethod
    def of(cls, lists: Iterable[x509.CertificateRevocationList]) -> Self:
        """Collect the entries of these CRLs."""
        return cls._of_entries(
            frozenset((crl.issuer, entry.serial_number) for crl in lists for entry in crl)
        )

    def joined(self, other: Self) -> Self:
        """Return the entries of both."""
        return self._of_entries(self._with_issuer | other._with_issuer)

    @classmethod
    def _of_entries(cls, entries: frozenset[tuple[x509.Name, int]]) -> Self:
        revoked = cls(serial for _, serial in entries)
        revoked._with_issuer = entries
        return revoked

    def includes_ca(self, der: bytes) -> bool:
        """Whether a CA certificate with a listed serial number was revoked by its own issuer.

        Many CAs start their serial numbers at the same value. By the number alone, revoking one
        client could lock out all clients of an intermediate CA, or of the root.
        """
        try:
            ca = x509.load_der_x509_certificate(der)
            is_listed = (ca.issuer, ca.serial_number) in self._with_issuer
        except (ValueError, x509.InvalidVersion):
            return True  # the issuer cannot be compared, so the serial number decides
        return is_listed and not _is_root(ca)


def lists_in(content: bytes) -> list[x509.CertificateRevocationList]:
    """Parse several CRLs in PEM or, as etcd expects, one in DER.

    Raises:
        ValueError: `content` is neither.
    """
    lists = [x509.load_pem_x509_crl(block) for block in _PEM.findall(content)]
    return lists or [x509.load_der_x509_crl(content)]


def revoked_serials(file: str, ca_file: str, *, now: datetime.datetime) -> Revoked:
    """Load the CRLs in a file that a trusted CA has signed.

    Raises:
        OSError: a file is unreadable.
        ValueError: the file is not a CRL, or no CA in `ca_file` has signed it.
    """
    content = Path(file).read_bytes()
    try:
        lists = lists_in(content)
        trusted = x509.load_pem_x509_certificates(Path(ca_file).read_bytes())
        signed = [crl for crl in lists if any(_has_signed(each, crl) for each in trusted)]
        if not signed:
            raise ValueError(f"the CRL is not signed by any CA in {ca_file}")  # noqa: TRY301  # gets the same prefix as other errors
    except ValueError as problem:
        raise ValueError(f"{file}: {problem}") from problem
    for crl in lists:
        if crl not in signed:
            logger.warning(
                "ignoring a CRL that no trusted CA has signed",
                extra={"file": file, "issuer": crl.issuer.rfc4514_string()},
            )
        elif crl.next_update_utc is not None and crl.next_update_utc < now:
            logger.warning(
                "the CRL has expired; newer revocations may be missing",
                extra={"file": file, "since": crl.next_update_utc.isoformat()},
            )
    return Revoked.of(signed)


def _is_root(ca: x509.Certificate) -> bool:
    """Whether a CA is self-signed.

    After a key rollover, a CA may merely share its issuer's name.
    """
    try:
        if isinstance(ca.signature_hash_algorithm, hashes.SHA1 | hashes.MD5):
            return ca.issuer == ca.subject  # too weak to verify; OpenSSL allows it in roots only
        ca.verify_directly_issued_by(ca)
    except (ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm):
        return False
    return True


def _has_signed(ca: x509.Certificate, crl: x509.CertificateRevocationList) -> bool:
    if ca.subject != crl.issuer:
        return False
    try:
        return crl.is_signature_valid(ca.public_key())  # type: ignore[arg-type]
    except (TypeError, UnsupportedAlgorithm):
        return False
