"""Operation counters for a keyspace's metrics."""

from dataclasses import dataclass


@dataclass(slots=True)
class Counts:
    """Numbers of operations, including those inside transactions."""

    puts: int = 0
    put_bytes: int = 0
    """The total size of the keys and values that were put."""
    deletes: int = 0
    """Delete operations, whether or not they deleted anything."""
    ranges: int = 0
    txns: int = 0
    """Transactions with more than one operation."""
    leases_granted: int = 0
    leases_revoked: int = 0
    leases_expired: int = 0

    @property
    def operations(self) -> int:
        """The sum of puts, deletes and ranges."""
        return self.puts + self.deletes + self.ranges

    def add(self, more: "Counts") -> None:
        """Add the counts of one apply transaction."""
        self.puts += more.puts
        self.put_bytes += more.put_bytes
        self.deletes += more.deletes
        self.ranges += more.ranges
        self.txns += more.txns
        self.leases_granted += more.leases_granted
        self.leases_revoked += more.leases_revoked
        self.leases_expired += more.leases_expired
