"""`kvstore kube history` and `diff`, over a store that an API server writes to."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner

from kvstore.client import Client
from kvstore_kube.cli.kube import kube as command
from tests.support.clusters.process import (
    KVSTORED,
    READY_LINE,
    ClusterProcess,
    MemberProcess,
    Place,
    wait_until,
)
from tests.support.kube.process import KubeClient, api_server
from tests.support.ports import free_ports
from tests.support.tls.files import TlsFiles

pytestmark = pytest.mark.slow

MAPS = "/api/v1/namespaces/default/configmaps"
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"


@pytest.fixture(scope="module")
def store() -> Iterator[str]:
    """The endpoint of a store of one member."""
    with ClusterProcess(KVSTORED, 1) as cluster:
        yield cluster.members[0].endpoint


@pytest.fixture(scope="module")
def api(store: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[KubeClient]:
    """An API server on that store."""
    with api_server(store, tmp_path_factory.mktemp("api") / "log") as url:
        yield KubeClient(url)


def run_command(store: str, *words: str, code: int = 0) -> str:
    result = CliRunner().invoke(command, [*words, "--endpoints", store])
    assert result.exit_code == code, result.output
    return result.output


def revisions(text: str) -> list[tuple[int, str]]:
    lines = [line.split("\t") for line in text.splitlines()]
    return [(int(line[0]), line[-1]) for line in lines]


def test_endpoints_default_to_the_local_clusters_profile(
    store: str, api: KubeClient, tmp_path: Path
) -> None:
    api.create(MAPS, {"metadata": {"name": "found"}})
    profile = tmp_path / "profile.json"
    profile.write_text(json.dumps({"endpoints": store}))
    result = CliRunner().invoke(
        command, ["history", "cm", "found"], env={"KVSTORECTL_PROFILE": str(profile)}
    )
    assert result.exit_code == 0, result.output
    assert len(revisions(result.output)) == 1


def test_a_deleted_object_keeps_its_history(store: str, api: KubeClient) -> None:
    body = {"metadata": {"name": "a"}, "data": {"x": "1"}}
    first = api.create(MAPS, body, fieldManager="author")
    second = api.patch(f"{MAPS}/a", {"data": {"x": "2"}}, fieldManager="an editor")
    assert api.request("DELETE", f"{MAPS}/a").code == 200
    again = api.create(MAPS, body, fieldManager="author")
    api.create(MAPS, {"metadata": {"name": "ab"}})

    versions = [int(obj["metadata"]["resourceVersion"]) for obj in (first, second, again)]
    listed = revisions(run_command(store, "history", "cm", "a"))
    deleted = listed[1][0]
    assert versions[1] < deleted < versions[2]
    written = [(versions[2], "author"), (deleted, "deleted"), (versions[1], "an editor")]
    assert listed == [*written, (versions[0], "author")]
    assert revisions(run_command(store, "history", "cm", "a", "--limit", "2")) == written[:2]
    changed = run_command(store, "diff", "configmap", "a", "--revision", str(versions[1]))
    assert "-  x: '1'\n+  x: '2'\n" in changed

    with Client(store) as client:
        client.compact(versions[1])
    assert revisions(run_command(store, "history", "cm", "a")) == written


def test_custom_objects_without_a_namespace_are_found(store: str, api: KubeClient) -> None:
    names = {"plural": "planets", "singular": "planet", "kind": "Planet"}
    schema = {"openAPIV3Schema": {"type": "object"}}
    version = {"name": "v1", "served": True, "storage": True, "schema": schema}
    spec = {"group": "example.com", "scope": "Cluster", "names": names, "versions": [version]}
    api.create(DEFINITIONS, {"metadata": {"name": "planets.example.com"}, "spec": spec})
    planets = "/apis/example.com/v1/planets"
    wait_until(lambda: api.request("GET", planets).code == 200, 30, "planets are not served")
    made = api.create(
        planets, {"metadata": {"name": "mars", "labels": {"moons": "2"}}}, fieldManager="author"
    )
    listed = revisions(run_command(store, "history", "planets.example.com", "mars"))
    assert listed == [(int(made["metadata"]["resourceVersion"]), "author")]


def test_a_tls_store_is_read_with_a_client_certificate(tmp_path: Path) -> None:
    files, (port, peer) = TlsFiles(tmp_path), free_ports(2)
    place = Place(name="m", directory=tmp_path / "m", client_port=port, peer_port=peer)
    certificate, key = files.pair("member")
    flags = [
        f"--listen-client-urls=https://127.0.0.1:{port}",
        f"--advertise-client-urls=https://127.0.0.1:{port}",
        f"--initial-cluster=m=http://127.0.0.1:{peer}",
        f"--cert-file={certificate}",
        f"--key-file={key}",
        f"--trusted-ca-file={files.path('ca')}",
        "--client-cert-auth",
    ]
    member = MemberProcess(KVSTORED, place, flags)
    member.start()
    try:
        member.wait_for_log(READY_LINE)
        certificate, key = files.pair("client")
        words = ("--cacert", files.path("ca"), "--cert", certificate, "--key", key)
        assert "no history found for pod x" in run_command(
            member.endpoint, "history", "pod", "x", *words, code=1
        )
    finally:
        member.stop()


def test_the_user_of_a_profile_is_used(tmp_path: Path) -> None:
    profile = tmp_path / "profile.json"

    def history(*flags: str, **login: str) -> str:
        profile.write_text(json.dumps({"endpoints": endpoint, **login}))
        environment = {"KVSTORECTL_PROFILE": str(profile)}
        return CliRunner().invoke(command, ["history", "pod", "x", *flags], env=environment).output

    with ClusterProcess(KVSTORED, 1, flags=["--bcrypt-cost=4"]) as cluster:
        endpoint = cluster.members[0].endpoint
        with Client(endpoint) as client:
            client.user_add("root", "secret")
            client.user_grant_role("root", "root")
            client.auth_enable()
        assert "no history found for pod x" in history(user="root", password="secret")
        assert "authentication failed" in history(user="root:wrong")
        assert "no history found for pod x" in history("--password=secret", user="root")


def test_an_unknown_object_or_resource_is_an_error(store: str) -> None:
    assert "no history found for pod x" in run_command(store, "history", "pod", "x", code=1)
    assert "unknown resource moons.example.com" in run_command(
        store, "diff", "moons.example.com", "x", code=1
    )
