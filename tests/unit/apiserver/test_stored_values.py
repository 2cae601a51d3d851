"""Stored values that are protobuf, or whose encryption key is gone."""

import asyncio
import base64
import gzip
from functools import partial
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from kvstore.base.clock import SystemClock
from kvstore.wire.pb import rpc_pb2
from kvstore_kube.apiserver.storage import encryption, encryption_checks
from kvstore_kube.apiserver.storage.codec import Unreadable, as_json, decode, stored_bytes
from kvstore_kube.apiserver.storage.store import Store
from kvstore_kube.apiserver.storage.watch_cache import WatchCache
from kvstore_kube.cli import history, object_history
from kvstore_kube.kube_api import protobuf
from kvstore_kube.kube_api.resource import Kind
from kvstore_kube.kube_api.schema import schema_of
from tests.support.kube.encryption import PROVIDERS, write_config
from tests.support.readme import ROOT

RECORDING = ROOT / "tests/conformance/recorded/kube_apiserver_1_33.txt.gz"
KEY = "/registry/secrets/default/s"
SECRET = {
    "apiVersion": "v1",
    "kind": "Secret",
    "metadata": {"name": "s", "creationTimestamp": "2026-01-02T03:04:05Z"},
    "data": {"x": "MQ=="},
    "type": "Opaque",
}


class Client:
    """Reads `values`, by key."""

    def __init__(self):
        self.values = {}

    async def range(self, keys, *, limit=None, **_):
        found = [
            SimpleNamespace(key=key.encode(), value=value, mod_revision=1)
            for key, value in sorted(self.values.items())
            if (key == keys if isinstance(keys, str) else key.encode() >= keys.start)
        ]
        return SimpleNamespace(
            kvs=found[:limit], count=len(found), header=SimpleNamespace(cluster_id=1, revision=1)
        )


@pytest.fixture
def client():
    return Client()


@pytest.fixture
def store_with(client, tmp_path):
    def store(*rules):
        keys = encryption.Encryption(write_config(tmp_path / "keys.json", *rules))
        return Store(client, clock=SystemClock(), encryption=keys)

    return store


def sealed(kind, raw):
    return protobuf.sealed(protobuf.Envelope("v1", kind, raw))


@pytest.mark.parametrize("provider", ["identity", *(f"{name}:one" for name in PROVIDERS)])
async def test_protobuf_is_read_as_json(client, store_with, provider):
    store = store_with(f"secrets {provider}")
    raw = protobuf.encode(SECRET, schema_of(Kind("", "v1", "Secret")))
    client.values[KEY] = stored = store.encryption.encrypt(KEY, sealed("Secret", raw))
    assert decode((await store.get(KEY)).value) == SECRET
    assert WatchCache(store, root="/registry/").entry(KEY, stored, 1).decoded() == SECRET


@pytest.mark.slow
def test_everything_that_a_kube_apiserver_has_stored_is_read():
    kinds = set()
    for line in gzip.decompress(RECORDING.read_bytes()).decode().splitlines():
        method, _, request = line.partition(" ")
        if not method.endswith("Txn"):
            continue
        for operation in rpc_pb2.TxnRequest.FromString(base64.b64decode(request)).success:
            key, value = operation.request_put.key.decode(), operation.request_put.value
            if value.startswith(protobuf.MAGIC):
                obj = decode(as_json(key, value))
                assert key.endswith(obj["metadata"].get("name", ""))
                kinds.add(obj["kind"])
    assert kinds >= {"Namespace", "Service", "Lease", "RangeAllocation"}


def test_the_bitmap_of_node_ports_is_read_from_protobuf(store_with):
    raw = protobuf.encoded_field(2, b"30000-32767") + protobuf.encoded_field(3, b"\x05")
    read = store_with("secrets identity").readable
    found = decode(read("/registry/ranges/servicenodeports", sealed("RangeAllocation", raw)))
    assert (found["range"], found["data"]) == ("30000-32767", "BQ==")


@pytest.mark.parametrize("stored", [sealed("Novelty", b""), sealed("Secret", b"\n\x7f"), b"k8s\0"])
def test_undecodable_protobuf_names_its_key_and_does_not_stop_the_cache(store_with, stored):
    entry = WatchCache(store_with("secrets identity"), root="/registry/").entry(KEY, stored, 1)
    entry.check_key()
    with pytest.raises(Unreadable, match=rf"{KEY} .* --storage-media-type=application/json"):
        entry.decoded()


async def test_a_reload_that_drops_a_key_in_use_warns(
    client, store_with, tmp_path, monkeypatch, caplog
):
    monkeypatch.setattr(encryption, "RELOAD_EVERY_S", 0)
    monkeypatch.setattr(encryption_checks, "_PAGE", 2)
    store = store_with("secrets aesgcm:old,unused")
    for key in (f"{KEY}{number}" for number in range(3)):
        client.values[key] = store.encryption.encrypt(key, stored_bytes(SECRET))
    write_config(tmp_path / "keys.json", "secrets aesgcm:new")

    async def check():
        await encryption_checks.EncryptionChecks(store, (), "/registry/").after_reload()
        raise asyncio.CancelledError

    with pytest.raises(asyncio.CancelledError):
        await store.encryption.keep_reloading(check)
    (warning,) = (record.message for record in caplog.records if record.levelname == "WARNING")
    assert warning.startswith(f'{KEY}0 (and 2 more) is encrypted with the aesgcm key "old"')


def test_history_and_diff_mark_a_revision_whose_key_is_gone(store_with, monkeypatch):
    value = stored_bytes(SECRET)
    old = store_with("secrets aesgcm:old").encryption.encrypt(KEY, value)
    read = partial(store_with("secrets aesgcm:new").readable, KEY)
    stored = {3: value, 2: old, 1: value}
    versions = [object_history.Version(at, partial(read, stored[at])) for at in stored]
    monkeypatch.setattr(object_history, "read", lambda *_: versions)

    def run(command, *flags):
        result = CliRunner().invoke(command, ["secret", "s", "--endpoints=127.0.0.1:1", *flags])
        assert "kvstorectl del" not in result.output
        return result.exit_code, result.output.splitlines()

    code, rows = run(history.history)
    assert (code, [row[0] for row in rows]) == (0, ["3", "2", "1"])
    assert rows[1].startswith('2\tencrypted with the aesgcm key "old"')
    code, lines = run(history.diff)
    assert (code, "+  x: MQ==" in lines) == (0, True)
    assert lines[0].startswith('revision 2 is left out: it is encrypted with the aesgcm key "old"')
    code, lines = run(history.diff, "--revision=2")
    assert (code, lines[0].startswith("Error: revision 2 is encrypted")) == (1, True)
