"""Reads a whole list page by page, as `kubectl get` and a starting informer do."""

import time

from kvstore.wire.pb import rpc_pb2
from kvstore_bench.drivers import Call, Conversation, Endpoint, Load, LoadFailed, own_client
from kvstore_bench.workload import Workload, call_of

TIMEOUT_S = 300.0


class Pages(Conversation):
    """Requests each page from the key after the end of the previous one."""

    def __init__(self, workload: Workload) -> None:
        request = workload.request(0)
        assert isinstance(request, rpc_pb2.RangeRequest)
        self._workload = workload
        self._request = request
        self._seen = 0

    def __next__(self) -> Call:
        if self._seen == self._workload.keys:
            raise StopIteration
        return call_of(self._request)

    def handle_response(self, call: Call, response: bytes) -> None:
        """Verify that the page is complete and in order."""
        del call
        page, keys = rpc_pb2.RangeResponse.FromString(response), self._workload
        left = keys.keys - self._seen
        size = min(left, self._request.limit)
        if (page.count, len(page.kvs), page.more) != (left, size, size < left):
            contents = f"{len(page.kvs)} of {page.count} keys"
            raise LoadFailed(f"a page has {contents} where {left} are left")
        last = page.kvs[-1].key
        self._seen += size
        if last != keys.key(self._seen - 1):
            raise LoadFailed(f"a page ends with {last!r}, not {keys.key(self._seen - 1)!r}")
        self._request.key = last + b"\0"
        if keys.at_one_revision:
            self._request.revision = page.header.revision


def read_pages(endpoint: Endpoint, workload: Workload) -> Load:
    """Read all keys of the workload; one operation is one page.

    Raises:
        LoadFailed: a page was wrong, or the list timed out.
    """
    started, cpu_started = time.perf_counter(), time.process_time()
    took_s = own_client.send_all(endpoint, Pages(workload), 1, TIMEOUT_S)
    return Load.of(
        [int(1e6 * seconds) for seconds in took_s],
        seconds=time.perf_counter() - started,
        driver="own",
        driver_cpu_s=time.process_time() - cpu_started,
        status_check="every page read",
    )
