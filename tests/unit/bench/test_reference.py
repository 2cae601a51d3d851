"""The benchmark compares with the newest available etcd."""

from pathlib import Path

import pytest

from kvstore_bench.reference import reference


def test_the_newest_built_etcd_is_used_unless_a_path_is_given(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("KVSTORE_ETCD", raising=False)
    monkeypatch.setenv("KVSTORE_INTEROP_CACHE", str(tmp_path))
    for version in ("etcd-3.7.4", "etcd-3.10.0", "etcd-half-built"):
        (tmp_path / version).mkdir()
        (tmp_path / version / "etcd").touch()
    (tmp_path / "etcd-3.11.0").mkdir()
    assert reference(None).command == (str(tmp_path / "etcd-3.10.0" / "etcd"),)
    named = tmp_path / "etcd-3.7.4" / "etcd"
    assert reference(str(named)).command == (str(named),)
