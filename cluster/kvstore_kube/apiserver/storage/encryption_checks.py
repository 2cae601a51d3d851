"""Warns in the log of an encryption configuration that is valid, but does not fit the cluster."""

import logging
from collections import Counter
from collections.abc import AsyncIterator, Iterable
from dataclasses import dataclass

from kvstore_kube.apiserver.storage.encryption import FLAG, Undecryptable
from kvstore_kube.apiserver.storage.store import RpcError, Store, Stored
from kvstore_kube.kube_api.resource import Resource

logger = logging.getLogger(__name__)

_PAGE = 500


@dataclass(frozen=True, slots=True)
class EncryptionChecks:
    """Compares the configuration of `store` with the served resources and the stored objects."""

    store: Store
    resources: Iterable[Resource]
    root: str

    def warn_of_unknown_resources(self) -> None:
        """A misspelled name leaves the resource that was meant in clear."""
        served = ((resource.group, resource.plural) for resource in self.resources)
        for warning in self.store.encryption.unknown_resources(served):
            logger.warning("%s: %s", FLAG, warning)

    async def after_reload(self) -> None:
        """Also warn of each key that is in use, but no longer configured."""
        self.warn_of_unknown_resources()
        counts: Counter[str] = Counter()
        examples: dict[str, str] = {}
        try:
            async for stored in self._stored():
                try:
                    self.store.encryption.decrypt(stored.key, stored.value)
                except Undecryptable as error:
                    counts[error.reason] += 1
                    examples.setdefault(error.reason, stored.key)
        except RpcError as failure:
            logger.warning("cannot check that the reloaded keys read every object: %s", failure)
        for reason, count in counts.items():
            logger.warning(
                "%s (and %d more) is %s; reads fail until the key is configured again",
                examples[reason],
                count - 1,
                reason,
            )

    async def _stored(self) -> AsyncIterator[Stored]:
        """Read the store, since the watch cache does not know how its objects were encrypted."""
        start, end = self.root, self.root[:-1] + chr(ord(self.root[-1]) + 1)
        while True:
            page = await self.store.list(start, end, limit=_PAGE, decrypts=False)
            for stored in page.items:
                yield stored
            if not page.remaining:
                return
            start = f"{page.items[-1].key}\0"
