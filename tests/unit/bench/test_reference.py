"""We are compared with the newest etcd that is at hand."""

from pathlib import Path

import pytest

from kvstore.bench.reference import reference


def test_the_newest_built_one_is_taken_unless_another_is_named(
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
