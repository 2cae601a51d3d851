"""Periodically compacts the store's history. One API server performs each round.

Servers coordinate through a key in the store with kube-apiserver's protocol, so real ones can take
part. The server that wins a round compacts to the revision recorded in the previous round.
"""

import asyncio
import logging

from kvstore_kube.apiserver.storage.store import RpcError, Store

logger = logging.getLogger(__name__)


async def run(store: Store, *, every_s: float) -> None:
    """Compact every `every_s` seconds until cancelled; a failure waits for the next round."""
    version, recorded = 0, 0
    while True:
        await asyncio.sleep(every_s)
        try:
            version, recorded = await run_round(store, version, recorded)
        except RpcError as failure:
            logger.warning("compaction failed", extra={"failure": str(failure)})


async def run_round(store: Store, version: int, recorded: int) -> tuple[int, int]:
    """Attempt one round; return its number, and the revision to compact to in the next round.

    `version` and `recorded` are the previous round's results, or 0 for the first.
    """
    revision = await store.revision()
    is_ours, version, written = await store.claim_compaction(version, revision)
    if is_ours and recorded:
        await store.compact_to(recorded)
    return version, written
