"""Long lists and hashes run on the scan worker, while the event loop serves other requests."""

import asyncio

import pytest

from kvstore import kernel
from kvstore.backend.damage import DAMAGED_FILE
from kvstore.backend.lmdb_file import DATA_FILE
from kvstore.base.errors import RequestHitDamage
from kvstore.member.scans import ScanWorker
from kvstore.mvcc import handoff
from kvstore.rpc import list_reply
from kvstore.wire.http2.frames import rst_stream_frame
from kvstore.wire.pb import rpc_pb2
from tests.support.rpc.hot_path import HotPath
from tests.support.rpc.kernel import built_kernel, use

pytestmark = pytest.mark.slow

PUT, RANGE = "/etcdserverpb.KV/Put", "/etcdserverpb.KV/Range"
HASH = "/etcdserverpb.Maintenance/HashKV"
EVERYTHING = rpc_pb2.RangeRequest(key=b"\0", range_end=b"\0").SerializeToString()
LONG_SCANS = pytest.mark.parametrize(("path", "message"), [(RANGE, EVERYTHING), (HASH, b"")])


class HeldWorker:
    """Runs no job until it is released."""

    def __init__(self):
        self.held = []
        self._is_released = False

    def submit(self, work, done):
        if self._is_released:
            asyncio.get_running_loop().call_soon(self._run, work, done)
        else:
            self.held.append((work, done))

    def release(self):
        self._is_released = True
        for job in self.held:
            self.submit(*job)

    def _run(self, work, done):
        try:
            outcome = work()
        except Exception as error:
            outcome = error
        done(outcome)


async def until(condition):
    for _ in range(100_000):
        if condition():
            return
        await asyncio.sleep(0)
    raise AssertionError("it never came")


@pytest.fixture
def run(tmp_path, monkeypatch):
    monkeypatch.setattr(kernel, "native", built_kernel())
    monkeypatch.setattr(handoff, "WORK_MAX", 200)
    monkeypatch.setattr(list_reply, "KEPT_BYTES_MAX", 10_000)

    async def main(test):
        member, worker = HotPath(tmp_path), HeldWorker()
        member.member.scans = ScanWorker(worker)
        await member.start()
        try:
            puts = [rpc_pb2.PutRequest(key=b"%06d" % n, value=b"v" * 900) for n in range(1500)]
            await member.calls(PUT, [put.SerializeToString() for put in puts])
            await test(member, worker)
        finally:
            await member.close()

    return lambda test: asyncio.run(main(test))


async def begin(member, worker, path, message):
    """Send a request, and wait until the worker has a call of its scan; return its stream."""
    stream = member._next_stream
    member.connection.data_received(member.requests(path, [message]))
    await until(lambda: worker.held)
    return stream


@LONG_SCANS
def test_a_write_is_served_during_a_scan_which_does_not_see_it(run, path, message):
    async def test(member, worker):
        backend = member.member.machine.backend
        use(backend, None)
        (expected,) = await member.calls(path, [message])
        assert not worker.held, "Python would only take the GIL from the loop"
        use(backend, built_kernel())

        member.socket.received.clear()
        stream = await begin(member, worker, path, message)
        put = rpc_pb2.PutRequest(key=b"001499").SerializeToString()
        member.connection.data_received(member.requests(PUT, [put]))
        await until(lambda: list(member._open_streams) == [stream])
        early = bytes(member.socket.received)
        worker.release()
        found = member._responses(early + await member.round(b""))[stream]

        kind = rpc_pb2.RangeResponse if path == RANGE else rpc_pb2.HashKVResponse
        responses = [kind.FromString(response.message) for response in (found, expected)]
        for response in responses:
            response.ClearField("header")
        assert responses[0] == responses[1]
        assert member.member.keyspace.readers == 0

    run(test)


@LONG_SCANS
def test_a_cancelled_scan_releases_its_view(run, path, message):
    async def test(member, worker):
        stream = await begin(member, worker, path, message)
        member.connection.data_received(rst_stream_frame(stream, 8))
        worker.release()
        await until(lambda: member.member.keyspace.readers == 0)
        assert member.member.failure is None

    run(test)


@LONG_SCANS
def test_damage_that_the_worker_finds_fails_the_request(run, path, message):
    async def test(member, worker):
        directory = member.member.machine.backend.directory
        await begin(member, worker, path, message)
        with (directory / DATA_FILE).open("r+b") as file:
            image = file.read()
            file.seek(0)
            file.write(image.replace(b"001400", b"001401"))
        worker.release()
        await until(lambda: member.member.keyspace.readers == 0)
        assert "wrong checksum" in (directory / DAMAGED_FILE).read_text()
        await until(lambda: RequestHitDamage.message.encode() in member.socket.received)

    run(test)
