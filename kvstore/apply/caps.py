"""All caps, and the leases that count toward those of users; see docs/internals/caps.md.

META "caps/u" SHA-256(user) -> kvstorepb.Cap
META "caps/l" lease id (8)  -> SHA-256(user), if the user had a cap on leases at the grant
"""

from collections import Counter
from hashlib import sha256
from typing import Final

from kvstore.apply.prefix_caps import PREFIX_BYTES_MAX, PrefixCaps
from kvstore.auth import AuthStore, Identity
from kvstore.auth.identity import ROOT_ROLE
from kvstore.backend.backend import Reader, WriteTxn
from kvstore.backend.schema import Tree
from kvstore.base.errors import CapExceeded, InvalidCap, RootNotLimited, UserNotFound
from kvstore.base.ids import LeaseId
from kvstore.base.key_range import prefix_end
from kvstore.lease.lease_keys import encode_id
from kvstore.wire.pb.rate_limits_pb2 import Cap

_USERS: Final = b"caps/u"
_LEASES: Final = b"caps/l"


def maxima_of(cap: Cap) -> dict[str, int]:
    """Return the maxima that are set, by their units. A cap without any is a removal."""
    of_user = {"leases": cap.leases, "watchers": cap.watchers}
    maxima = {**of_user, "keys": cap.keys, "bytes": cap.size_bytes}
    return {unit: maximum for unit, maximum in maxima.items() if maximum}


class Caps:
    """The caps of users and prefixes. Methods raise before they write anything."""

    def __init__(self, txn: Reader, auth: AuthStore) -> None:
        self._auth = auth
        self.prefixes = PrefixCaps(txn)
        self.by_user = {cap.user: cap for cap in map(Cap.FromString, _values(txn, _USERS))}
        self.lease_counts = Counter(_values(txn, _LEASES))
        """By the digest of the user's name; never 0."""

    def replace(self, txn: WriteTxn, cap: Cap) -> None:
        """Set a cap, or remove it if it has no maximum.

        Raises:
            InvalidCap, TooManyCaps, UserNotFound, RootNotLimited: in this order.
        """
        units = set(maxima_of(cap))
        is_prefix = cap.HasField("prefix") and len(cap.prefix) <= PREFIX_BYTES_MAX
        if is_prefix and units <= {"keys", "bytes"}:
            self.prefixes.replace(txn, cap.prefix, cap.keys, cap.size_bytes)
        elif not cap.user or not units <= {"leases", "watchers"}:
            raise InvalidCap
        elif not self._auth.has_user(cap.user):
            raise UserNotFound
        elif not units:
            self.remove_user(txn, cap.user)
        elif self._auth.has_role(cap.user, ROOT_ROLE):
            raise RootNotLimited
        else:
            cap.DiscardUnknownFields()
            self.by_user[cap.user] = cap
            record = cap.SerializeToString(deterministic=True)
            txn.put(Tree.META, _USERS + _digest(cap.user), record)

    def remove_user(self, txn: WriteTxn, user: str) -> None:
        """Remove a user's cap. Its leases stay counted under its name until they end."""
        if self.by_user.pop(user, None) is not None:
            txn.delete(Tree.META, _USERS + _digest(user))

    def leases_of(self, user: str) -> int:
        """Return the number of leases that count toward a user's cap."""
        return self.lease_counts[_digest(user)]

    def check_watcher(self, user: str, watchers: int) -> None:
        """Raise CapExceeded unless a user who has `watchers` on this member may have another."""
        cap = self._in_force(user)
        if cap is not None and 0 < cap.watchers <= watchers:
            raise CapExceeded.of("user", user.encode(), f"{cap.watchers} watchers on each member")

    def check_lease(self, user: str) -> bool:
        """Raise CapExceeded unless a user may have another lease; return whether it will count."""
        cap = self._in_force(user)
        if cap is None or not cap.leases:
            return False
        if self.leases_of(user) >= cap.leases:
            raise CapExceeded.of("user", user.encode(), f"{cap.leases} leases")
        return True

    def add_lease(self, txn: WriteTxn, lease: LeaseId, user: str) -> None:
        """Count a new lease toward a user's cap."""
        owner = _digest(user)
        self.lease_counts[owner] += 1
        txn.put(Tree.META, _LEASES + encode_id(lease), owner)

    def remove_lease(self, txn: WriteTxn, lease: LeaseId) -> None:
        """Stop counting a lease that has ended, if it counted."""
        address = _LEASES + encode_id(lease)
        owner = txn.get(Tree.META, address)
        if owner is not None:
            txn.delete(Tree.META, address)
            self.lease_counts[owner] -= 1
            if not self.lease_counts[owner]:
                del self.lease_counts[owner]

    def _in_force(self, user: str) -> Cap | None:
        """Return a user's cap, unless authentication is off or the user has the root role."""
        cap = self.by_user.get(user)
        if cap is None or self._auth.is_root(Identity(user, self._auth.revision)):
            return None
        return cap


def _digest(user: str) -> bytes:
    return sha256(user.encode()).digest()


def _values(txn: Reader, prefix: bytes) -> list[bytes]:
    return [value for _, value in txn.scan(Tree.META, prefix, prefix_end(prefix))]
