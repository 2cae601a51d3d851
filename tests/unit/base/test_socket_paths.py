"""Sockets get short paths, in a directory that nobody else controls."""

import os
import socket
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from kvstore.base import socket_paths
from kvstore.embed.runtime_directory import RuntimeDirectory

NAME = f"kvstore-sockets-{os.geteuid()}"


@pytest.fixture
def parent(monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    with TemporaryDirectory() as first, TemporaryDirectory() as second:
        monkeypatch.setattr(socket_paths, "_PARENTS", (first,))
        monkeypatch.setenv("TMPDIR", second)
        yield Path(first)


def test_a_link_or_an_open_directory_is_passed_over(parent: Path) -> None:
    (parent / NAME).symlink_to(parent)
    assert socket_paths.short_directory().parent != parent
    (parent / NAME).unlink()
    (parent / NAME).mkdir(mode=0o755)
    assert socket_paths.short_directory().parent != parent


def test_without_any_place_the_error_says_what_to_set(parent: Path, monkeypatch) -> None:
    (parent / NAME).touch()
    monkeypatch.delenv("TMPDIR")
    with pytest.raises(OSError, match="Set TMPDIR"):
        socket_paths.short_directory()


def test_the_alias_of_a_node_returns_after_a_cleanup(parent: Path, tmp_path: Path) -> None:
    directory = RuntimeDirectory(tmp_path / ("a long name, " * 10))
    directory.create()
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(address := directory.socket_path("client.sock"))
    Path(address).parent.unlink()
    (parent / NAME).rmdir()
    assert directory.socket_path("client.sock") == address
    assert Path(address).samefile(directory.path / "client.sock")
    directory.unlink()
    assert list((parent / NAME).iterdir()) == []
