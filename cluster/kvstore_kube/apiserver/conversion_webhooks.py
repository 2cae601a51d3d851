"""Converts custom resources between versions by calling their conversion webhooks."""

import asyncio
from collections import OrderedDict
from collections.abc import Callable, Sequence

from kvstore_kube.apiserver.storage.codec import decode, encode, stored_bytes
from kvstore_kube.apiserver.storage.entries import Entry, slices
from kvstore_kube.apiserver.webhook_client import CallFailed, WebhookClient
from kvstore_kube.kube_api.crd import CustomResource
from kvstore_kube.kube_api.crd.conversion import ConversionFailed, converted, review
from kvstore_kube.kube_api.crd.shaping import custom_loaded
from kvstore_kube.kube_api.errors import internal
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at

TIMEOUT_S = 30.0
BATCH = 500
"""The maximum number of objects in one ConversionReview."""
CACHE_BYTES_MAX = 64 * 1024 * 1024


_CacheKey = tuple[str, int, str, int]
"""The object's key and revision, the target version, and the resource's serial.

The serial is included because another webhook may convert differently, and because revisions recur
after a restore.
"""


class Converter:
    """Calls conversion webhooks, and caches the results for stored objects."""

    def __init__(self, client: WebhookClient, new_uid: Callable[[], str]) -> None:
        self._client = client
        self._new_uid = new_uid
        self._cache: OrderedDict[_CacheKey, Entry] = OrderedDict()
        self._cache_bytes = 0
        self._locks: dict[str, asyncio.Lock] = {}
        """One lock per resource, so that concurrent readers find the first one's results cached."""

    async def objects(
        self, resource: CustomResource, objects: Sequence[JsonObject], api_version: str
    ) -> list[JsonObject]:
        """Convert objects to another version of the resource.

        Raises:
            ApiError: 500, the webhook failed.
        """
        result = list(objects)
        places = [at for at, obj in enumerate(result) if obj["apiVersion"] != api_version]
        if not resource.conversion:
            return [obj | {"apiVersion": api_version} for obj in result]
        for first in range(0, len(places), BATCH):
            batch = places[first : first + BATCH]
            responses = await self._call_webhook(
                resource, [result[at] for at in batch], api_version
            )
            for at, obj in zip(batch, responses, strict=True):
                result[at] = obj
        return result

    async def entries(self, resource: CustomResource, entries: Sequence[Entry]) -> list[Entry]:
        """Convert stored objects to the served version of `resource`.

        Raises:
            ApiError: see `objects`.
        """
        version, serial = resource.api_version, resource.serial
        async with self._locks.setdefault(resource.key_prefix, asyncio.Lock()):
            found = {
                entry: self._cache.get((entry.key, entry.revision, version, serial))
                for entry in entries
            }
            missing = [entry for entry, known in found.items() if known is None]
            stored = [
                custom_loaded(decode(entry.value), resource)
                async for part in slices(missing)
                for entry in part
            ]
            results = iter(await self.objects(resource, stored, version))
            async for part in slices(missing):
                for entry in part:
                    converted_entry = Entry(entry.key, stored_bytes(next(results)), entry.revision)
                    place = entry.key, entry.revision, version, serial
                    found[entry] = self._keep(converted_entry, place)
        return [known for known in found.values() if known is not None]

    def _keep(self, entry: Entry, place: _CacheKey) -> Entry:
        before = self._cache.pop(place, None)
        self._cache[place] = entry
        self._cache_bytes += len(entry.value) - (len(before.value) if before is not None else 0)
        while self._cache_bytes > CACHE_BYTES_MAX:
            _, oldest = self._cache.popitem(last=False)
            self._cache_bytes -= len(oldest.value)
        return entry

    async def _call_webhook(
        self, resource: CustomResource, objects: Sequence[JsonObject], api_version: str
    ) -> list[JsonObject]:
        webhook = object_at(resource.conversion, "webhook")
        try:
            request = review(
                self._new_uid(),
                api_version,
                objects,
                list_at(webhook, "conversionReviewVersions"),
            )
            body = await self._client.post(
                object_at(webhook, "clientConfig"), encode(request), timeout_s=TIMEOUT_S
            )
            return converted(request, body)
        except (CallFailed, ConversionFailed) as failure:
            before = f"{objects[0]['apiVersion']}, Kind={resource.kind}"
            raise internal(f"conversion webhook for {before} failed: {failure}") from None
