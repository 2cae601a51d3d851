"""Decides which process gets the link when two claim to be the same member. No I/O.

Copies of a data directory have the same member ID and birth ID. Only their incarnations differ,
and only one of them is at the member's peer URL.
"""

from collections.abc import Container


def is_admitted(
    newcomer: int, *, linked: int | None, at_url: int | None = None, outcasts: Container[int] = ()
) -> bool:
    """Whether the incarnation `newcomer`, which has dialed this member, may have the link.

    `linked` is the incarnation that this member sends to, and `at_url` the one that has just
    responded at the peer URL. A link to a dead process times out, so its successor is admitted
    even if it cannot be dialed. That excludes `outcasts`, which were running while the URL led to
    another process.
    """
    return newcomer in {linked, at_url} or (linked is None and newcomer not in outcasts)
