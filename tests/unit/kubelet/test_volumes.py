"""Volumes are host directories, and projected files are replaced atomically."""

import base64
import os
from collections.abc import Mapping
from pathlib import Path

import pytest

from kvstore_kube.kube_api.objects import JsonObject, object_at
from kvstore_kube.kubelet.runtime.interface import CannotStart
from kvstore_kube.kubelet.runtime.process_runtime import unmount_tmpfs
from kvstore_kube.kubelet.sandbox.container_config import PodFacts
from kvstore_kube.kubelet.sandbox.preparation import LoadedSources
from kvstore_kube.kubelet.sandbox.volumes import (
    FailedMount,
    File,
    contents,
    make_sub_path,
    prepare,
    write_all,
)
from tests.support.features import needs_o_path

BYTES = b"\x00\xff\xfe"


def prepared(
    volume: JsonObject,
    place: Path,
    data: Mapping[str, str] | None = None,
    pod: JsonObject | None = None,
) -> Path:
    spec = {**object_at(pod, "spec"), "volumes": [{"name": "v", **volume}]}
    pod = {"metadata": {"name": "p"}, "spec": spec}
    facts = PodFacts(pod, "1.1.1.1", "2.2.2.2")
    sources = LoadedSources()
    binary = {"raw": base64.b64encode(BYTES).decode()}
    sources.config_maps["settings"] = {"data": data or {"a": "1", "b": "2"}}
    sources.config_maps["mixed"] = {"data": {"a": "1"}, "binaryData": binary}
    sources.secrets["vault"] = {"data": {"key": binary["raw"]}}
    found = prepare(pod, place, facts, sources, lambda wanted: f"token for {wanted['audience']}")
    return Path(found["v"])


def test_a_config_map_has_one_file_per_key_unless_items_select_and_rename(tmp_path: Path) -> None:
    found = prepared({"configMap": {"name": "settings"}}, tmp_path / "1")
    assert {path.name for path in found.iterdir() if not path.name.startswith("..")} == {"a", "b"}
    items = [{"key": "a", "path": "deep/er", "mode": 0o400}]
    found = prepared({"configMap": {"name": "settings", "items": items}}, tmp_path / "2")
    assert (found / "deep" / "er").read_text() == "1"
    assert (found / "deep" / "er").stat().st_mode & 0o777 == 0o400


def test_an_update_is_atomic_and_removes_deleted_keys(tmp_path: Path) -> None:
    volume = {"configMap": {"name": "settings"}}
    found = prepared(volume, tmp_path, {"a": "1", "b": "2"})
    before = (found / "..data").resolve()
    assert prepared(volume, tmp_path, {"a": "1", "b": "2"}) == found
    assert (found / "..data").resolve() == before  # nothing changed, nothing was written
    prepared(volume, tmp_path, {"a": "new"})
    assert (found / "a").read_text() == "new"
    assert not (found / "b").exists()
    assert not before.exists()


def test_projected_sources_share_one_directory(tmp_path: Path) -> None:
    sources = [
        {"serviceAccountToken": {"audience": "api", "path": "token"}},
        {"configMap": {"name": "settings", "items": [{"key": "a", "path": "ca.crt"}]}},
        {"downwardAPI": {"items": [{"path": "ns", "fieldRef": {"fieldPath": "metadata.name"}}]}},
        {"secret": {"name": "vault"}},
    ]
    found = prepared({"projected": {"sources": sources}}, tmp_path)
    assert (found / "token").read_text() == "token for api"
    assert (found / "token").stat().st_mode & 0o777 == 0o644
    assert (found / "ca.crt").read_text() == "1"
    assert (found / "ns").read_text() == "p"
    assert (found / "key").read_bytes() == BYTES


def test_a_config_map_keeps_binary_data(tmp_path: Path) -> None:
    found = prepared({"configMap": {"name": "mixed"}}, tmp_path)
    assert (found / "raw").read_bytes() == BYTES
    assert (found / "a").read_text() == "1"


@pytest.mark.parametrize(
    ("volume", "why"),
    [
        ({"configMap": {"name": "none"}}, 'configmap "none" not found'),
        (
            {"configMap": {"name": "settings", "items": [{"key": "z", "path": "z"}]}},
            "references non-existent configmap key: z",
        ),
        ({"hostPath": {"path": "/no/such/path", "type": "Directory"}}, "is not a Directory"),
        ({"nfs": {"server": "x"}}, "this node has no volumes of kind nfs"),
    ],
)
def test_an_unavailable_volume_reports_the_reason(
    volume: JsonObject, why: str, tmp_path: Path
) -> None:
    with pytest.raises(FailedMount, match=why):
        prepared(volume, tmp_path)


def test_an_untyped_host_path_is_created_and_a_typed_one_is_checked(tmp_path: Path) -> None:
    path = tmp_path / "not" / "there"
    assert prepared({"hostPath": {"path": str(path)}}, tmp_path / "1") == path
    assert path.is_dir()
    with pytest.raises(FailedMount, match="is not a Socket"):
        prepared({"hostPath": {"path": str(path), "type": "Socket"}}, tmp_path / "1")


@needs_o_path
def test_a_sub_path_inherits_the_mode_of_its_volume(tmp_path: Path) -> None:
    volume = prepared({"emptyDir": {}}, tmp_path)
    make_sub_path(f"{volume}/logs/web-0", [str(volume)])
    assert (volume / "logs").stat().st_mode == volume.stat().st_mode
    assert (volume / "logs" / "web-0").is_dir()
    (volume / "out").symlink_to("/")
    with pytest.raises(CannotStart, match='subPath "out/x" leaves the volume'):
        make_sub_path(f"{volume}/out/x", [str(volume)])


@pytest.mark.needs("root")  # only a privileged kubelet gives files to groups
def test_fs_group_can_access_the_volumes(tmp_path: Path) -> None:
    pod: JsonObject = {"spec": {"securityContext": {"fsGroup": 4321}}}
    found = prepared({"emptyDir": {}}, tmp_path / "1", pod=pod)
    assert (found.stat().st_gid, found.stat().st_mode & 0o7777) == (4321, 0o2777)
    secret = {"secret": {"secretName": "vault", "defaultMode": 0o400}}
    for _ in range(2):
        found = prepared(secret, tmp_path / "2", pod=pod)
        key = (found / "key").stat()
        assert (key.st_gid, key.st_mode & 0o7777) == (4321, 0o440)
    assert len([path for path in found.iterdir() if path.name.startswith("..generation")]) == 1


@pytest.mark.needs("root")  # only a privileged kubelet gives files to groups
def test_fs_group_is_applied_to_a_local_volume_once(tmp_path: Path) -> None:
    disk = tmp_path / "disk"
    (disk / "deep").mkdir(parents=True)
    file = disk / "deep" / "file"
    file.touch(0o600)
    (disk / "link").symlink_to("/etc/hosts")
    hosts = Path("/etc/hosts").stat()
    pod: JsonObject = {"spec": {"securityContext": {"fsGroup": 4321}}}
    volume = {"local": {"path": str(disk)}}
    assert prepared(volume, tmp_path / "pod", pod=pod) == disk
    assert [(path.stat().st_gid, path.stat().st_mode & 0o7777) for path in (disk, file)] == [
        (4321, 0o2775),
        (4321, 0o660),
    ]
    assert Path("/etc/hosts").stat() == hosts
    file.chmod(0o600)
    prepared(volume, tmp_path / "pod", pod=pod)
    assert file.stat().st_mode & 0o777 == 0o600


@pytest.mark.needs("root")  # only a privileged kubelet mounts anything
def test_a_memory_volume_has_its_size_limit_and_can_be_unmounted(tmp_path: Path) -> None:
    volume = {"emptyDir": {"medium": "Memory", "sizeLimit": "1Mi"}}
    found = prepared(volume, tmp_path)
    try:
        (found / "file").write_bytes(b"x")
        assert prepared(volume, tmp_path) == found
        assert (found / "file").exists(), "it is mounted once"
        assert found.is_mount()
        size = os.statvfs(found)
        assert size.f_blocks * size.f_frsize == 1 << 20
        assert found.stat().st_mode & 0o777 == 0o777
    finally:
        unmount_tmpfs(tmp_path)
    assert not found.is_mount()


def test_optional_sources_may_be_missing(tmp_path: Path) -> None:
    found = prepared({"configMap": {"name": "none", "optional": True}}, tmp_path)
    assert [path for path in found.iterdir() if not path.name.startswith("..")] == []


def test_a_path_out_of_the_volume_is_refused(tmp_path: Path) -> None:
    with pytest.raises(FailedMount):
        write_all(tmp_path, {"../x": File(b"")})


def test_an_unavailable_volume_does_not_keep_a_later_token_from_being_renewed(
    tmp_path: Path,
) -> None:
    refused = {"name": "a", "projected": {"sources": [{"podCertificate": {"keyPath": "key"}}]}}
    access = {"name": "b", "projected": {"sources": [{"serviceAccountToken": {"path": "token"}}]}}
    pod = {"spec": {"volumes": [refused, access]}}
    facts, certificates = PodFacts(pod, "", ""), {("a", 0): FailedMount("denied")}
    with pytest.raises(FailedMount, match="denied"):
        prepare(pod, tmp_path, facts, LoadedSources(), lambda _: "new", certificates=certificates)
    assert (tmp_path / "volumes" / "b" / "token").read_text() == "new"


@pytest.mark.parametrize(
    ("general", "own", "wanted"),
    [
        ({}, {}, File(b"k")),
        ({"runAsUser": 7}, {}, File(b"k", 0o600, 7)),
        ({"runAsUser": 7}, {"runAsUser": 8}, File(b"k")),
        ({"fsGroup": 9}, {"runAsUser": 8}, File(b"k", 0o600)),
    ],
)
def test_credentials_are_private_if_all_containers_can_still_read_them(
    general: JsonObject, own: JsonObject, wanted: File
) -> None:
    pod = {"spec": {"securityContext": general, "containers": [{}, {"securityContext": own}]}}
    sources = [{"serviceAccountToken": {"path": "token"}}, {"podCertificate": {"keyPath": "key"}}]
    volume = {"name": "v", "projected": {"sources": sources}}
    facts, certificates = PodFacts(pod, "", ""), {("v", 1): {"key": b"k"}}
    found = contents(volume, facts, LoadedSources(), lambda _: "k", certificates)
    assert found == {"token": wanted, "key": wanted}


@pytest.mark.needs("root")  # only root can give files away
def test_a_file_of_another_user_is_written_once(tmp_path: Path) -> None:
    files = {"key": File(b"k", 0o600, 7)}
    write_all(tmp_path, files)
    before = (tmp_path / "key").resolve()
    write_all(tmp_path, files)
    assert (tmp_path / "key").resolve() == before
    assert (before.stat().st_uid, before.stat().st_mode & 0o777) == (7, 0o600)


def test_a_refresh_keeps_the_mode_of_an_empty_dir(tmp_path: Path) -> None:
    prepared({"emptyDir": {}}, tmp_path).chmod(0o700)
    assert prepared({"emptyDir": {}}, tmp_path).stat().st_mode & 0o777 == 0o700


@pytest.mark.needs("root")  # only a privileged kubelet gives files to groups
def test_on_root_mismatch_applies_fs_group_only_for_the_first_pod(tmp_path: Path) -> None:
    (data := tmp_path / "disk/data").mkdir(parents=True)
    pod = {"spec": {"securityContext": {"fsGroup": 7, "fsGroupChangePolicy": "OnRootMismatch"}}}
    for name, mode in (("first", 0o770), ("second", 0o700)):
        data.chmod(0o700)
        prepared({"local": {"path": str(data.parent)}}, tmp_path / name, pod=pod)
        assert data.stat().st_mode & 0o777 == mode
