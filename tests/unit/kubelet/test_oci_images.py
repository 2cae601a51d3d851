"""Pulling, loading and cleaning up images, with the real skopeo, umoci and a registry."""

import asyncio
import base64
import json
import os
import socket
import struct
import subprocess
import tarfile
import time
from collections.abc import Iterator
from contextlib import nullcontext
from pathlib import Path

import pytest
from click.testing import CliRunner

from kvstore_kube.cli.load import load
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import SECRETS
from kvstore_kube.kubelet.oci import sources, tools
from kvstore_kube.kubelet.oci.pulls import Pulling, Pulls
from kvstore_kube.kubelet.oci.reference import parse
from kvstore_kube.kubelet.oci.store import UNUSED_S_MAX, UNUSED_S_MIN, ImageStore, StoredImage
from kvstore_kube.kubelet.oci.users import with_user
from kvstore_kube.kubelet.runtime.interface import CannotStart
from tests.support.containers.oci_images import (
    PASSWORD,
    USER,
    Registry,
    archive,
    extracted,
    need,
    running_registry,
)
from tests.support.controllers.fake_api import FakeApi, SettableClock
from tests.support.controllers.world import CountingEntropy, LateInformers, SilentRecorder

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def registry(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Registry]:
    with running_registry(tmp_path_factory.mktemp("registry")) as running:
        yield running


class Node:
    """The pulls of a node, in a cluster with the Secrets `right` and `wrong`."""

    def __init__(self, directory: Path, registry: Registry, key: str = "") -> None:
        api = FakeApi(clock := SettableClock())
        for name, password in (("right", PASSWORD), ("wrong", "guess")):
            config = {"auths": {key or registry.address: {"username": USER, "password": password}}}
            data = {".dockerconfigjson": base64.b64encode(json.dumps(config).encode()).decode()}
            api.put(SECRETS, {"metadata": {"name": name, "namespace": "default"}, "data": data})
        self.store, self.recorder = ImageStore(directory), SilentRecorder()
        environment = Environment(api, LateInformers(api), self.recorder, clock, CountingEntropy())
        self.pulls = Pulls(environment, self.store, ["127.0.0.1"])

    async def get(self, image: str, policy: str = "Always", secrets: str = "right") -> StoredImage:
        spec = {"imagePullSecrets": [{"name": name} for name in secrets.split()]}
        pod = {"metadata": {"uid": "u", "namespace": "default"}, "spec": spec}
        while True:
            try:
                return self.pulls.image(pod, {"image": image, "imagePullPolicy": policy})
            except Pulling as pulling:
                await pulling.task

    async def fails(self, why: str, image: str, **how: str) -> None:
        with pytest.raises(CannotStart, match=why):
            await self.get(image, **how)
        assert list(self.store.directory.glob("*/*")) == []


@pytest.fixture
def node(tmp_path: Path, registry: Registry) -> Node:
    return Node(tmp_path, registry)


def files(image: StoredImage) -> list[str]:
    return sorted(path.name for path in image.directory.glob("rootfs/*"))


def test_names_are_completed_as_by_docker() -> None:
    assert str(parse("nginx")) == "docker.io/library/nginx:latest"
    assert str(parse("team/web:1")) == "docker.io/team/web:1"
    assert parse("localhost:5000/web").is_loopback
    assert not parse("127.0.0.1.example.org/web").is_loopback


@pytest.mark.parametrize("name", ["", "Web", "-x", "a/../b", "a@sha256:1", "dir:/a", "a" * 600])
def test_malformed_names_are_refused(name: str) -> None:
    with pytest.raises(CannotStart, match="couldn't parse"):
        parse(name)


async def test_the_policy_decides_whether_a_moved_tag_is_followed(
    node: Node, registry: Registry
) -> None:
    name = registry.push("moved", {"one": b"", "gone": b""}, {".wh.gone": b""})
    await node.fails("policy of Never", name, policy="Never")
    first = await node.get(name)
    assert [reason for _, reason, _ in node.recorder.events][-2:] == ["Pulling", "Pulled"]
    registry.push("moved", {"two": b""})
    assert files(await node.get(name, "IfNotPresent")) == ["one"]
    assert files(await node.get(name)) == ["two"]
    assert files(await node.get(first.id)) == ["one"]


async def test_nodes_share_one_download(node: Node, registry: Registry, tmp_path: Path) -> None:
    name = registry.push("shared", {"shared": b""})
    first, second = await asyncio.gather(node.get(name), Node(tmp_path, registry).get(name))
    assert first == second
    assert (registry.directory / "log").read_text().count('"GET /v2/shared/manifests/sha') == 1


async def test_each_pull_secret_is_tried(node: Node, registry: Registry) -> None:
    name = registry.push("private", {"a": b""})
    await node.fails("imagePullSecrets", name, secrets="")
    assert files(await node.get(name, secrets="absent wrong right")) == ["a"]


async def test_pods_do_not_get_the_logins_of_the_kubelets_user(
    node: Node, registry: Registry, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    name = registry.push("personal", {"a": b""})
    login = {"auth": base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()}
    (tmp_path / ".docker").mkdir()
    (tmp_path / ".docker/config.json").write_text(json.dumps({"auths": {registry.address: login}}))
    monkeypatch.setenv("HOME", str(tmp_path))
    await node.fails("imagePullSecrets", name, secrets="")


async def test_bad_images_are_explained_and_leave_nothing(node: Node, registry: Registry) -> None:
    await node.fails("is for linux/mips", registry.push("foreign", {"b": b""}, machine="mips"))
    await node.fails("manifest unknown", f"{registry.address}/foreign@sha256:{'0' * 64}")
    await node.fails("pulls only from", registry.address.replace("127.0.0.1", "localhost") + "/a")
    before = set(registry.directory.rglob("data"))
    name = registry.push("damaged", {"damaged": b""})
    for blob in set(registry.directory.rglob("data")) - before:
        if (content := blob.read_bytes()).startswith(b"\x1f\x8b"):
            blob.write_bytes(content[:-1] + b"x")
    await node.fails("(?i)digest did not match", name)


async def test_a_registry_that_is_gone_or_silent_fails_the_pull(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        name = f"127.0.0.1:{server.getsockname()[1]}/web"
        await node.fails("connection refused", name)
        server.listen()
        monkeypatch.setattr(tools, "SILENCE_S_MAX", 0.2)
        await node.fails("has sent nothing", name)


async def test_a_pull_leaves_the_rest_of_the_disk(
    node: Node, registry: Registry, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tools, "FREE_BYTES_MIN", 1 << 60)
    await node.fails("MiB are free", f"{registry.address}/web")


@pytest.mark.parametrize("kind", ["dots", "absolute", "symlink", "hard link", "whiteout"])
async def test_a_layer_cannot_touch_files_outside_its_image(tmp_path: Path, kind: str) -> None:
    need("skopeo", "umoci")
    (outside := tmp_path / "outside").write_bytes(b"mine")
    link = {"out": (tarfile.SYMTYPE, str(tmp_path))}
    layers = {
        "dots": [{f"{'../' * 20}{outside}": b"theirs"}],
        "absolute": [{str(outside): b"theirs"}],
        "symlink": [link, {"out/outside": b"theirs"}],
        "hard link": [{"out": (tarfile.LNKTYPE, str(outside))}],
        "whiteout": [link, {"out/.wh.outside": b""}],
    }[kind]
    with pytest.raises(tools.ImageError, match="umoci") if kind == "hard link" else nullcontext():
        await sources.load_archive(ImageStore(tmp_path), archive(tmp_path / "a", *layers), "a")
    assert (outside.read_bytes(), outside.stat().st_nlink) == (b"mine", 1)


def test_users_are_not_looked_up_outside_the_image(tmp_path: Path) -> None:
    (tmp_path / "passwd").write_text("app:x:70:71::/:\n")
    (rootfs := tmp_path / "rootfs").mkdir()
    (rootfs / "etc").symlink_to(tmp_path)
    with pytest.raises(CannotStart, match='no user "app"'):
        with_user({}, {}, rootfs, "app")


async def test_the_clean_up_keeps_what_is_used_loaded_or_recent(
    node: Node, registry: Registry, tmp_path: Path
) -> None:
    used, idle = [await node.get(registry.push(name, {name: b""})) for name in ("used", "idle")]
    replaced, loaded = [
        await sources.load_archive(node.store, archive(tmp_path / name, {name: b""}), "own")
        for name in "ab"
    ]
    (used.directory / "users/run").symlink_to(tmp_path)
    (idle.directory / "users/run").symlink_to(tmp_path / "ended")
    (node.store.directory / "drafts/of-a-killed-kubelet").mkdir()
    for age_s, kept in (
        (0, [used, idle, replaced, loaded]),
        (2 * UNUSED_S_MIN, [used, idle, loaded]),
        (2 * UNUSED_S_MAX, [used, loaded]),
    ):
        node.store.clean_up(time.time() + age_s)
        assert set(node.store.directory.glob("[ud]*/*")) == {image.directory for image in kept}
    assert await node.get("own") == loaded


def test_load_takes_a_docker_archive_and_explains_other_files(tmp_path: Path) -> None:
    need("skopeo", "umoci")

    def run(file: Path) -> str:
        return CliRunner().invoke(load, [str(file), f"--dir={tmp_path}"]).output

    oci, docker = archive(tmp_path / "oci", {"a": b"a"}), tmp_path / "docker"
    places = [extracted(oci), f"docker-archive:{docker}:team/web:1"]
    subprocess.run(["skopeo", "copy", "--quiet", *places], check=True)
    assert "no Kubernetes cluster" in run(docker)
    (tmp_path / "kube").mkdir()
    (tmp_path / "kube/kubeconfig").touch()
    assert run(docker).startswith("loaded: docker.io/team/web@sha256:")
    assert "use --name" in run(oci)
    docker.write_bytes(docker.read_bytes()[:1000])
    assert "complete image archive" in run(docker)


async def test_layers_may_be_in_zstd(node: Node, registry: Registry, tmp_path: Path) -> None:
    name = f"{registry.address}/zstd"
    flags = ["--dest-tls-verify=false", f"--dest-creds={USER}:{PASSWORD}"]
    places = [extracted(archive(tmp_path / "a", {"zstd": b""})), f"docker://{name}"]
    await tools.run(
        "skopeo", "copy", "--dest-compress-format=zstd", *flags, *places, directory=tmp_path
    )
    assert files(await node.get(name)) == ["zstd"]


def test_skopeo_keeps_its_cache_in_the_directory_that_it_is_given(tmp_path: Path) -> None:
    need("skopeo")
    source = extracted(archive(tmp_path / "a", {"a": b""}))
    asyncio.run(tools.run("skopeo", "copy", source, "oci:copy:a", directory=tmp_path))
    assert list(tmp_path.rglob("blob-info-cache*"))


@pytest.mark.parametrize("target", ["/store/passwd", "//store/passwd", "../../../store/passwd"])
def test_users_are_found_behind_links_inside_the_image(tmp_path: Path, target: str) -> None:
    for name in ("etc", "store"):
        (tmp_path / name).mkdir()
    (tmp_path / "store/passwd").write_text("twin:x:70:1::/:\napp:x:70:71::/:\n")
    (tmp_path / "etc/passwd").symlink_to(target)
    (tmp_path / "etc/group").symlink_to("group")
    found = with_user({}, {}, tmp_path, "app")["securityContext"]
    assert (found["runAsUser"], found["runAsGroup"]) == (70, 71)


async def test_an_image_is_present_under_its_id(node: Node, tmp_path: Path) -> None:
    image = await sources.load_archive(node.store, archive(tmp_path / "a", {"a": b""}), "own:1")
    assert await node.get(image.id, "Never") == image
    assert node.store.find(parse(image.id.replace("/own@", "/ow@"))) is None


async def test_a_pull_neither_delays_nor_undoes_a_load(
    node: Node, registry: Registry, tmp_path: Path
) -> None:
    name = registry.push("overtaken", {"pulled": b""})
    async with asyncio.timeout(30), node.store.draft(parse(name)):  # another node's pull
        pulling = asyncio.ensure_future(node.get(name))
        await sources.load_archive(node.store, archive(tmp_path / "a", {"loaded": b""}), name)
    assert files(await pulling) == files(await node.get(name)) == ["loaded"]


async def test_the_replicas_of_a_slow_image_do_not_delay_other_images(
    node: Node, registry: Registry
) -> None:
    slow, quick = f"{registry.address}/slow", registry.push("quick", {"quick": b""})
    async with asyncio.timeout(30), node.store.draft(parse(slow)):  # another node's pull
        for uid in "abcd":
            with pytest.raises(Pulling):
                node.pulls.image({"metadata": {"uid": uid}}, {"image": slow})
        assert files(await node.get(quick)) == ["quick"]
        for uid in "abcd":
            node.pulls.forget(uid)


@pytest.mark.parametrize(
    ("key", "covered", "other"),
    [
        ("https://index.docker.io/v1/", "team/web", "a.example/web"),
        ("*.a.example", "eu.a.example/web", "x.eu.a.example/web"),
        ("a.example/", "a.example/web", "a.example:5000/web"),
        ("http://a.example/v2/team", "a.example/team/web", "a.example/web"),
        ("[::1]:5000", "[::1]:5000/web", "[::1]:5001/web"),
    ],
)
def test_a_login_is_only_for_the_images_of_its_key(key: str, covered: str, other: str) -> None:
    assert parse(covered).matches(key)
    assert not parse(other).matches(key)


async def test_a_pull_secret_may_have_a_wildcard(registry: Registry, tmp_path: Path) -> None:
    node = Node(tmp_path, registry, registry.address.replace("127", "*", 1))
    assert files(await node.get(registry.push("wildcard", {"a": b""}))) == ["a"]


async def test_a_program_of_another_architecture_is_not_loaded(tmp_path: Path) -> None:
    (program := tmp_path / "mips").write_bytes(b"\x7fELF".ljust(18, b"\1") + b"\x08\0")
    with pytest.raises(tools.ImageError, match="another architecture"):
        await sources.load_program(ImageStore(tmp_path), program, "a")


async def test_a_loaded_image_is_pinned_by_the_digests_of_its_index_and_its_manifest(tmp_path):
    need("skopeo", "umoci")
    file = archive(tmp_path / "a", {"a": b""}, has_index=True)
    loaded = await sources.load_archive(store := ImageStore(tmp_path), file, "web:1")
    with tarfile.open(file) as tar:
        index = json.load(tar.extractfile("index.json"))["manifests"][0]["digest"]
        entries = json.load(tar.extractfile(f"blobs/{index.replace(':', '/')}"))["manifests"]
    own, foreign = (entry["digest"] for entry in entries)
    for digest in (index, own):
        found = store.find(parse(f"web:1@{digest}"))
        assert (found.directory, found.id) == (loaded.directory, f"docker.io/library/web@{digest}")
    assert store.find(parse(f"web@{foreign}")) is None
    assert store.find(parse(f"other@{index}")) is None


def test_a_program_without_libraries_still_needs_its_loader(tmp_path):
    def program(loader):
        header = b"\x7fELF\2".ljust(32, b"\0") + struct.pack("=Q14xHH6x", 64, 56, 1)
        (tmp_path / "pie").write_bytes(header + struct.pack("=I4xQ40x", 3, 120) + loader + b"\0")
        return tmp_path / "pie"

    (loader := tmp_path / "ld.so").touch()
    assert sources.libraries_of(program(bytes(loader))) == [str(loader)]
    with pytest.raises(tools.ImageError, match="lacks its loader"):
        sources.libraries_of(program(b"/no/ld.so"))
    os.truncate(tmp_path / "pie", 70)
    with pytest.raises(tools.ImageError, match="truncated"):
        sources.libraries_of(tmp_path / "pie")


async def test_any_user_can_enter_a_programs_image_whatever_the_umask(tmp_path: Path) -> None:
    before = os.umask(0o077)
    try:
        image = await sources.load_program(ImageStore(tmp_path), Path("/usr/bin/id"), "id")
    finally:
        os.umask(before)
    assert (image.directory / "rootfs").stat().st_mode & 0o777 == 0o755


async def test_a_gzipped_docker_archive_is_loaded_under_all_its_tags(tmp_path):
    need("skopeo", "umoci")
    places = [extracted(archive(tmp_path / "oci", {"a": b""})), "docker-archive:web.tar:web:1"]
    await tools.run("skopeo", "copy", "--additional-tag=web:2", *places, directory=tmp_path)
    await tools.run("gzip", "web.tar", directory=tmp_path)
    await sources.load_archive(store := ImageStore(tmp_path), tmp_path / "web.tar.gz")
    assert [files(store.find(parse(name))) for name in ("web:1", "web:2")] == [["a"], ["a"]]
    assert (tmp_path / "web.tar.gz").exists()


async def test_an_oci_archive_is_loaded_under_all_its_tags_if_they_name_one_image(tmp_path):
    need("skopeo", "umoci")

    async def add(content, tag):
        source = extracted(archive(tmp_path / "oci", {content: b""}))
        await tools.run("skopeo", "copy", source, f"oci:web:{tag}", directory=tmp_path)
        await tools.run("tar", "-cf", "web.tar", "-C", "web", ".", directory=tmp_path)

    await add("a", "web:1")
    await add("a", "web:2")
    await sources.load_archive(store := ImageStore(tmp_path), tmp_path / "web.tar")
    assert [files(store.find(parse(name))) for name in ("web:1", "web:2")] == [["a"], ["a"]]
    await add("b", "web:3")
    with pytest.raises(tools.ImageError, match="found 2 images"):
        await sources.load_archive(store, tmp_path / "web.tar")


def test_load_refuses_a_pipe_and_the_cluster_of_another_user(tmp_path, monkeypatch):
    (tmp_path / "kube").mkdir()
    (tmp_path / "kube/kubeconfig").touch()
    os.mkfifo(tmp_path / "pipe")
    arguments = [f"{tmp_path}/pipe", f"--dir={tmp_path}"]
    assert "not a regular file" in CliRunner().invoke(load, arguments).output
    monkeypatch.setattr(os, "geteuid", lambda: os.getuid() + 1)
    assert "run this as that user" in CliRunner().invoke(load, arguments).output
