"""Members on real keyspaces gain checksums after the rise, and stop when they find damage."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from kvstore.backend.damage import DAMAGED_FILE
from kvstore.backend.lmdb_backend import LmdbBackend
from kvstore.backend.lmdb_file import DATA_FILE
from kvstore.base import failpoint
from kvstore.base.cluster_version import CHECKSUMS
from kvstore.base.errors import KeyspaceDamaged
from kvstore.base.limits import Limits
from kvstore.member.lmdb_keyspaces import LmdbKeyspaces
from kvstore.simulation.fakes.host import PowerCut
from kvstore.simulation.machine import Machine
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import Status
from tests.support.simulated.member_lab import MemberLab

pytestmark = pytest.mark.slow

LIMITS = Limits(wal_segment_bytes=16 * 1024)
VALUE = b"as it was written"


class RealKeyspaces(LmdbKeyspaces):
    """LMDB keyspaces in place of `SimKeyspaces`."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory, LIMITS)
        self._open: list[LmdbBackend] = []

    def open(self, generation: int) -> LmdbBackend:
        self._open.append(super().open(generation))
        return self._open[-1]

    def kill(self) -> None:
        while self._open:
            self._open.pop().close()

    def fill(self, *, is_full: bool) -> None:
        pass

    def fail_syncs(self, *, syncs_fail: bool) -> None:
        pass


@pytest.fixture
def lab(tmp_path: Path) -> Iterator[MemberLab]:
    keyspaces = RealKeyspaces(tmp_path)
    started = MemberLab(1, LIMITS, keyspaces=lambda _: keyspaces)  # type: ignore[arg-type, return-value]
    started.leader().publish_name()
    started.put(started.leader(), b"k", VALUE)
    yield started
    keyspaces.kill()


def backend_of(machine: Machine) -> LmdbBackend:
    backend = machine.node.member.machine.backend
    assert isinstance(backend, LmdbBackend)
    return backend


def raise_version(lab: MemberLab, version: int = CHECKSUMS) -> None:
    lab.leader().node.versions.request(version, lambda _: None)
    lab.elapse(1.5)


def damage_the_value(backend: LmdbBackend) -> None:
    with (backend.directory / DATA_FILE).open("r+b") as file:
        content, place = file.read(), -1
        while (place := content.find(VALUE, place + 1)) >= 0:
            os.pwrite(file.fileno(), b"A", place)


def test_checksums_wait_for_their_cluster_version(lab: MemberLab) -> None:
    raise_version(lab, CHECKSUMS - 1)
    assert not backend_of(lab.leader()).has_checksums
    raise_version(lab)
    assert backend_of(lab.leader()).has_checksums
    assert lab.value(lab.leader(), b"k") == VALUE


@pytest.mark.parametrize(
    "point",
    [
        "checkpoint_before_sync",
        "checkpoint_after_save",
        "defragmentation_before_switch",
        "defragmentation_after_switch",
    ],
)
def test_a_crash_during_the_conversion_loses_nothing(lab: MemberLab, point: str) -> None:
    def crash() -> None:
        if machine.node.defragmentation.is_running:
            raise PowerCut

    machine = lab.leader()
    failpoint.arm(point, crash)
    try:
        with pytest.raises(PowerCut):
            raise_version(lab)
    finally:
        failpoint.disarm(point)
    machine.kill()
    machine.start()
    lab.put(lab.leader(), b"later", b"v")
    lab.elapse(0.5)
    assert backend_of(machine).has_checksums
    assert [lab.value(machine, key) for key in (b"k", b"later")] == [VALUE, b"v"]


def test_the_conversion_waits_for_disk_space(
    lab: MemberLab, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as full:
        full.setattr("kvstore.backend.lmdb_backend.free_bytes", lambda _: 0)
        raise_version(lab)
        lab.put(lab.leader(), b"later", b"v")
        assert not backend_of(lab.leader()).has_checksums
    lab.elapse(5.0)
    assert backend_of(lab.leader()).has_checksums
    assert [lab.value(lab.leader(), key) for key in (b"k", b"later")] == [VALUE, b"v"]


def test_a_read_of_damage_fails_and_stops_the_member(lab: MemberLab) -> None:
    raise_version(lab)
    machine, results = lab.leader(), list[bytes | Status]()
    damage_the_value(backend_of(machine))
    lab.submit(machine, "KV/Range", rpc_pb2.RangeRequest(key=b"k"), results)
    with pytest.raises(KeyspaceDamaged):
        lab.elapse(0.2)
    assert all(isinstance(result, Status) for result in results)
    assert (backend_of(machine).directory / DAMAGED_FILE).exists()


def test_the_scrubber_stops_a_member_whose_damage_nobody_reads(lab: MemberLab) -> None:
    raise_version(lab)
    machine = lab.leader()
    machine.node.integrity._step_at = 0.0
    lab.elapse(4.0)
    assert machine.node.integrity.scrubbed_unix_s
    damage_the_value(backend_of(machine))
    machine.node.integrity._step_at = 0.0
    with pytest.raises(KeyspaceDamaged, match="at offset"):
        lab.elapse(0.3)
