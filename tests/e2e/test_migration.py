"""The commands of the migration guide move a real etcd's data to kvstore, and back."""

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from kvstore.client import Client, prefix
from tests.support.clusters.etcd import search_path
from tests.support.clusters.process import KVSTORED, ClusterProcess, Program
from tests.support.readme import ROOT, blocks

pytestmark = [pytest.mark.slow, pytest.mark.etcd]


def test_data_moves_with_a_backup_and_with_a_mirror(
    reference_etcd: Program, tmp_path: Path
) -> None:
    # test_migrate.py starts a standby, follows and takes over.
    saved, restored, _start, _follow, _take_over, mirrored, back = (
        block.text for block in blocks(ROOT / "docs/guides/migration.md") if block.language == "sh"
    )
    with ClusterProcess(reference_etcd, 1) as theirs, ClusterProcess(KVSTORED, 1) as ours:
        addresses = {"old:2379": theirs.endpoints[0], "new:2379": ours.endpoints[0]}
        with Client(addresses["old:2379"]) as old:
            old.put("kept", "since ever")

        def here(text: str) -> str:
            return re.sub("old:2379|new:2379", lambda found: addresses[found[0]], text)

        subprocess.run(
            ["bash", "-euxc", here(saved) + restored],
            cwd=tmp_path,
            env={**os.environ, "PATH": search_path()},
            check=True,
            timeout=120,
        )
        assert (tmp_path / "m0.kvstore").is_dir()

        for line in mirrored.splitlines():
            source, destination = re.findall(r"http://(\S+)", line)
            _check_that_it_follows(here(line), addresses[source], addresses[destination])

        subprocess.run(
            ["bash", "-euxc", here(back)],
            cwd=tmp_path,
            env={**os.environ, "PATH": search_path()},
            check=True,
            timeout=120,
        )
        assert (tmp_path / "m0.etcd/member/snap/db").is_file()


def _check_that_it_follows(command: str, source: str, destination: str) -> None:
    """Run a mirror until it has copied one change."""
    key = f"from {source}"
    program, *words = shlex.split(command)
    assert program == "kvstorectl"
    mirror = [sys.executable, "-m", "kvstore.cli.control", *words]
    with (
        Client(source) as writing,
        Client(destination) as reading,
        reading.watch(prefix(key)) as copied,
        subprocess.Popen(mirror, stdout=subprocess.DEVNULL) as running,
    ):
        writing.put(key, "seen")
        assert next(iter(copied)).kv.value == b"seen"
        running.terminate()
