"""Kubeconfigs are read correctly in any encoding and quoting style."""

from pathlib import Path

import pytest

from kvstore_kube.informer.connection import from_kubeconfig

TEXT = """\
current-context: work
clusters: [{name: main, cluster: {server: "http://127.0.0.1:1"}}]
contexts: [{name: work, context: {cluster: main, user: zo\u00eb}}]
users: [{name: zo\u00eb, user: {token: TOKEN}}]
"""


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_kubeconfig_is_read_as_editors_save_it(tmp_path: Path, encoding: str) -> None:
    path = tmp_path / "config"
    path.write_bytes(TEXT.replace("\n", "\r\n").encode(encoding))
    assert from_kubeconfig(path).token == from_kubeconfig(str(path)).token == "TOKEN"


@pytest.mark.parametrize("token", ["12345", "007", "1:20", "2001-01-01", "1.5"])
def test_a_token_without_quotes_stays_as_it_is_written(tmp_path: Path, token: str) -> None:
    path = tmp_path / "config"
    path.write_text(TEXT.replace("TOKEN", token), encoding="utf-8")
    assert from_kubeconfig(path).token == token
