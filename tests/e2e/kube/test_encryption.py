"""Encryption at rest in a running API server: every way to read, rotation, and missing keys."""

import pytest
from click.testing import CliRunner

from kvstore.client import Client, prefix
from kvstore_kube.apiserver.storage.encryption import Encryption
from kvstore_kube.cli.kube import kube as command
from tests.support.clusters.process import KVSTORED, ClusterProcess, wait_until
from tests.support.kube.encryption import secret_of, write_config
from tests.support.kube.process import ApiServerDidNotStart, KubeClient, api_server

pytestmark = pytest.mark.slow

SECRETS = "/api/v1/namespaces/default/secrets"
MAPS = "/api/v1/namespaces/default/configmaps"
KEY = "/registry/secrets/default/s"
SECRET = {"metadata": {"name": "s"}, "data": {"x": "MQ=="}}
RELOAD = "--encryption-provider-config-automatic-reload"


@pytest.fixture
def store():
    with ClusterProcess(KVSTORED, 1) as cluster, Client(cluster.members[0].endpoint) as client:
        yield client


@pytest.fixture
def serving(store, tmp_path):
    def serve(*rules, flags=()):
        if rules:
            file = write_config(tmp_path / "keys.json", *rules)
            flags = (f"--encryption-provider-config={file}", *flags)
        return api_server(store.endpoints[0], tmp_path / "log", "--insecure", *flags)

    return serve


def test_keys_are_rotated_and_everything_stays_readable(store, serving, tmp_path):
    with serving() as url:
        created = KubeClient(url).create(SECRETS, SECRET)
    with serving("*.* aescbc:old") as url:
        api = KubeClient(url)
        assert api.request("PUT", f"{SECRETS}/s", created, dryRun="All").json == created
        assert store.get(KEY).value.startswith(b"{")
        rewritten = api.request("PUT", f"{SECRETS}/s", created).json
        assert store.get(KEY).value.startswith(b"k8s:enc:aescbc:v1:old:")
        assert api.request("PUT", f"{SECRETS}/s", rewritten).json == rewritten
        changed = api.patch(f"{SECRETS}/s", {"data": {"x": "Mg=="}})
    with serving("*.* secretbox:new aescbc:old", flags=["--emulated-version=1.36"]) as url:
        api = KubeClient(url)
        version = changed["metadata"]["resourceVersion"]
        for query in ({}, {"resourceVersion": version, "resourceVersionMatch": "Exact"}):
            assert [item["data"] for item in api.get(SECRETS, **query)["items"]] == [{"x": "Mg=="}]
        with api.watch(SECRETS, resourceVersion=created["metadata"]["resourceVersion"]) as events:
            api.patch(f"{SECRETS}/s", {})
            assert store.get(KEY).value.startswith(b"k8s:enc:secretbox:v1:new:")
            api.request("DELETE", f"{SECRETS}/s")
            seen = [next(events)["object"]["data"]["x"] for _ in range(4)]
        assert seen == ["MQ==", "Mg==", "Mg==", "Mg=="]

    def run(*words):
        return CliRunner().invoke(
            command, [*words, "secret", "s", "--endpoints", store.endpoints[0]]
        )

    keys = f"--encryption-provider-config={tmp_path}/keys.json"
    assert len(run("history", keys).output.splitlines()) == 5
    assert "-  x: MQ==\n+  x: Mg==\n" in run("diff", keys, f"--revision={version}").output
    assert 'the secretbox key "new", but --encryption-provider-config is not' in run("diff").output


def test_a_server_without_the_key_does_not_start_and_writes_nothing(store, serving):
    with serving("secrets aesgcm:old") as url:
        KubeClient(url).create(SECRETS, SECRET)
    before = store.range(prefix("/registry/")).kvs
    for rules, flags in (([], []), (["secrets aesgcm:new"], ["--emulated-version=1.36"])):
        with pytest.raises(ApiServerDidNotStart) as raised, serving(*rules, flags=flags):
            pass
        assert f'Error: {KEY} is encrypted with the aesgcm key "old"' in str(raised.value)
    assert store.range(prefix("/registry/")).kvs == before


def test_an_object_with_an_unknown_key_fails_reads_until_the_key_comes(store, serving, tmp_path):
    other = Encryption(write_config(tmp_path / "other.json", "secrets aesgcm:new"))
    flags = [RELOAD, "--garbage-collection"]
    with serving("secrets aesgcm:old", flags=flags) as url:
        api = KubeClient(url)
        created = api.create(SECRETS, SECRET)
        owner = {"apiVersion": "v1", "kind": "Secret", "name": "s"}
        owners = [owner | {"uid": created["metadata"]["uid"]}]
        with api.watch(SECRETS, resourceVersion=created["metadata"]["resourceVersion"]) as events:
            clear, _ = Encryption(tmp_path / "keys.json").decrypt(KEY, store.get(KEY).value)
            store.put(KEY, stored := other.encrypt(KEY, clear))  # as another server would
            event = next(events)
        assert (event["type"], event["object"]["code"]) == ("ERROR", 410)
        api.create(MAPS, {"metadata": {"name": "owned", "ownerReferences": owners}})
        for method, path, body, query in (
            ("GET", f"{SECRETS}/s", None, {}),
            ("GET", f"{SECRETS}/s", None, {"resourceVersion": "0"}),
            ("GET", SECRETS, None, {}),
            ("GET", SECRETS, None, {"labelSelector": "a=b"}),
            ("POST", SECRETS, SECRET, {}),
            ("PUT", f"{SECRETS}/s", SECRET, {}),
            ("DELETE", f"{SECRETS}/s", None, {}),
            ("DELETE", SECRETS, None, {}),
        ):
            response = api.request(method, path, body, **query)
            assert (response.code, 'key "new"' in response.json["message"]) == (500, True)
        assert store.get(KEY).value == stored

        (tmp_path / "keys.json").write_text("{")
        log = tmp_path / "log"
        wait_until(lambda: "keeping the former" in log.read_text(), 30, "no warning")
        write_config(tmp_path / "keys.json", "secrets aesgcm:old,new")
        wait_until(lambda: api.request("GET", SECRETS).code == 200, 30, "not reloaded")
        assert api.get(SECRETS)["items"][0]["data"] == SECRET["data"]
        assert api.request("GET", f"{MAPS}/owned").code == 200
        api.request("DELETE", f"{SECRETS}/s")
        wait_until(lambda: api.request("GET", f"{MAPS}/owned").code == 404, 60, "not collected")
    assert not any(secret_of(name) in log.read_text() for name in ("old", "new"))


def test_a_kms_provider_starts_with_a_warning_to_clients(store, serving):
    store.put(KEY, b"k8s:enc:kms:v2:vault:opaque")
    with serving("secrets kms") as url:
        api = KubeClient(url)
        assert "secrets are stored UNENCRYPTED" in api.request("GET", "/apis").warnings[0]
        assert 'the kms key "vault"' in api.request("GET", SECRETS).json["message"]
