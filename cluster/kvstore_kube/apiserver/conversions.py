"""Converts custom resources between versions by calling their conversion webhooks."""

import asyncio
from collections import OrderedDict
from collections.abc import Callable, Sequence

from kvstore_kube.apiserver.endpoints.wire_form import decode, encode, stored_bytes
from kvstore_kube.apiserver.storage.watch_cache import Entry
from kvstore_kube.apiserver.webhook_client import CallFailed, WebhookClient
from kvstore_kube.kube_api.crd import CustomResource
from kvstore_kube.kube_api.crd.conversion import ConversionFailed, converted, review
from kvstore_kube.kube_api.errors import internal
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at

TIMEOUT_S = 30.0
BATCH = 500
"""The maximum number of objects in one ConversionReview."""
KEPT_BYTES_MAX = 64 * 1024 * 1024


_Place = tuple[str, int, str, int]
"""The object's key and revision, the target version, and the CRD's generation.

The generation is included because a different webhook may convert differently.
"""


class Converter:
    """Calls conversion webhooks, and caches the results for stored objects."""

    def __init__(self, client: WebhookClient, draw_uid: Callable[[], str]) -> None:
        self._client = client
        self._draw_uid = draw_uid
        self._kept: OrderedDict[_Place, Entry] = OrderedDict()
        self._kept_bytes = 0
        self._turns: dict[str, asyncio.Lock] = {}
        """One lock per resource, so that concurrent readers find the first one's results cached."""

    async def objects(
        self, resource: CustomResource, objects: Sequence[JsonObject], api_version: str
    ) -> list[JsonObject]:
        """Convert objects to another version of the resource.

        Raises:
            ApiError: 500, the webhook failed.
        """
        made = list(objects)
        places = [at for at, obj in enumerate(made) if obj["apiVersion"] != api_version]
        if not resource.conversion:
            return [obj | {"apiVersion": api_version} for obj in made]
        for first in range(0, len(places), BATCH):
            batch = places[first : first + BATCH]
            answers = await self._asked(resource, [made[at] for at in batch], api_version)
            for at, obj in zip(batch, answers, strict=True):
                made[at] = obj
        return made

    async def entries(self, resource: CustomResource, entries: Sequence[Entry]) -> list[Entry]:
        """Convert stored objects to the served version of `resource`.

        Raises:
            ApiError: see `objects`.
        """
        version, generation = resource.api_version, resource.generation
        async with self._turns.setdefault(resource.key_prefix, asyncio.Lock()):
            found = {
                entry: self._kept.get((entry.key, entry.revision, version, generation))
                for entry in entries
            }
            missing = [entry for entry, known in found.items() if known is None]
            stored = [decode(entry.value) for entry in missing]
            made = await self.objects(resource, stored, version)
            for entry, obj in zip(missing, made, strict=True):
                converted_entry = Entry(entry.key, stored_bytes(obj), entry.revision)
                place = entry.key, entry.revision, version, generation
                found[entry] = self._keep(converted_entry, place)
        return [known for known in found.values() if known is not None]

    def _keep(self, entry: Entry, place: _Place) -> Entry:
        before = self._kept.pop(place, None)
        self._kept[place] = entry
        self._kept_bytes += len(entry.value) - (len(before.value) if before is not None else 0)
        while self._kept_bytes > KEPT_BYTES_MAX:
            _, oldest = self._kept.popitem(last=False)
            self._kept_bytes -= len(oldest.value)
        return entry

    async def _asked(
        self, resource: CustomResource, objects: Sequence[JsonObject], api_version: str
    ) -> list[JsonObject]:
        webhook = object_at(resource.conversion, "webhook")
        try:
            asked = review(
                self._draw_uid(),
                api_version,
                objects,
                list_at(webhook, "conversionReviewVersions"),
            )
            body = await self._client.post(
                object_at(webhook, "clientConfig"), encode(asked), timeout_s=TIMEOUT_S
            )
            return converted(asked, body)
        except (CallFailed, ConversionFailed) as failure:
            before = f"{objects[0]['apiVersion']}, Kind={resource.kind}"
            raise internal(f"conversion webhook for {before} failed: {failure}") from None
