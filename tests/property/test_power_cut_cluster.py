"""Power failures of one member or of all members, on real LMDB files.

Members run in the simulator, with their keyspaces on disk and their WALs on an in-memory disk.
Clients keep writing, and the power fails at any moment, including during a sync, a checkpoint or a
snapshot installation. Each image of (data file, WAL) must open at exactly the model's state at its
applied index, and once the members are back, every acknowledged write must be present.

`make power-cuts` runs 1,000 power failures of each kind; these tests run fewer.
"""

import os
import subprocess
import sys
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

import lmdb
import pytest

from kvstore.base.errors import MemberFailed
from kvstore.base.ids import MemberId
from kvstore.base.limits import Limits
from kvstore.mvcc import RangeQuery, decode_key_value
from kvstore.simulation.machine import Machine
from kvstore.wire.pb import rpc_pb2
from tests.property.power_cut_keyspaces import PowerCutKeyspaces, small_data_files
from tests.simulation.members.calls import CallResult
from tests.support.readme import ROOT
from tests.support.simulated.member_lab import MemberLab
from tests.support.storage.keyspace import EVERYTHING

CUTS_PER_WORLD = 12
KINDS = (("a member alone", 1, True), ("one of three", 3, False), ("all three at once", 3, True))
CONTROL_WORLDS = 3
WRONG_IMAGE = 3
"""The exit code of a control process that found corruption; death by a signal also counts."""
KEYS = [b"key/%02d" % number for number in range(30)]
SIZES = (0, 10, 300, 2000, 9000)
_LIMITS = Limits(
    wal_segment_bytes=64 * 1024,
    checkpoint_interval_s=0.15,
    checkpoint_wal_bytes=20_000,
    retained_entries=5,
    snapshot_entries=5,
    compaction_batch=20,
    quota_bytes=1 << 30,
)

State = dict[bytes, bytes]
"""key -> encoded KeyValue."""


class Simulator:
    """One cluster, its clients' writes, and a model of the expected state."""

    def __init__(self, directory: Path, seed: int, members: int, *, is_pinned: bool = True) -> None:
        self.rng = rng = Random(seed)
        self.keyspaces: list[PowerCutKeyspaces] = []

        def make(member: MemberId) -> PowerCutKeyspaces:
            place = directory / f"member.{member}"
            made = PowerCutKeyspaces(place, _LIMITS, rng, is_pinned=is_pinned)
            self.keyspaces.append(made)
            return made

        self.lab = MemberLab(members, _LIMITS, keyspaces=make, seed=seed)
        self.acknowledged: dict[bytes, list[tuple[int, bytes]]] = {key: [] for key in KEYS}
        """The acknowledged writes of each key: (revision, value)."""
        self._numbers = 0
        self._states: list[State] = [{}, {}]
        """The expected state at each revision."""

    def run(self, cuts: int, *, of_all: bool) -> None:
        """Repeatedly write, cut the power, recover and compare."""
        lab = self.lab
        for _ in range(cuts):
            lab.leader()
            for _ in range(self.rng.randint(3, 40)):
                self._write()
                lab.elapse(self.rng.choice((0.0001, 0.002, 0.02)))
            victims = list(lab.machines) if of_all else [self.rng.choice(lab.machines)]
            for victim in victims:
                self._cut(victim)
            for victim in victims:
                victim.restart()
                self._check_state(victim)
            self._check_acknowledged()
        for keyspaces in self.keyspaces:
            keyspaces.kill()

    def _write(self) -> None:
        machine = self.rng.choice(self.lab.machines)
        key = self.rng.choice(KEYS)
        self._numbers += 1
        if self.rng.random() < 0.1:
            revision = self.lab.oracle.last_revision - 5
            self.lab.submit(machine, "KV/Compact", rpc_pb2.CompactionRequest(revision=revision), [])
        request = rpc_pb2.TxnRequest()
        put = request.success.add().request_put
        put.key = key
        put.value = b"%d " % self._numbers + self.rng.randbytes(self.rng.choice(SIZES))
        if self.rng.random() < 0.2:
            request.success.add().request_delete_range.key = self.rng.choice(KEYS) + b"/none"
        recorder = _Acknowledged(self.acknowledged[key], put.value)
        self.lab.submit(machine, "KV/Txn", request, recorder)

    def _cut(self, machine: Machine) -> None:
        keyspaces = self.keyspaces[machine.id - 1]
        keyspaces.is_cutting = True
        machine.cut_power()
        keyspaces.is_cutting = False

    def _check_state(self, machine: Machine) -> None:
        """Compare a keyspace, before its log is replayed, with the model at its revision."""
        store = machine.node.member.machine.store
        view = store.view()
        found = {
            decode_key_value(kv).key: kv
            for kvs in view.range_slices(RangeQuery(keys=EVERYTHING))
            for kv in kvs
        }
        view.close()
        assert found == self._state(store.revision), f"at revision {store.revision}"

    def _state(self, revision: int) -> State:
        while len(self._states) <= revision:
            state = dict(self._states[-1])
            for event in self.lab.oracle.history[len(self._states)].events:
                if event.is_delete:
                    state.pop(event.key, None)
                else:
                    state[event.key] = event.key_value
            self._states.append(state)
        return self._states[revision]

    def _check_acknowledged(self) -> None:
        """Every acknowledged write keeps its revision, and its key is at that revision or later."""
        leader = self.lab.leader()
        acknowledged = {key: list(writes) for key, writes in self.acknowledged.items()}
        request = rpc_pb2.RangeRequest(key=b"\0", range_end=b"\0")
        response = self.lab.call(leader, "KV/Range", request, rpc_pb2.RangeResponse)
        assert isinstance(response, rpc_pb2.RangeResponse), response
        found = {kv.key: kv.mod_revision for kv in response.kvs}
        for key, writes in acknowledged.items():
            for revision, value in writes:
                assert found[key] >= revision
                assert decode_key_value(self._state(revision)[key]).value == value


class _Acknowledged(list[CallResult]):
    """Records the response to a write."""

    def __init__(self, writes: list[tuple[int, bytes]], value: bytes) -> None:
        super().__init__()
        self._writes = writes
        self._value = value

    def append(self, response: CallResult) -> None:
        if isinstance(response, bytes):
            revision = rpc_pb2.TxnResponse.FromString(response).header.revision
            self._writes.append((revision, self._value))


def run_world(
    seed: int, members: int, cuts: int = CUTS_PER_WORLD, *, of_all: bool, is_pinned: bool = True
) -> int:
    """Run one simulation; return the number of data file images."""
    with small_data_files(), TemporaryDirectory(prefix="kvstore-power-cut-") as directory:
        sim = Simulator(Path(directory), seed, members, is_pinned=is_pinned)
        sim.run(cuts, of_all=of_all)
        return sum(keyspaces.images for keyspaces in sim.keyspaces)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("members", "of_all"), [kind[1:] for kind in KINDS], ids=[kind[0] for kind in KINDS]
)
def test_a_power_cut_at_any_moment_loses_nothing_acknowledged(
    members: int, *, of_all: bool
) -> None:
    images = run_world(2, members, of_all=of_all)
    assert images >= CUTS_PER_WORLD * (members if of_all else 1)


@pytest.mark.slow
def test_without_the_pin_the_same_images_show_corruption() -> None:
    """The control opens files that may be arbitrarily corrupt, so it runs in subprocesses."""
    # Run uncompiled even if servers are compiled, because the backend is subclassed.
    environment = {**os.environ, "PYTHONPATH": str(ROOT)}
    outcomes = [
        subprocess.run(
            [sys.executable, "-m", "tests.property.test_power_cut_cluster", "--control", str(seed)],
            capture_output=True,
            check=False,
            env=environment,
            timeout=120,
        ).returncode
        for seed in range(CONTROL_WORLDS)
    ]
    wrong = [code for code in outcomes if code == WRONG_IMAGE or code < 0]
    assert wrong, f"an unpinned checkpoint was never found wrong: {outcomes}"


def main() -> int:
    """Take `--control SEED`, or the number of power failures of each kind."""
    if sys.argv[1] == "--control":
        try:
            run_world(int(sys.argv[2]), 3, of_all=True, is_pinned=False)
        except (AssertionError, lmdb.Error, MemberFailed):
            os._exit(WRONG_IMAGE)
        return 0
    cuts = int(sys.argv[1])
    for what, members, of_all in KINDS:
        images = sum(
            run_world(seed, members, of_all=of_all)
            for seed in range(1000, 1000 + -(-cuts // CUTS_PER_WORLD))
        )
        print(f"power cuts of {what}: at least {cuts}, {images} images of data files: ok")
    return 0


if __name__ == "__main__":
    sys.exit(main())
