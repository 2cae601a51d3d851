"""Seeded runs of a cluster under faults: whatever its backup restores is a state that it had."""

from pathlib import Path
from random import Random

import pytest

from kvstore.backend.lmdb_backend import LmdbBackend
from kvstore.backup.catalog import spans
from kvstore.backup.errors import BackupError
from kvstore.backup.planning import Goal, listings
from kvstore.base.cluster_version import FIRST_VERSION, NEWEST_VERSION
from kvstore.base.limits import GIB, Limits
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import CallResult
from tests.support.simulated.backup_lab import BackupLab, problems, restored

pytestmark = pytest.mark.slow

SHORT_LOG = Limits(
    wal_segment_bytes=16 * 1024,
    snapshot_entries=20,
    retained_entries=5,
    journal_bytes_max=16 * 1024,
    checkpoint_interval_s=1.0,
)


def seeds(*, full: bool) -> range:
    return range(1, 41 if full else 3)


def burst(lab: BackupLab, rng: Random) -> None:
    """Send requests at once, so that they share log entries."""
    results: list[CallResult] = []
    machine = rng.choice([machine for machine in lab.machines if machine.is_alive])
    for _ in range(rng.randint(1, 8)):
        key, lease = b"key %d" % rng.randrange(12), rng.randint(1, 3)
        value = rng.randbytes(rng.choice([0, 10, 10, 10, 100, 3000]))
        put = rpc_pb2.PutRequest(key=key, value=value)
        delete = rpc_pb2.DeleteRangeRequest(key=key + b"0", range_end=b"key 5")
        both = [rpc_pb2.RequestOp(request_put=put), rpc_pb2.RequestOp(request_delete_range=delete)]
        path, request = rng.choice(
            [
                *[("KV/Put", put)] * 4,
                ("KV/Put", rpc_pb2.PutRequest(key=key, value=value, lease=lease)),
                ("KV/DeleteRange", delete),
                ("KV/Txn", rpc_pb2.TxnRequest(success=both)),
                ("Lease/LeaseGrant", rpc_pb2.LeaseGrantRequest(ID=lease, TTL=1000)),
                ("Lease/LeaseRevoke", rpc_pb2.LeaseRevokeRequest(ID=lease)),
            ]
        )
        lab.submit(machine, path, request, results)
    lab.elapse(rng.uniform(0.01, 0.4))


def compact(lab: BackupLab, rng: Random) -> None:
    """Compact in an apply transaction of its own, so that the lab sees the states around it."""
    lab.elapse(2.0)
    revision = rng.randint(max(lab.store.compact_revision, 1), lab.store.revision)
    request = rpc_pb2.CompactionRequest(revision=revision)
    lab.call(lab.leader(), "KV/Compact", request, rpc_pb2.CompactionResponse)


def with_a_fault(lab: BackupLab, rng: Random) -> None:
    leader = lab.leader()
    fault = rng.choice(["kill", "isolate", "pause", "hang", "down", "full", "no response"])
    burst(lab, rng)
    if fault == "kill":
        leader.kill()
    elif fault == "isolate":
        lab.isolate(leader)
    elif fault == "pause":
        leader.pause(2.0)
    elif fault == "hang":  # its upload arrives after its successor's
        lab.hang_target(leader, 4.0)
        lab.elapse(0.6)
        lab.isolate(leader)
    else:
        lab.target.fault = fault
    for _ in range(rng.randint(3, 15)):
        burst(lab, rng)
    lab.target.fault = ""
    lab.heal()
    if fault == "kill":
        lab.restart(leader)


def run(seed: int, steps: int = 6) -> BackupLab:
    rng = Random(seed)
    # With this seed the agents write under the births that the members publish, as servers do.
    limits = None if seed % 2 else SHORT_LOG
    lab = BackupLab(limits=limits, seed=seed, version=FIRST_VERSION, birth_seed=1)
    for step in range(steps):
        with_a_fault(lab, rng)
        if step % 3 == 1:
            compact(lab, rng)
        if step == steps // 2:
            lab.elapse(4.0)  # until all members are connected
            lab.leader().node.versions.request(NEWEST_VERSION, lambda _: None)
    lab.elapse(15.0)
    assert all(machine.is_alive for machine in lab.machines)
    return lab


def test_every_listed_revision_has_the_originals_hash(*, full: bool) -> None:
    for seed in seeds(full=full):
        lab, rng = run(seed), Random(seed)
        assert problems(lab.archive) == [], seed
        assert (lab.agent.lag_s, lab.agent.revision) == (0, lab.store.revision), seed
        newest = restored(lab.archive)
        assert (newest.store.revision, newest.cluster_version) == (
            lab.store.revision,
            NEWEST_VERSION,
        ), seed
        found = [
            (span.chain.id, revision)
            for listing in listings(lab.target)
            for span in spans(listing.complete, listing.all_changes())
            for revision in range(span.start.revision, span.end.revision + 1)
        ]
        if seed % 2:  # the log has kept all entries
            assert [revision for _, revision in found] == [*range(1, lab.store.revision + 1)], seed
        for chain, revision in rng.sample(found, min(len(found), 15)):
            machine = restored(lab.archive, Goal(revision=revision), chain)
            assert machine.store.revision == revision, seed
            lab.assert_original(machine)


def test_one_full_backup_and_the_changes_restore_across_a_rise_of_the_version(
    tmp_path: Path,
) -> None:
    lab = run(1, steps=4)
    first = min(name for name in lab.target.stored if name.endswith(".end"))
    lab.target.delete(
        [name for name in lab.target.stored if name.endswith(".end") and name > first]
    )
    backend = LmdbBackend(tmp_path / "keyspace", quota_bytes=GIB, has_checksums=True)
    try:
        machine = restored(lab.archive, backend=backend)
        assert (machine.store.revision, machine.cluster_version) == (
            lab.store.revision,
            NEWEST_VERSION,
        )
        lab.assert_original(machine)
    finally:
        backend.close()


def test_a_harmed_backup_restores_the_right_state_or_none(*, full: bool) -> None:
    lab, other, rng = run(3, steps=2), BackupLab(1, seed=5), Random(0)
    other.write(3)
    intact, refused = dict(lab.target.stored), 0
    for _ in range(1000 if full else 90):
        stored = lab.target.stored = dict(intact)
        name = rng.choice(sorted(intact))
        file, position = bytearray(intact[name]), rng.randrange(len(intact[name]))
        file[position] ^= 1 << rng.randrange(8)
        sibling = intact[rng.choice(sorted(intact.keys() - {name}))]
        foreign = rng.choice(list(other.target.stored.values()))
        harmed = rng.choice([bytes(file), intact[name][:position], sibling, foreign, None])
        if harmed is None:
            del stored[name]
        else:
            stored[name] = harmed
        revision = int(name.rpartition("-r")[2].partition("-")[0])
        try:
            machine = restored(lab.archive, Goal(revision=revision))
        except BackupError as problem:
            refused += 1
            assert harmed is None or name in str(problem)  # noqa: PT017 - success is allowed, too
        else:
            assert machine.store.revision == revision
            lab.assert_original(machine)
    assert refused > 20
