"""The record of the certificates that a TLS directory's CA has issued and revoked. No I/O.

A renewal overwrites a certificate's file, but the earlier certificate stays valid. Only this record
still has its serial number, which a revocation needs.
"""

import json
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Self

if TYPE_CHECKING:
    from cryptography import x509


@dataclass(frozen=True, slots=True, kw_only=True)
class Issued:
    """One certificate."""

    name: str
    """Its file's name, without `.pem`."""
    user: str
    """The common name of a client's certificate; empty if it has none, or is a member's."""
    serial: int
    expires: datetime
    is_adopted: bool = False
    """Whether it was found in the directory, so that it may have unrecorded predecessors."""

    @classmethod
    def of(cls, name: str, certificate: "x509.Certificate", *, is_adopted: bool = False) -> Self:
        """Return the entry for a certificate in the file `name`."""
        from kvstore.server.tls.certificates import names_in

        names = names_in(certificate)
        return cls(
            name=name,
            user="" if names.hosts else names.common_name,
            serial=certificate.serial_number,
            expires=certificate.not_valid_after_utc,
            is_adopted=is_adopted,
        )


class TlsIndex:
    """All known certificates, in the order in which they were recorded."""

    def __init__(self, entries: Iterable[Issued] = (), revoked: Iterable[int] = ()) -> None:
        self._entries = {(entry.name, entry.serial): entry for entry in entries}
        self.revoked = set(revoked)
        """Serial numbers. One that was revoked and replaced before the index began has no entry."""

    @property
    def entries(self) -> list[Issued]:
        """All certificates. One that was found under two file names has two entries."""
        return list(self._entries.values())

    def add(self, entry: Issued) -> None:
        """Record a certificate, unless it is already recorded."""
        self._entries.setdefault((entry.name, entry.serial), entry)

    def named(self, name: str) -> list[Issued]:
        """Return the certificates with this file name, and those that log in as this user."""
        return [entry for entry in self.entries if name and name in (entry.name, entry.user)]

    def to_json(self) -> str:
        """Return the text of the index file."""
        stored = [
            {
                "name": entry.name,
                "user": entry.user,
                "serial": f"{entry.serial:X}",
                "expires": entry.expires.isoformat(),
                "adopted": entry.is_adopted,
            }
            for entry in self.entries
        ]
        revoked = [f"{serial:X}" for serial in sorted(self.revoked)]
        return json.dumps({"certificates": stored, "revoked": revoked}, indent=2) + "\n"

    @classmethod
    def from_json(cls, text: str) -> Self:
        """Parse the text of the index file.

        Raises:
            ValueError: it is malformed.
        """
        try:
            content = json.loads(text)
            entries = (
                Issued(
                    name=str(stored["name"]),
                    user=str(stored["user"]),
                    serial=int(stored["serial"], 16),
                    expires=datetime.fromisoformat(stored["expires"]).astimezone(UTC),
                    is_adopted=bool(stored["adopted"]),
                )
                for stored in content["certificates"]
            )
            return cls(entries, (int(serial, 16) for serial in content["revoked"]))
        except (KeyError, TypeError) as problem:
            raise ValueError(f"a field is missing or malformed: {problem}") from problem
