"""Counts the pages that a real member reads, for the calls of ordinary gRPC stubs.

Every page that is read is compared with its entry in the table of checksums, so a table that counts
its lookups sees them all, also in compiled modules. The C kernel reads that table as a buffer, so
it is switched off for counting.
"""

import asyncio
from array import array
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from struct import Struct

from kvstore import kernel
from kvstore.backend.freelist import FIRST_PAGE
from kvstore.wire.http2.frames import DATA, FRAME_HEADER_BYTES, RST_STREAM, frame
from tests.support.rpc.hot_path import HotPath

_PAGE_HEADER = Struct("<10xHI")
"""The flags of a page of LMDB, and for an overflow page how many belong to its value."""
_OVERFLOW = 0x04
_SPARE_PAGES = 1 << 16
"""So that a commit does not replace the table with a longer one."""
_ITERATIONS_MAX = 100_000
_CANCEL = (8).to_bytes(4)


class _CountingSums(array):
    def __getitem__(self, number):
        if isinstance(number, int):
            self.reads[number] += 1
        return super().__getitem__(number)


class _Stream:
    """The responses of a streaming call."""

    def __init__(self, messages, cancel):
        self._messages = messages
        self.cancel = cancel

    def __iter__(self):
        return self._messages


class PageMeter:
    """A member in this process, and a blocking `grpc.Channel` to it."""

    def __init__(self, directory):
        async def started():
            path = HotPath(directory)
            await path.start()
            return path

        self._runner = asyncio.Runner()
        self._path = self._runner.run(started())
        self._backend = self._path.member.machine.backend
        self._file = self._backend._checks.file
        self.page_bytes = self._file._size

    def close(self):
        self._runner.run(self._path.close())
        self._runner.close()

    def value_ends(self):
        """Return the last page of each value that has several; only loading the value reads it."""
        self._backend.commit_shared()
        free, ends, number = self._file.last.freelist.free(), set(), FIRST_PAGE
        while number < self._file.last.freelist.pages:
            start = number * self.page_bytes
            flags, pages = _PAGE_HEADER.unpack(self._file._map[start : start + _PAGE_HEADER.size])
            pages = pages if flags == _OVERFLOW and not free[number] else 1
            number += pages
            if pages > 1:
                ends.add(number - 1)
        return ends

    @contextmanager
    def counting(self) -> Iterator[Counter[int]]:
        """Count how often the Python model reads each page, the commit of any writes included."""
        self._backend.commit_shared()
        sums = _CountingSums("I", self._file._sums + array("I", [0]) * _SPARE_PAGES)
        sums.reads = Counter()
        self._use(sums, None)
        try:
            yield sums.reads
            self._backend.commit_shared()
            assert self._file._sums is sums
        finally:
            self._use(array("I", self._file._sums), kernel.native)

    @contextmanager
    def forbidding(self, pages, native):
        """Read with this kernel, and make these pages look damaged, so that reading one fails."""
        right, wrong = self._file._sums, array("I", self._file._sums)
        for number in pages:
            wrong[number] ^= 1
        self._use(wrong, native)
        try:
            yield
        finally:
            self._use(right, kernel.native)

    def _use(self, sums, native):
        file = self._file
        file._sums, file.native, file.for_kernel = sums, native, (file._map, sums, file._size)

    # --- `grpc.Channel`

    def unary_unary(self, path, request_serializer, response_deserializer, **_):
        call = self.stream_stream(path, request_serializer, response_deserializer)

        def unary(request, timeout):
            (response,) = call([request], timeout)
            return response

        return unary

    def unary_stream(self, path, request_serializer, response_deserializer, **_):
        call = self.stream_stream(path, request_serializer, response_deserializer)
        return lambda request, timeout: call([request], timeout)

    def stream_stream(self, path, request_serializer, response_deserializer, **_):
        def call(requests, _timeout):
            stream, member = self._path._next_stream, self._path
            *others, last = map(request_serializer, requests)
            # Further messages go between the headers and the last one, which ends the stream.
            data = member.requests(path, [last])
            headers_end = FRAME_HEADER_BYTES + int.from_bytes(data[:3])
            earlier = b"".join(frame(DATA, 0, stream, len(m).to_bytes(5) + m) for m in others)
            self._send(data[:headers_end] + earlier + data[headers_end:])
            messages = map(response_deserializer, self._messages(stream))
            return _Stream(messages, lambda: self._send(frame(RST_STREAM, 0, stream, _CANCEL)))

        return call

    def _send(self, data):
        async def send():
            self._path.connection.data_received(data)

        self._runner.run(send())

    def _messages(self, stream):
        member, body = self._path, bytearray()
        for _ in range(_ITERATIONS_MAX):
            self._runner.run(self._iterate())
            received = member._responses(bytes(member.socket.received)).get(stream)
            member.socket.received.clear()
            if received is None:
                continue
            body += received.body
            while len(body) >= 5 and len(body) >= (end := 5 + int.from_bytes(body[1:5])):
                yield bytes(body[5:end])
                del body[:end]
            if "grpc-status" in received.headers:
                assert received.headers["grpc-status"] == "0", received.headers
                return
        raise AssertionError("the call does not end")

    async def _iterate(self):
        assert self._path._failure is None, self._path._failure
        self._path.scheduler.end_round()
        await asyncio.sleep(0)
