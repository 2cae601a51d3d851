"""A write-ahead log on a disk that tests can inject faults into."""

from dataclasses import dataclass, field
from pathlib import Path
from random import Random

from kvstore.base.ids import ClusterId, MemberId
from kvstore.base.limits import Limits
from kvstore.simulation.fakes.disk import SimDisk
from kvstore.wal import Recovered, WalIdentity, WriteAheadLog

DIRECTORY = Path("/wal")
IDENTITY = WalIdentity(ClusterId(0xC1), MemberId(0xA1))


class SeededRandom:
    def __init__(self, seed: int = 0) -> None:
        random = Random(seed)
        self.fraction = random.random
        self.bits = random.getrandbits


@dataclass
class Bench:
    """A log on a disk, which can be reopened any number of times."""

    disk: SimDisk = field(default_factory=SimDisk)
    limits: Limits = field(default_factory=lambda: Limits(wal_segment_bytes=2000))
    rng: SeededRandom = field(default_factory=SeededRandom)

    def open(self, identity: WalIdentity = IDENTITY) -> tuple[WriteAheadLog, Recovered]:
        return WriteAheadLog.open(
            DIRECTORY, disk=self.disk, limits=self.limits, identity=identity, entropy=self.rng
        )

    def paths(self) -> list[Path]:
        return [DIRECTORY / name for name in self.disk.names(DIRECTORY) if name.endswith(".wal")]

    def blanks(self) -> list[Path]:
        return [DIRECTORY / name for name in self.disk.names(DIRECTORY) if name.endswith(".blank")]


def append(wal: WriteAheadLog, first: int, count: int, size: int = 100) -> None:
    for index in range(first, first + count):
        wal.append_entry(index, 1, 1, bytes([index % 256]) * size)


def run_maintenance(wal: WriteAheadLog) -> None:
    job = wal.begin_maintenance()
    assert job is not None
    job.run()
    wal.finish_maintenance(job)


def indexes(recovered: Recovered) -> list[int]:
    return [entry.log_index for entry in recovered.entries]
