"""An unexpected exception fails only the request that caused it."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterator, Sequence
from pathlib import Path

import pytest

from kvstore.apply import deferred
from kvstore.base import fast_paths
from kvstore.base.errors import Code, KeyspaceDamaged, RequestFailed
from kvstore.mvcc import ReadView
from kvstore.rpc.header import ResponseHeaders
from kvstore.rpc.http.endpoints import HttpRoutes
from kvstore.rpc.http.health_checks import HealthChecks
from kvstore.rpc.services import auth, kv, range_stream
from kvstore.server.net.listener import Connection
from kvstore.wire.pb import rpc_pb2
from tests.support.fast_paths import needs_fast_paths
from tests.support.rpc.fake_calls import FakeStreamCall
from tests.support.rpc.hot_path import CallResponse, ClientSocket, HotPath

KV = "/etcdserverpb.KV/"
HASH_KV, HASH = "/etcdserverpb.Maintenance/HashKV", "/etcdserverpb.Maintenance/Hash"
KEYS = 600
PUT = rpc_pb2.PutRequest(key=b"new", value=b"v").SerializeToString()
ALL = rpc_pb2.RangeRequest(key=b"\0", range_end=b"\0")
NOW = rpc_pb2.RangeRequest(key=b"000001", serializable=True, limit=1)
READ = rpc_pb2.TxnRequest(success=[rpc_pb2.RequestOp(request_range=ALL)])
WRITE_AND_READ = rpc_pb2.TxnRequest(
    success=[*READ.success, rpc_pb2.RequestOp(request_put=rpc_pb2.PutRequest(key=b"new"))]
)


def broken(*_: object, **__: object) -> None:
    raise ValueError("unexpected error")


def broken_after_a_slice(*_: object, **__: object) -> Iterator[list[bytes]]:
    yield [b"x"]
    raise ValueError("unexpected error")


FAULTS = [
    ("Range", rpc_pb2.RangeRequest(key=b"000001", revision=5), ReadView, "range_slices", broken),
    ("Range", ALL, ReadView, "range_slices", broken),
    ("Range", ALL, ReadView, "range_slices", broken_after_a_slice),
    ("Range", ALL, deferred, "range_tail", broken),
    ("Range", NOW, ReadView, "short_range", broken),
    ("RangeStream", ALL, ReadView, "range_slices", broken),
    ("RangeStream", ALL, ReadView, "range_slices", broken_after_a_slice),
    ("RangeStream", ALL, range_stream, "range_query", broken),
    ("Txn", READ, kv, "read_txn", broken),
    ("Txn", WRITE_AND_READ, ReadView, "checked_range_slices", broken_after_a_slice),
    ("DeleteRange", rpc_pb2.DeleteRangeRequest(key=b"a"), ResponseHeaders, "field", broken),
]
if fast_paths.ARE_ON:
    FAULTS += [
        ("Range", rpc_pb2.RangeRequest(key=b"000001"), ReadView, "key_value", broken),
        ("Put", rpc_pb2.PutRequest(key=b"a"), ResponseHeaders, "fields", broken),
        ("Put", rpc_pb2.PutRequest(key=b"a", value=b"b"), ResponseHeaders, "fields", broken),
    ]


def run(directory: Path, test: Callable[[HotPath], Awaitable[None]]) -> None:
    async def main() -> None:
        member = HotPath(directory)
        await member.start()
        try:
            puts = [rpc_pb2.PutRequest(key=b"%06d" % n, value=b"v" * 100) for n in range(KEYS)]
            await member.calls(KV + "Put", [put.SerializeToString() for put in puts])
            await test(member)
            assert member.member.failure is None
            assert member.member.keyspace.readers == 0
        finally:
            await member.close()

    asyncio.run(main())


def status(response: CallResponse) -> int:
    return int(response.headers["grpc-status"])


def test_any_exception_in_a_handler_fails_its_request(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    async def test(member: HotPath) -> None:
        for rpc, request, owner, name, fault in FAULTS:
            caplog.clear()
            raw = request.SerializeToString()
            with monkeypatch.context() as patch:
                patch.setattr(owner, name, fault)
                (failed,) = await member.calls(KV + rpc, [raw])
            what = f"{rpc} with a broken {name}"
            assert status(failed) == Code.INTERNAL, what
            causes = [record for record in caplog.records if record.levelno >= logging.ERROR]
            assert [record.exc_info is not None for record in causes] == [True], what
            (again,) = await member.calls(KV + rpc, [raw])
            assert status(again) == Code.OK, what

    run(tmp_path, test)


def test_damage_is_named_with_a_code_on_which_clients_fail_over(tmp_path, monkeypatch):
    def damaged(*_, **__):
        raise KeyspaceDamaged("page 7 has a wrong checksum")

    async def test(member):
        monkeypatch.setattr(ReadView, "range_slices", damaged)
        (failed,) = await member.calls(KV + "Range", [ALL.SerializeToString()])
        assert status(failed) == Code.UNAVAILABLE
        assert "damage" in failed.headers["grpc-message"]

    run(tmp_path, test)


def test_a_hashing_failure_gets_an_error_response(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def test(member: HotPath) -> None:
        raw = rpc_pb2.AuthUserAddRequest(name="u", password="p").SerializeToString()
        with monkeypatch.context() as patch:
            patch.setattr(auth, "encode_hash", broken)
            (failed,) = await member.calls("/etcdserverpb.Auth/UserAdd", [raw])
        (again,) = await member.calls("/etcdserverpb.Auth/UserAdd", [raw])
        assert [status(failed), status(again)] == [Code.INTERNAL, Code.OK]

    run(tmp_path, test)


def test_a_failing_http_endpoint_gets_an_error_response(tmp_path: Path) -> None:
    async def test(member: HotPath) -> None:
        def metrics() -> bytes:
            raise ValueError("unexpected error")

        routes = HttpRoutes(member.member, HealthChecks(member.member), metrics, dict, None)
        member.listener._http = routes.handle
        http = Connection(member.listener)
        http.connection_made(socket := ClientSocket())
        http.data_received(b"GET /metrics HTTP/1.1\r\nhost: a\r\n\r\n")
        await asyncio.sleep(0)
        assert socket.received.startswith(b"HTTP/1.1 500 ")
        http.connection_lost(None)

    run(tmp_path, test)


def test_a_write_error_on_one_connection_does_not_block_responses_on_another(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def test(member: HotPath) -> None:
        failing, ended = Connection(member.listener), list[bool]()
        failing.connection_made(socket := ClientSocket())
        socket.cut_off = lambda: ended.append(True)
        monkeypatch.setattr(failing, "flush", broken)
        member.listener.flush_soon(failing)
        (response,) = await member.calls(KV + "Put", [PUT])
        assert status(response) == Code.OK
        assert ended == [True]
        failing.connection_lost(None)

    run(tmp_path, test)


def test_a_write_succeeds_even_if_publishing_to_watchers_fails(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def test(member: HotPath) -> None:
        ended: list[Exception] = []
        member.node.hub.open(FakeStreamCall(), ended.append)
        monkeypatch.setattr(member.node.hub, "publish", broken)
        (response,) = await member.calls(KV + "Put", [PUT])
        assert status(response) == Code.OK
        assert member.member.keyspace.revision == KEYS + 2
        assert [*map(type, ended)] == [RequestFailed]

    run(tmp_path, test)


def test_a_failed_hash_releases_its_view(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(member: HotPath) -> None:
        for path, name in ((HASH_KV, "hash_kv"), (HASH, "hash_all")):
            with monkeypatch.context() as patch:
                patch.setattr(ReadView, name, broken_after_a_slice)
                (failed,) = await member.calls(path, [b""])
            assert status(failed) == Code.INTERNAL
            assert member.member.keyspace.readers == 0

    run(tmp_path, test)


@needs_fast_paths
def test_an_unreadable_key_does_not_fail_reads_of_other_keys(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    stored = ReadView.key_values

    def key_values(view: ReadView, keys: Sequence[bytes]) -> list[bytes | None]:
        if b"000001" in keys:
            raise ValueError("a damaged page")
        return stored(view, keys)

    async def test(member: HotPath) -> None:
        monkeypatch.setattr(ReadView, "key_values", key_values)
        requests = [rpc_pb2.RangeRequest(key=b"%06d" % n).SerializeToString() for n in range(3)]
        responses = await member.calls(KV + "Range", requests)
        assert [*map(status, responses)] == [Code.OK, Code.INTERNAL, Code.OK]

    run(tmp_path, test)
