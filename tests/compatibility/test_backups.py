"""Continuous backups of every format version and release restore to the states that they had.

A sample has an encrypted chain that spans a rise of the cluster version, and a plain one. `record`
saves one for each release. For a new format, record one with
`python -m tests.compatibility.test_backups FILE`. Old ones never change.
"""

import json
import subprocess
import sys
import tarfile
import tempfile
from contextlib import closing
from pathlib import Path

import pytest

from kvstore.backup.archive import Archive
from kvstore.backup.catalog import list_chains
from kvstore.backup.directory_target import DirectoryTarget
from kvstore.backup.location import read_key
from kvstore.backup.planning import Goal
from kvstore.base.cluster_version import CHECKSUMS
from kvstore.base.entropy import SystemEntropy
from kvstore.ctl.commands import run
from tests.compatibility.released import CLUSTER_VERSIONS
from tests.e2e.backups import Place, hash_kv, wait_for_backup
from tests.support.clients.target import Target
from tests.support.clusters.process import KVSTORED, ClusterProcess, Program
from tests.support.clusters.restored import QUICK
from tests.support.readme import RELEASES
from tests.support.simulated.backup_lab import hash_of, restored
from tests.support.tools.commands import ctl

SAMPLE = "continuous_backup.tar.xz"
SAMPLES = [*Path(__file__).with_name("backups").iterdir(), *RELEASES.glob(f"*/{SAMPLE}")]


@pytest.mark.parametrize(
    "sample", sorted(SAMPLES), ids=lambda file: f"{file.parent.name}/{file.name}"
)
@pytest.mark.needs("tar", "xz")
def test_a_stored_backup_restores_every_recorded_state(sample: Path, tmp_path: Path) -> None:
    subprocess.run(["tar", "-xf", sample, "-C", tmp_path], check=True)
    target, key = DirectoryTarget(tmp_path / "target"), read_key(str(tmp_path / "backup.key"))
    versions = []
    for state in json.loads((tmp_path / "states.json").read_text()):
        archive = Archive(target, key if state["is_encrypted"] else None, SystemEntropy())
        machine = restored(archive, Goal(revision=state["revision"]), state["chain"])
        assert list(hash_of(machine.store)[:2]) == state["hash"]
        assert machine.lessor.exists(state["lease"])
        versions.append(machine.cluster_version)
    newest = CLUSTER_VERSIONS.get(sample.parent.name, CHECKSUMS)
    assert versions == [1, newest, newest]


@pytest.mark.slow
@pytest.mark.parametrize(
    "sample", sorted(SAMPLES), ids=lambda file: f"{file.parent.name}/{file.name}"
)
@pytest.mark.needs("tar", "xz")
def test_a_stored_backup_can_be_audited(sample: Path, tmp_path: Path, capfd) -> None:
    subprocess.run(["tar", "-xf", sample, "-C", tmp_path], check=True)
    chain = json.loads((tmp_path / "states.json").read_text())[0]["chain"]
    flags = [f"--key-file={tmp_path / 'backup.key'}", f"--chain={chain}"]
    assert run(["audit", str(tmp_path / "target"), *flags]) == 0
    rows = [line.split("\t")[3:] for line in capfd.readouterr().out.splitlines()]
    for step in range(2):
        assert ["user add", "done", f"user user{step}"] in rows
        assert ["delete", "deleted", f"leased{step}"] in rows


def record(file: Path, directory: Path, program: Program = KVSTORED) -> None:
    """Save the backups that `program` writes to `file`, with the states that they hold."""
    place = Place.with_new_key(str(directory / "target"), directory)
    cluster = ClusterProcess(program, flags=[*QUICK, f"--backup-target={place.target}"])
    (member,), states = cluster.members, []
    key, at = f"--backup-key-file={place.key_file}", f"--endpoints={member.endpoint}"
    with closing(cluster), closing(Target("sample", cluster.endpoints)) as client:
        for step, flags in enumerate(([key, "--cluster-version-max=1"], [key], [])):
            member.start([*flags, "--cluster-version-delay=1ms"])
            cluster.start()
            wait_for_backup(cluster, 1)
            lease = ctl(at, "lease", "grant", "100000").split()[1]
            ctl(at, "user", "add", f"user{step}:secret")
            ctl(at, "put", f"leased{step}", "short", f"--lease={lease}")
            ctl(at, "put", "long", str(step) * 5000)
            ctl(at, "compaction", str(client.barrier(0) - 1))
            ctl(at, "del", f"leased{step}")
            revision = client.barrier(0)
            wait_for_backup(cluster, revision)
            state = {"revision": revision, "hash": hash_kv(client, 0, revision)}
            chain = list_chains(DirectoryTarget(Path(place.target)))[-1].id
            states.append(
                {**state, "chain": chain, "lease": int(lease, 16), "is_encrypted": bool(flags)}
            )
            ctl(at, "put", "last", str(step))
            member.stop()
    (directory / "states.json").write_text(json.dumps(states))
    with tarfile.open(file, "w:xz") as packed:
        packed.add(directory, ".")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        record(Path(sys.argv[1]), Path(scratch))
