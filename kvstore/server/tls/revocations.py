"""Revocation lists: which certificates of an authority no longer count.

OpenSSL refuses everybody once a list is out of date, and a cluster would stand still because a file
was not renewed. So the list is checked here, after the handshake and before a byte is read. An
outdated list still counts; the log warns of it.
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
        """Return all that these lists revoke."""
        entries = frozenset((crl.issuer, one.serial_number) for crl in lists for one in crl)
        revoked = cls(serial for _, serial in entries)
        revoked._with_issuer = entries
        return revoked

    def includes_ca(self, der: bytes) -> bool:
        """Whether the issuer of this CA certificate, whose number is listed, has revoked it.

        Many CAs count from the same number. Going by the number alone, revoking one client could
        lock out all clients of a CA, or of the root.
        """
        try:
            ca = x509.load_der_x509_certificate(der)
            is_listed = (ca.issuer, ca.serial_number) in self._with_issuer
        except (ValueError, x509.InvalidVersion):
            return True  # its issuer cannot be compared, so the number decides
        return is_listed and not _is_root(ca)


def revoked_serials(file: str, authorities: str, *, now: datetime.datetime) -> Revoked:
    """Return what a file revokes: lists in PEM or, as etcd's own are, one in DER.

    Raises:
        OSError: a file cannot be read.
        ValueError: it is no list, or none of `authorities` has signed it.
    """
    content = Path(file).read_bytes()
    try:
        lists = [x509.load_pem_x509_crl(block) for block in _PEM.findall(content)]
        lists = lists or [x509.load_der_x509_crl(content)]
        trusted = x509.load_pem_x509_certificates(Path(authorities).read_bytes())
        signed = [found for found in lists if any(_has_signed(each, found) for each in trusted)]
        if not signed:
            raise ValueError(f"none of the authorities in {authorities} has signed it")  # noqa: TRY301 - one text for every reason
    except ValueError as problem:
        raise ValueError(f"{file}: {problem}") from problem
    for found in lists:
        if found not in signed:
            logger.warning(
                "a revocation list is ignored: no trusted CA has signed it",
                extra={"file": file, "issuer": found.issuer.rfc4514_string()},
            )
        elif found.next_update_utc is not None and found.next_update_utc < now:
            logger.warning(
                "the revocation list is out of date: newer revocations are not known",
                extra={"file": file, "since": found.next_update_utc.isoformat()},
            )
    return Revoked.of(signed)


def _is_root(ca: x509.Certificate) -> bool:
    """Whether a CA has signed itself. One that has changed its key only has its issuer's name."""
    try:
        if isinstance(ca.signature_hash_algorithm, hashes.SHA1 | hashes.MD5):
            return ca.issuer == ca.subject  # too weak to verify; OpenSSL allows it in roots only
        ca.verify_directly_issued_by(ca)
    except (ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm):
        return False
    return True


def _has_signed(authority: x509.Certificate, found: x509.CertificateRevocationList) -> bool:
    if authority.subject != found.issuer:
        return False
    try:
        return found.is_signature_valid(authority.public_key())  # type: ignore[arg-type]
    except (TypeError, UnsupportedAlgorithm):
        return False
