"""Chooses a revision bump with which a restored cluster reuses no revision. No I/O."""

from kvstore.backup.ancestry import Ancestry
from kvstore.backup.names import Chain


def sufficient_bump(ancestry: Ancestry, source: Chain, revision: int, requested: int) -> int:
    """Return `requested`, or the multiple of it that takes `revision` beyond the whole target.

    A multiple, so that members which are restored one by one get the same result although the
    target has grown a little.
    """
    if not requested:
        return 0
    highest = max(history.last_revision for history in ancestry.histories)
    if highest == ancestry.history_of(source).last_revision and highest < revision + requested:
        return requested
    # Clients have seen more than the target. `requested` was chosen to cover that as well.
    needed = highest + (requested + 1) // 2 - revision
    return -(-needed // requested) * requested
