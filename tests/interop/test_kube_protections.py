"""kube-apiserver passes our tests of the protection flags, and shares encrypted objects with us.

With `KVSTORE_RECORD=1`, its ciphertexts replace those that the unit tests decrypt.
"""

import base64
import json
import os
from pathlib import Path

import pytest

from kvstore.client import Client, prefix
from kvstore_kube.apiserver.request.negotiation import JSON, PROTOBUF
from kvstore_kube.kube_api.protobuf import MAGIC
from tests.e2e.kube.test_protections import *  # noqa: F403  # the tests, which get the `api` below
from tests.e2e.kube.test_protections import admin, protected_server, stand_in
from tests.support.clusters.process import KVSTORED, ClusterProcess, wait_until
from tests.support.kube.encryption import PROVIDERS, RECORDED, write_config
from tests.support.kube.real_apiserver import real_api_server

BINARIES = os.environ.get("KVSTORE_KUBERNETES", "")
PROGRAM = Path(BINARIES, "kube-apiserver")
pytestmark = [
    pytest.mark.skipif(not BINARIES, reason="run by tests/interop/scripts/kube_apiserver.sh"),
    pytest.mark.timeout(900),
]

SECRETS = "/api/v1/namespaces/default/secrets"
WIDGETS = "/apis/example.com/v1/widgets"
SCHEMA = {"openAPIV3Schema": {"type": "object"}}
DEFINITION = {
    "metadata": {"name": "widgets.example.com"},
    "spec": {
        "group": "example.com",
        "scope": "Cluster",
        "names": {"plural": "widgets", "kind": "Widget"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": SCHEMA}],
    },
}
DATA = {"password": "c2VzYW1l"}


@pytest.fixture(scope="module")
def api(tmp_path_factory):
    with protected_server(PROGRAM, tmp_path_factory.mktemp("protected")) as client:
        yield client


@pytest.mark.parametrize(
    ("provider", "media_type"),
    [*((provider, JSON) for provider in PROVIDERS), ("aescbc", PROTOBUF)],
)
def test_each_server_reads_what_the_other_has_encrypted(tmp_path, provider, media_type):
    file = write_config(tmp_path / "keys.json", f"secrets {provider}:one", f"*.* {provider}:two")
    kinds = ((SECRETS, "v1", "Secret"), (WIDGETS, "example.com/v1", "Widget"))
    with ClusterProcess(KVSTORED, 1) as store, Client(store.members[0].endpoint) as client:
        flags = [
            f"--etcd-servers=http://{store.members[0].endpoint}",
            f"--encryption-provider-config={file}",
            f"--storage-media-type={media_type}",
        ]
        with (
            real_api_server(PROGRAM, flags, tmp_path / "real") as real_port,
            real_api_server(stand_in(tmp_path), flags, tmp_path / "ours") as our_port,
        ):
            real, ours = admin(real_port), admin(our_port)
            real.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", DEFINITION)
            wait_until(
                lambda: all(s.request("GET", WIDGETS).code == 200 for s in (real, ours)),
                60,
                "the CRD is not served",
            )
            for writer, reader, name in ((real, ours, provider), (ours, real, "ours")):
                for path, version, kind in kinds:
                    sent = {"apiVersion": version, "kind": kind, "metadata": {"name": name}}
                    created = writer.create(
                        path, sent | ({"data": DATA} if kind == "Secret" else {})
                    )
                    assert reader.get(f"{path}/{name}") == created
                    assert created["metadata"] in [
                        item["metadata"] for item in reader.get(path)["items"]
                    ]
        stored = {kv.key.decode(): kv.value for kv in client.range(prefix("/registry/")).kvs}
    for key, value in stored.items():
        name = "one" if key.startswith("/registry/secrets/") else "two"
        is_clear = key.startswith(("/registry/kvstore.release", "/registry/ranges/"))
        header = f"k8s:enc:{provider}:v1:{name}:".encode()
        assert value.startswith((b"{", MAGIC) if is_clear else header), key
    if os.environ.get("KVSTORE_RECORD") and media_type == JSON:
        recorded = json.loads(RECORDED.read_text()) if RECORDED.exists() else {}
        for key in (key for key in stored if key.endswith(f"/{provider}")):
            recorded[key] = base64.b64encode(stored[key]).decode()
        RECORDED.write_text(f"{json.dumps(recorded, indent=1, sort_keys=True)}\n")
