"""Reads and writes PEM text, as Go's encoding/pem does."""

import base64
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from cryptography import x509

_LINE_LENGTH = 64


class PemBlock(NamedTuple):
    """One block of PEM text."""

    label: str
    has_headers: bool
    der: bytes

    def certificate(self) -> "x509.Certificate | None":
        """Parse the block and its extensions; None if it is not a certificate."""
        from cryptography import x509  # noqa: PLC0415  # slow to import

        try:
            certificate = x509.load_der_x509_certificate(self.der)
            _ = certificate.extensions
        except (
            ValueError,
            x509.InvalidVersion,
            x509.DuplicateExtension,
            x509.UnsupportedGeneralNameType,
        ):
            return None
        return certificate


def pem_blocks(text: str) -> Iterator[PemBlock]:
    """Yield the well-formed blocks. Like Go, skip all other text."""
    for part in f"\n{text}".split("\n-----BEGIN ")[1:]:
        first, *lines = (line.strip() for line in part.split("\n"))
        if not first.endswith("-----") or f"-----END {first}" not in lines:
            continue
        body = lines[: lines.index(f"-----END {first}")]
        encoded = [line for line in body if ":" not in line]
        try:
            der = base64.b64decode("".join(encoded).replace(" ", ""), validate=True)
        except ValueError:
            continue
        yield PemBlock(first.removesuffix("-----"), len(encoded) < len(body), der)


def certificates_text(certificates: Iterable[bytes]) -> bytes:
    """Encode DER certificates as PEM blocks, with no headers and nothing between them."""
    lines = []
    for der in certificates:
        encoded = base64.b64encode(der)
        lines.append(b"-----BEGIN CERTIFICATE-----")
        lines += [encoded[at : at + _LINE_LENGTH] for at in range(0, len(encoded), _LINE_LENGTH)]
        lines.append(b"-----END CERTIFICATE-----")
    return b"".join(line + b"\n" for line in lines)
