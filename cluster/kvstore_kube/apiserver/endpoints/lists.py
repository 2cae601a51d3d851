"""Renders and sends a list in slices, so that a long one holds up no other request."""

import asyncio
from collections import deque
from collections.abc import Sequence

from aiohttp import web

from kvstore_kube.apiserver.endpoints.presenter import Presenter
from kvstore_kube.apiserver.endpoints.responses import describe, formatted, wants_indented
from kvstore_kube.apiserver.registry.reading import ListMeta
from kvstore_kube.apiserver.storage.codec import encode
from kvstore_kube.apiserver.storage.entries import Entry, slices

SENT_AT_ONCE_BYTES = 256 * 1024
_YAML_COST = 16
"""How many times more it costs to write an object as YAML than to decode and shape it."""
_PLACEHOLDER = "kvstore/items"


class SlicedResponse(web.StreamResponse):
    """A response whose body is complete, and is sent after the filters have seen it."""

    def __init__(self, pieces: Sequence[bytes]) -> None:
        super().__init__()
        self.pieces = deque(pieces)
        self.content_length = sum(map(len, pieces))

    async def write_eof(self, data: bytes = b"") -> None:
        """Send the body, no faster than the client reads it."""
        while self.pieces:
            sent_bytes = 0
            while self.pieces and sent_bytes < SENT_AT_ONCE_BYTES:
                sent_bytes += len(self.pieces[0])
                await self.write(self.pieces.popleft())
            await asyncio.sleep(0)
        await super().write_eof(data)


async def list_response(
    request: web.BaseRequest, presenter: Presenter, entries: Sequence[Entry], meta: ListMeta
) -> web.StreamResponse:
    """Return the response with a list of objects."""
    pieces = await _pieces(request, presenter, entries, meta)
    is_long = sum(map(len, pieces)) > SENT_AT_ONCE_BYTES and request.method != "HEAD"
    response = SlicedResponse(pieces) if is_long else web.Response(body=b"".join(pieces))
    describe(response, presenter.form)
    return response


async def _pieces(
    request: web.BaseRequest, presenter: Presenter, entries: Sequence[Entry], meta: ListMeta
) -> list[bytes]:
    """Return the bytes that formatting the whole list would give."""
    form = presenter.form
    envelope, field = presenter.envelope(meta)
    if not entries:
        return [formatted(request, encode(envelope), form)]
    # A list of two placeholders shows what the format puts before, between and after the items.
    placeholder = _PLACEHOLDER.encode() if form.is_yaml else encode(_PLACEHOLDER)
    before, between, after = formatted(request, encode({"items": [_PLACEHOLDER] * 2}), form).split(
        placeholder
    )
    head, _, tail = formatted(request, encode(envelope | {field: [_PLACEHOLDER]}), form).rpartition(
        placeholder
    )
    is_compact = not form.is_yaml and not wants_indented(request)

    def yaml_cost(entry: Entry) -> int:
        return presenter.cost(entry) and entry.size * _YAML_COST

    pieces: list[bytes] = []
    async for part in slices(entries, yaml_cost if form.is_yaml else presenter.cost):
        items = presenter.items(part)
        if not is_compact:
            items = formatted(request, b'{"items":[%b]}' % items, form)[len(before) : -len(after)]
        pieces.append((between if pieces else head) + items)
    return [*pieces, tail]
