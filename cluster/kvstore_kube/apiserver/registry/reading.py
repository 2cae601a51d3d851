"""Get and list, served from the watch cache or, for past revisions, from the store."""

import base64
import binascii
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

import msgspec

from kvstore_kube.apiserver.context import READ_TIMEOUT_S
from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.selecting import Selection
from kvstore_kube.apiserver.registry.versions import served_entries
from kvstore_kube.apiserver.request.options import ListOptions
from kvstore_kube.apiserver.storage.entries import Entry, slices
from kvstore_kube.apiserver.storage.store import Compacted, FutureRevision, Page
from kvstore_kube.apiserver.storage.watch_cache import CacheBehind
from kvstore_kube.kube_api.errors import (
    CONTINUE_EXPIRED,
    ApiError,
    bad_request,
    expired,
    too_large_resource_version,
)
from kvstore_kube.kube_api.objects import JsonObject

STORE_PAGE = 500
TOKEN_CHARS_MAX = 4096
FORMAT = "meta.k8s.io/v1"
LIST_TOO_OLD = "The resourceVersion for the provided list is too old."
RESTORED = "too old resource version: the store was restored since"
INCONSISTENT = -1
"""The revision in a continue token that resumes at the latest state instead of a snapshot."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ListMeta:
    """The metadata of a list."""

    revision: int
    continue_token: str = ""
    remaining: int | None = None

    def to_json(self) -> JsonObject:
        """Return the ListMeta."""
        metadata: JsonObject = {"resourceVersion": str(self.revision)}
        if self.continue_token:
            metadata["continue"] = self.continue_token
        if self.remaining:
            metadata["remainingItemCount"] = self.remaining
        return metadata


@dataclass(frozen=True, slots=True)
class Listed:
    """A list, or a page of one."""

    entries: Sequence[Entry]
    meta: ListMeta


async def get(call: RegistryCall, revision: int | None) -> Entry:
    """Return an object in its latest state, or not older than `revision`.

    Raises:
        ApiError: 404; 504, the cache does not reach the revision.
    """
    cache = call.context.cache
    if revision is None:
        stored = await call.context.store.get(call.key)
        entry = None if stored is None else cache.shared(stored)
    else:
        await at_least(call, revision)
        entry = cache.get(call.key)
    if entry is None:
        raise call.not_found()
    return (await served_entries(call, [entry]))[0]


async def at_least(call: RegistryCall, revision: int) -> None:
    """Wait until the cache has `revision`; with 0, do not wait.

    Raises:
        ApiError: 410, it is from before a restore; 504, the cache does not reach it.
    """
    cache = call.context.cache
    if revision > cache.revision and await is_former(call, revision):
        raise expired(RESTORED)
    if not await cache.wait_until(revision, timeout_s=READ_TIMEOUT_S):
        raise too_large_resource_version(revision, cache.revision)


async def is_former(call: RegistryCall, revision: int) -> bool:
    """Return whether a client's revision is known to be from before a restore of the store."""
    cache = call.context.cache
    if cache.is_former(revision):  # unless another server is ahead of this one
        await cache.catch_up(timeout_s=READ_TIMEOUT_S)
    return cache.is_former(revision)


async def list_objects(call: RegistryCall, options: ListOptions, selection: Selection) -> Listed:
    """Return the selected objects of a collection, in the order of their keys.

    Raises:
        ApiError: 400, 410, 504.
    """
    prefix = call.context.prefix(
        call.resource, call.namespace if call.resource.is_namespaced else ""
    )
    if options.continue_token:
        if options.revision:
            raise bad_request("specifying resource version is not allowed when using continue")
        revision, start = read_token(options.continue_token)
        after = f"{prefix}{start}"
        if revision != INCONSISTENT:
            return await _from_store(call, options, selection, prefix, after, revision)
        await call.context.cache.catch_up(timeout_s=READ_TIMEOUT_S)
        return await _from_cache(call, options, selection, prefix, after)
    exact = options.match == "Exact" or (options.limit and not options.match)
    if options.revision and exact:
        return await _from_store(call, options, selection, prefix, prefix, options.revision)
    if options.revision is None:
        try:
            await call.context.cache.catch_up(timeout_s=READ_TIMEOUT_S)
        except CacheBehind as behind:
            # Fall back to the store, which is slower but consistent.
            return await _from_store(call, options, selection, prefix, prefix, behind.wanted)
    else:
        await at_least(call, options.revision)
    return await _from_cache(call, options, selection, prefix, prefix)


async def _from_cache(
    call: RegistryCall, options: ListOptions, selection: Selection, prefix: str, after: str
) -> Listed:
    cache = call.context.cache
    revision = cache.revision
    limit = 0 if options.revision == 0 else options.limit
    if selection.name is not None and (call.namespace or not call.resource.is_namespaced):
        entry = cache.get(f"{prefix}{selection.name}")
        known = await served_entries(call, [] if entry is None else [entry])
        return Listed(await filtered(known, selection, 0), ListMeta(revision=revision))
    entries = await served_entries(call, list(cache.range(prefix, after=after)))
    selected = await filtered(entries, selection, limit + 1 if limit else 0)
    if not limit or len(selected) <= limit:
        return Listed(selected, ListMeta(revision=revision))
    page = selected[:limit]
    remaining = None
    if selection.is_everything:
        remaining = len(entries) - limit
    token = token_of(revision, page[-1].key.removeprefix(prefix))
    return Listed(page, ListMeta(revision=revision, continue_token=token, remaining=remaining))


async def filtered(entries: Iterable[Entry], selection: Selection, limit: int) -> list[Entry]:
    """Return the first `limit` matching entries (0: all), yielding to the event loop at times."""
    if selection.is_everything:
        return list(entries)[: limit or None]
    found: list[Entry] = []
    async for part in slices(entries, selection.cost):
        for entry in filter(selection.selects, part):
            found.append(entry)
            if len(found) == limit:
                return found
    return found


async def _from_store(  # noqa: PLR0913, PLR0917  # the start key and the revision
    call: RegistryCall,
    options: ListOptions,
    selection: Selection,
    prefix: str,
    after: str,
    revision: int,
) -> Listed:
    if await is_former(call, revision):
        raise expired(RESTORED)
    found: list[Entry] = []
    while True:
        page = await _page(call, options, prefix, after, revision)
        entries = await served_entries(call, list(map(call.context.cache.shared, page.items)))
        found += await filtered(entries, selection, options.limit and options.limit - len(found))
        if found and len(found) == options.limit:
            last = found[-1]
            if remaining := page.remaining + len(entries) - entries.index(last) - 1:
                token = token_of(revision, last.key.removeprefix(prefix))
                count = remaining if selection.is_everything else None
                meta = ListMeta(revision=revision, continue_token=token, remaining=count)
                return Listed(found, meta)
        if not page.remaining:
            return Listed(found, ListMeta(revision=revision))
        after = page.items[-1].key + "\0"


async def _page(
    call: RegistryCall, options: ListOptions, prefix: str, after: str, revision: int
) -> Page:
    store = call.context.store
    end = prefix[:-1] + chr(ord(prefix[-1]) + 1)
    limit = STORE_PAGE if options.label_selector else min(options.limit or STORE_PAGE, STORE_PAGE)
    try:
        return await store.list(after, end, limit=limit, revision=revision)
    except Compacted:
        if not options.continue_token:
            raise expired(LIST_TOO_OLD) from None
        start = after.removeprefix(prefix)
        raise expired(CONTINUE_EXPIRED, continue_token=_token(INCONSISTENT, start)) from None
    except FutureRevision:
        current = await store.revision()
        raise too_large_resource_version(revision, current) from None


def token_of(revision: int, last: str) -> str:
    """Return the continue token that resumes after `last`, a key relative to the list's prefix.

    It has kube-apiserver's format, so either server accepts it.
    """
    return _token(revision, last + "\0")


def _token(revision: int, start: str) -> str:
    text = msgspec.json.encode(_Token(FORMAT, revision, start))
    return base64.urlsafe_b64encode(text).rstrip(b"=").decode()


def read_token(token: str) -> tuple[int, str]:
    """Return the revision and start key of a continue token.

    Raises:
        ApiError: 400, the token is invalid.
    """
    try:
        text = base64.urlsafe_b64decode(token[:TOKEN_CHARS_MAX] + "=" * (-len(token) % 4))
        parsed = msgspec.json.decode(text, type=_Token)
    except (ValueError, binascii.Error, msgspec.MsgspecError) as error:
        raise _bad_token(str(error)) from None
    if parsed.v != FORMAT:
        raise _bad_token(f"server does not recognize this encoded version {parsed.v}")
    if not parsed.start:
        raise _bad_token(f"encoded start key empty (version {FORMAT})")
    if not set(parsed.start.removeprefix("/").split("/")).isdisjoint(("", ".", "..")):
        raise _bad_token(parsed.start)
    if not parsed.rv or not INCONSISTENT <= parsed.rv < 1 << 63:
        raise _bad_token(f"incorrect encoded start resourceVersion (version {FORMAT})")
    return parsed.rv, parsed.start.removeprefix("/")


class _Token(msgspec.Struct):
    v: str
    rv: int
    start: str = ""


def _bad_token(why: str) -> ApiError:
    return bad_request(f"invalid continue token: continue key is not valid: {why}")
