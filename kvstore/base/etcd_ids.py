"""Member and cluster IDs, derived as etcd derives them.

The IDs of a new cluster depend only on its peer URLs and token, so every member computes the same
ones without contacting the others.
"""

import hashlib
from collections.abc import Iterable, Sequence

from kvstore.base.ids import ClusterId, MemberId

_STEM_BITS = 32


def member_id(peer_urls: Sequence[str], *, token: str, added_unix_s: int | None = None) -> MemberId:
    """Return the ID of the member with `peer_urls`, as etcd's `membership.NewMember` does.

    `added_unix_s` is when the member was added to a running cluster, or None for an initial member.
    """
    text = "".join(sorted(peer_urls)) + token
    if added_unix_s is not None:
        text += str(added_unix_s)
    return MemberId(_first_8_bytes(text.encode()))


def cluster_id(initial_members: Iterable[MemberId]) -> ClusterId:
    """Return the ID of the cluster with these initial members."""
    ids = b"".join(member.to_bytes(8, "big") for member in sorted(initial_members))
    return ClusterId(_first_8_bytes(ids))


def restored_cluster_id(derived: ClusterId, state: bytes) -> ClusterId:
    """Return the ID of a cluster that was restored to `state`, from a snapshot or a backup.

    It keeps the low half of the ID that its flags give, which is all that an emptied member knows.
    """
    return ClusterId(derived ^ (_first_8_bytes(state) >> _STEM_BITS << _STEM_BITS))


def may_be_restored_as(derived: ClusterId, actual: ClusterId) -> bool:
    """Whether `actual` is `derived`, or a `restored_cluster_id` of it."""
    return (derived ^ actual) % (1 << _STEM_BITS) == 0


def is_restored_in_place(earlier: int, later: int) -> bool:
    """Whether a restore with the same peer URLs and token has changed a cluster's ID."""
    return earlier != later and may_be_restored_as(ClusterId(earlier), ClusterId(later))


def _first_8_bytes(data: bytes) -> int:
    # Not for security: SHA-1 only makes the IDs that clients display equal to etcd's.
    return int.from_bytes(hashlib.sha1(data, usedforsecurity=False).digest()[:8], "big")
