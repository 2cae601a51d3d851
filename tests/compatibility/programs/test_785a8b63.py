"""Programs that were written for release 785a8b63. They may get warnings today."""

import asyncio
import dataclasses
import json
import os
import select
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from kvstore.check import Verdict, check
from kvstore.client import (
    EVERYTHING,
    AsyncClient,
    Client,
    Delete,
    Get,
    LeaseNotFound,
    Put,
    Txn,
    Version,
    prefix,
)
from kvstore.testing import Cluster, RecordingClient, SharedRecorder

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::RuntimeWarning")]


@pytest.fixture(scope="module")
def store() -> Iterator[Cluster]:
    with Cluster(1) as cluster:
        yield cluster


@pytest.fixture
def client(store: Cluster) -> Iterator[Any]:
    with store.client() as opened:
        opened.delete(EVERYTHING)
        yield opened


def new_recorder(client: Client) -> SharedRecorder:
    return SharedRecorder(start_revision=client.range("k").header.revision)


def ctl(store: Cluster, *words: str, given: str = "", **variables: str) -> str:
    program = Path(sys.executable).with_name("kvstorectl")
    flags = [] if variables else ["--endpoints", store.endpoints[0]]
    done = subprocess.run(
        [program, *flags, *words],
        input=given,
        env=os.environ | variables,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


# --- subclasses and wrappers


def test_a_subclass_has_attributes_of_any_name(store: Cluster) -> None:
    class Store(Client):
        __hash__ = None  # type: ignore[assignment]  # as in a dataclass

        def __init__(self, endpoints: list[str]) -> None:
            super().__init__(endpoints)
            own = {"endpoints": endpoints, "clock": time.time, "timeout_s": None, "key_prefix": "a"}
            for name, value in (own | {"lock": threading.Lock(), "namespace": "a"}).items():
                setattr(self, name, value)

    endpoints = list(store.endpoints)
    with Store(endpoints) as mine:
        mine.put("k", "v")
        assert mine.within(5).range("k").count == 1
        assert vars(mine)["endpoints"] is endpoints


class Wrapper:
    """Delegates everything."""

    def __init__(self, client: Client) -> None:
        self.inner = client

    def __getattr__(self, name: str) -> Any:
        return getattr(self.inner, name)


class Tracer:
    """Delegates calls, and notes their names."""

    def __init__(self, client: Client) -> None:
        self.inner = client
        self.calls: list[str] = []

    def __getattr__(self, name: str) -> Any:
        def traced(*arguments: Any, **options: Any) -> Any:
            self.calls.append(name)
            return getattr(self.inner, name)(*arguments, **options)

        return traced


@pytest.mark.parametrize("has_revisions", [True, False])
@pytest.mark.parametrize("wrap", [Wrapper, Tracer])
def test_a_wrapper_is_recorded(client: Client, wrap: Any, has_revisions: bool) -> None:
    recorder, wrapper = new_recorder(client), wrap(client)
    recording = RecordingClient(wrapper, recorder, "ann", has_revisions=has_revisions)
    recording.grant(60, lease_id=7)
    recording.put("a", "1", lease=7)
    recording.put("b", "2", previous=True)
    nested = Txn([Version("b") == 1], [Delete("b", previous=True)])
    recording.txn([Version("a") == 1], [Put("c", "3"), Get(prefix("a")), nested])
    assert recording.get("b") is None
    assert recording.keep_alive_once(7) == 60
    assert recording.time_to_live(7).granted_ttl_s == 60
    recording.revoke(7)
    with pytest.raises(LeaseNotFound):
        recording.put("a", "4", lease=7)
    recording.compact(recording.delete("c").header.revision)
    assert not recording.range(EVERYTHING).kvs

    report = check(recorder.history())

    assert report.verdict is Verdict.HOLDS, report.text
    assert len(recorder.history().operations) == 12
    assert recording.client is wrapper
    assert wrap is Wrapper or wrapper.calls.count("put") == 3


@pytest.mark.parametrize("has_revisions", [True, False])
@pytest.mark.parametrize("read", ["get", "range"])
def test_a_stale_cache_is_caught(
    store: Cluster, client: Client, read: str, has_revisions: bool
) -> None:
    class Caching(Client):
        cached: Any = None

        def range(self, keys: Any, **options: Any) -> Any:
            if self.cached is None:
                self.cached = super().range(keys, **options)
            return self.cached

    recorder = new_recorder(client)
    with Caching(store.endpoints) as mine:
        recording: Any = RecordingClient(mine, recorder, "ann", has_revisions=has_revisions)
        for value in "12":
            recording.put("k", value)
            getattr(recording, read)("k")
        assert recording.client.cached is mine.cached is not None
    assert check(recorder.history()).verdict is Verdict.VIOLATED


# --- calls and results


def test_a_range_result_has_four_fields(client: Client) -> None:
    for result in (client.range("k"), client.range("k", count_only=True)):
        assert list(dataclasses.asdict(result)) == ["header", "kvs", "more", "count"]


def test_get_returns_the_first_key_of_a_range(client: Any) -> None:
    client.txn(success=[Put("jobs/1", "a"), Put("jobs/2", "b")])
    assert client.get(prefix("jobs/")).key == b"jobs/1"


def test_a_lease_is_checked_after_its_block(client: Client) -> None:
    with client.lease(60) as lease:
        client.put("k", "v", lease=lease.lease_id)
    lease.check()


def test_a_client_is_used_after_close(client: Client) -> None:
    for value in (b"1", b"2"):
        client.close()
        with client.watch("k") as watch, client.lease(60) as lease:
            client.put("k", value, lease=lease.lease_id)
            assert next(iter(watch)).kv.value == value
        assert next(client.snapshot())


def test_an_asyncio_client_is_closed_in_one_event_loop_and_used_in_the_next(store: Cluster) -> None:
    client = AsyncClient(store.endpoints)

    async def put() -> int:
        try:
            return (await client.put("k", "v")).header.revision
        finally:
            await client.close()

    assert asyncio.run(put()) < asyncio.run(put()) < asyncio.run(put())


@pytest.mark.parametrize("target", ["ipv4:{0}", "dns:{0}", "ipv4:{0},{0}"])
def test_an_endpoint_is_a_grpc_target(store: Cluster, target: str) -> None:
    with Client([target.format(store.endpoints[0])]) as client:
        client.put("k", "v")


def test_a_program_starts_before_its_store(store: Cluster) -> None:
    def relay_late() -> None:  # a member's own start takes too long on a busy machine
        time.sleep(3.2)
        door.listen()
        host, port = store.endpoints[0].split(":")
        with door.accept()[0] as near, socket.create_connection((host, int(port))) as far:
            while data := (source := select.select([near, far], [], [])[0][0]).recv(65536):
                (far if source is near else near).sendall(data)

    with socket.socket() as door, ThreadPoolExecutor() as pool:
        door.bind(("127.0.0.1", 0))
        door.settimeout(10)
        pool.submit(relay_late)
        with Client(f"127.0.0.1:{door.getsockname()[1]}") as client:
            client.get("k")


# --- pipelines


def test_an_export_passes_through_a_json_tool(store: Cluster, client: Client) -> None:
    pairs = {b"app/\xfe": b"text", b"app/a": b"\xff\x00", b"app/b": b"base64:/wA="}
    client.txn(success=[Put(key, value) for key, value in pairs.items()])
    content = json.loads(ctl(store, "export", "app/", "--format", "json"))
    assert content["app/a"] == "base64:/wA="
    client.delete(EVERYTHING)

    ctl(store, "import", "-", given=json.dumps(content | {"added": "base64:/g=="}))

    assert {kv.key: kv.value for kv in client.range(EVERYTHING).kvs} == pairs | {b"added": b"\xfe"}


def test_concatenated_yaml_is_imported(store: Cluster, client: Client) -> None:
    ctl(store, "import", "-", "--format", "yaml", given="size: 1\nproxy: null\n" + "size: 2\n")
    assert [kv.value for kv in client.range(EVERYTHING).kvs] == [b"null", b"2"]


def test_a_profile_has_keys_of_its_own(store: Cluster, tmp_path: Path) -> None:
    profile = tmp_path / "profile.json"
    profile.write_text(json.dumps({"endpoints": store.endpoints[0], "owner": {"team": "a"}}))
    assert ctl(store, "put", "k", "v", KVSTORECTL_PROFILE=str(profile)) == "OK\n"
