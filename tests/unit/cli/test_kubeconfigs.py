"""`kvstore kube kubeconfig`: merging into the user's kubeconfig, and removing again."""

from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner

from kvstore_kube.cli.kubeconfigs import kubeconfig
from kvstore_kube.launcher.companion import kubeconfig_of
from kvstore_kube.launcher.kubeconfig import Access, write

WRITTEN_BY_HAND = """\
# All my clusters.
apiVersion: v1
kind: Config
clusters:
- name: work
  cluster:
    server: https://work.example # the big one
users:
- name: ada
  user:
    username: 0123
    password: 1:20
contexts:
- name: work
  context: {cluster: work, user: ada}
current-context: work
"""


def local_cluster(directory: Path, port: int = 1) -> Path:
    """A local cluster's directory, with only the files that this command reads."""
    access = Access(name="kvstore", server=f"https://127.0.0.1:{port}", ca=b"a CA")
    write(kubeconfig_of(directory), access.document())
    return directory


@pytest.fixture
def own(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The user's own kubeconfig."""
    path = tmp_path / "own"
    path.write_text(WRITTEN_BY_HAND)
    monkeypatch.setenv("KUBECONFIG", f"{path}:{tmp_path / 'other'}")
    return path


def run_command(directory: Path, *flags: str, code: int = 0) -> str:
    result = CliRunner().invoke(kubeconfig, ["--dir", str(directory), *flags])
    assert result.exit_code == code, result.output
    return result.output


def names(path: Path, section: str) -> list[str]:
    return [entry["name"] for entry in yaml.safe_load(path.read_bytes())[section]]


def test_merge_then_remove_restores_the_file(own: Path, tmp_path: Path) -> None:
    directory = local_cluster(tmp_path / "a")
    for _ in range(2):  # the second time it is replaced
        assert "added kvstore to" in run_command(directory, "--merge")
    assert names(own, "clusters") == names(own, "contexts") == ["work", "kvstore"]
    assert names(own, "users") == ["ada", "kvstore-admin"]
    assert own.stat().st_mode & 0o777 == 0o600
    # All of the user's lines are unchanged, except for the current context.
    added = own.read_text().splitlines()
    assert [line for line in WRITTEN_BY_HAND.splitlines() if line not in added] == [
        "current-context: work"
    ]

    assert "removed kvstore from" in run_command(directory, "--remove")
    assert own.read_text() == WRITTEN_BY_HAND.replace("context: work\n", "context: ''\n")
    assert "does not have this cluster" in run_command(directory, "--remove")


def test_a_second_cluster_gets_a_distinct_name(own: Path, tmp_path: Path) -> None:
    first, second = local_cluster(tmp_path / "a"), local_cluster(tmp_path / "b", port=2)
    run_command(first, "--merge")
    assert "added kvstore-2 to" in run_command(second, "--merge")
    assert names(own, "contexts") == ["work", "kvstore", "kvstore-2"]
    assert "removed kvstore from" in run_command(first, "--remove")
    assert names(own, "users") == ["ada", "kvstore-2-admin"]


def test_a_backup_is_kept_and_a_symlink_is_preserved(own: Path, tmp_path: Path) -> None:
    target = own.rename(tmp_path / "target")
    own.symlink_to(target)
    run_command(local_cluster(tmp_path / "a"), "--merge")
    assert own.is_symlink()
    assert (tmp_path / "target.before-kvstore").read_text() == WRITTEN_BY_HAND


def test_the_clusters_own_file_is_not_merged_into_itself(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    directory = local_cluster(tmp_path / "a")
    path = kubeconfig_of(directory)
    before = path.read_bytes()
    monkeypatch.setenv("KUBECONFIG", str(path))
    for flag in ("--merge", "--remove"):
        assert "`unset KUBECONFIG` and retry" in run_command(directory, flag, code=1)
    assert path.read_bytes() == before


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_the_file_keeps_its_encoding(own: Path, tmp_path: Path, encoding: str) -> None:
    own.write_text(WRITTEN_BY_HAND, encoding=encoding)
    directory = local_cluster(tmp_path / "a")
    run_command(directory, "--merge")
    run_command(directory, "--remove")
    assert own.read_text(encoding=encoding) == WRITTEN_BY_HAND.replace("text: work\n", "text: ''\n")


def test_a_missing_kubeconfig_is_created(own: Path, tmp_path: Path) -> None:
    own.unlink()
    run_command(local_cluster(tmp_path / "a"), "--merge")
    assert names(own, "contexts") == ["kvstore"]


def test_without_flags_the_kubeconfig_is_only_printed(own: Path, tmp_path: Path) -> None:
    directory = local_cluster(tmp_path / "a")
    assert run_command(directory) == kubeconfig_of(directory).read_text()
    assert own.read_text() == WRITTEN_BY_HAND


@pytest.mark.parametrize("content", ["[1, 2]", "kind: Pod", "clusters: 5", "a: b: c", "\udcff"])
def test_an_invalid_kubeconfig_is_left_unchanged(own: Path, tmp_path: Path, content: str) -> None:
    own.write_text(content, errors="surrogateescape")
    before = own.read_bytes()
    assert str(own) in run_command(local_cluster(tmp_path / "a"), "--merge", code=1)
    assert own.read_bytes() == before
    assert "does not exist" in run_command(own.parent / "nowhere", code=1)
