"""The asyncio client's iteration over a large range, page by page."""

from collections import deque
from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Self

from kvstore.base.errors import Code, FutureRevision, RequestRefused
from kvstore.client.errors import ClusterReplaced
from kvstore.client.operations import Get
from kvstore.client.paging import Pager
from kvstore.client.values import Header, KeyValue, RangeResult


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

    @property
    def header(self) -> Header:
        """The first page's header with `revision`, for a watch's `after`."""
        if self._pager.header is None:
            raise RuntimeError("the scan has read nothing yet: iterate over it first")
        return self._pager.header

    def __aiter__(self) -> Self:
        """Return the scan."""
        return self

    async def __anext__(self) -> KeyValue:
        """Return the next key.

        Raises:
            Compacted: `revision` has been compacted, possibly during the scan. Start a new one.
            ClusterReplaced: a `Compacted` for a cluster that was replaced during the scan.
        """
        while not self._page:
            if self._pager.is_done:
                raise StopAsyncIteration
            try:
                page = await self._read(self._pager.request())
            except FutureRevision as refusal:
                if self._pager.header is None:
                    raise
                now = (await self._read(replace(self._pager.request(), revision=0, limit=1))).header
                raise ClusterReplaced(now.cluster_id, min(now.revision, self.revision)) from refusal
            except RequestRefused as refusal:
                if refusal.code is not Code.RESOURCE_EXHAUSTED or not self._pager.shrink():
                    raise
            else:
                self._pager.received(page)
                self._page.extend(page.kvs)
        return self._page.popleft()
