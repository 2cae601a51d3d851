"""The asyncio client's iteration over a large range, page by page."""

from collections import deque
from collections.abc import Awaitable, Callable
from typing import Self

from kvstore.base.errors import Code, RequestRefused
from kvstore.client.operations import Get
from kvstore.client.paging import Pager
from kvstore.client.values import KeyValue, RangeResult


class AsyncScan:
    """An iterator of the keys of a range, in key order and all at one revision.

    It holds one page at a time. After `Unavailable`, iterating again continues where it stopped.
    """

    def __init__(self, read: Callable[[Get], Awaitable[RangeResult]], pager: Pager) -> None:
        self._read = read
        self._pager = pager
        self._page: deque[KeyValue] = deque()

    @property
    def revision(self) -> int:
        """The revision that is read. Unless one was given, it is 0 until the iteration starts."""
        return self._pager.revision

    def __aiter__(self) -> Self:
        """Return the scan."""
        return self

    async def __anext__(self) -> KeyValue:
        """Return the next key.

        Raises:
            Compacted: `revision` has been compacted, possibly during the scan. Start a new one.
        """
        while not self._page:
            if self._pager.is_done:
                raise StopAsyncIteration
            try:
                page = await self._read(self._pager.request())
            except RequestRefused as refusal:
                if refusal.code is not Code.RESOURCE_EXHAUSTED or not self._pager.shrink():
                    raise
            else:
                self._pager.received(page)
                self._page.extend(page.kvs)
        return self._page.popleft()
