"""Counts the operations on a keyspace, for its metrics."""

from dataclasses import dataclass


@dataclass(slots=True)
class Counts:
    """Operations, including those inside transactions."""

    puts: int = 0
    put_bytes: int = 0
    """Of keys and values."""
    deletes: int = 0
    """Deletions asked for, whether or not there was anything to delete."""
    ranges: int = 0
    txns: int = 0
    """Transactions of more than one operation."""
    leases_granted: int = 0
    leases_revoked: int = 0
    leases_expired: int = 0

    @property
    def operations(self) -> int:
        """Puts, deletes and ranges together."""
        return self.puts + self.deletes + self.ranges

    def add(self, more: "Counts") -> None:
        """Add the counts of one turn."""
        self.puts += more.puts
        self.put_bytes += more.put_bytes
        self.deletes += more.deletes
        self.ranges += more.ranges
        self.txns += more.txns
        self.leases_granted += more.leases_granted
        self.leases_revoked += more.leases_revoked
        self.leases_expired += more.leases_expired
