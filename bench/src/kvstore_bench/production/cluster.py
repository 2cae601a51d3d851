"""A fresh cluster of one store, with mTLS and users, and its resource usage under a load."""

import statistics
import subprocess
import sys
import time
from collections.abc import Generator, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from kvstore.testing.program import KVSTORED, Program
from kvstore_bench import records, usage
from kvstore_bench.drivers import Load, LoadFailed, go_client
from kvstore_bench.drivers.go_client import Access, Plan, Tick
from kvstore_bench.measurement import Measurement
from kvstore_bench.members import Members, inherited_environment
from kvstore_bench.production.profiler import Profiler
from kvstore_bench.reference import etcdctl
from kvstore_bench.results import OURS, REFERENCE

_QUOTA_BYTES = 8 * 1024**3
_GETS = 10
_FAST_LOGINS = "--bcrypt-cost=4"
"""Setting up a cluster hashes ten passwords, and a measurement none."""


@dataclass(frozen=True, slots=True)
class Store:
    """A server and its command-line client, with their name in the report."""

    name: str
    program: Program
    control: tuple[str, ...]
    """Empty if the client is not installed."""


KVSTORE = Store(OURS, KVSTORED, (sys.executable, "-P", "-m", "kvstore.cli.control"))


def etcd_store(program: Program) -> Store:
    """Return the store of an etcd server."""
    control = etcdctl(program)
    return Store(REFERENCE, program, (control,) if control else ())


@dataclass(frozen=True, slots=True, kw_only=True)
class Setup:
    """What all measurements of a command share."""

    driver: Path
    directory: Path
    objects: int
    profiler: Profiler | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Sample:
    """A tick of the load, and the totals of all members at that moment."""

    tick: Tick
    cpu_s: float
    written_bytes: int
    anonymous_mib: float
    data_mib: float
    files: int
    descriptors: int


def measurement_of(samples: Sequence[Sample], load: Load | None = None) -> Measurement:
    """Summarize the time between the first sample and the last.

    Memory and disk space rise and fall with garbage collections and compactions, so they are
    averaged, over the last third: what preceded the measurement has least effect there.
    """
    first, last = samples[0], samples[-1]
    load = load or go_client.load_of([sample.tick for sample in samples[1:]])
    late = samples[-max(1, len(samples) // 3) :]
    cpu_s = max(last.cpu_s - first.cpu_s, usage.CPU_RESOLUTION_S)
    return Measurement(
        load=load,
        server_cpu_us=1e6 * cpu_s / load.operations,
        server_cores=cpu_s / load.seconds,
        anonymous_mib=statistics.fmean(sample.anonymous_mib for sample in late),
        disk_bytes=(last.written_bytes - first.written_bytes) / load.operations,
        data_mib=statistics.fmean(sample.data_mib for sample in late),
    )


class Cluster:
    """Running members, which start with authentication enabled."""

    def __init__(self, setup: Setup, store: Store, members: Members) -> None:
        self._setup = setup
        self._store = store
        self._members = members
        self._has_users = True
        leader = members.leader()
        self.pids = members.pids[leader:] + members.pids[:leader]
        """The process IDs, beginning with that of the first leader."""

    def use_users(self, *, is_enabled: bool) -> None:
        """Enable or disable authentication for the following loads."""
        if is_enabled != self._has_users:
            self._members.switch_auth(is_enabled=is_enabled)
            self._has_users = is_enabled

    def samples(self, plan: Plan, name: str) -> Generator[Sample, None, None]:
        """Run a plan, and yield a sample when its measurement begins, and then every second.

        Raises:
            LoadFailed: a request or a check failed, or a member exited.
        """
        profiler = self._setup.profiler if self._store.name == OURS and plan.seconds else None
        ticks = go_client.ticks(self._setup.driver, self._access(), plan)
        with closing(ticks), ExitStack() as profiling:
            for number, tick in enumerate(ticks):
                yield self._sample(tick)
                if profiler and number == 0:
                    profiling.enter_context(profiler.attached(self.pids, name, plan.seconds))
                elif tick.is_last:  # the final checks are no part of the load
                    profiling.close()

    def measure(self, plan: Plan, name: str) -> Measurement:
        """Run a plan to its end; `name` is for the profiler's output."""
        return measurement_of(list(self.samples(plan, name)))

    def measure_get(self) -> Measurement:
        """Time the store's own command-line client, from its start to its exit, reading one key.

        Its certificate identifies the user: with a password, bcrypt would take most of the time.

        Raises:
            LoadFailed: the command failed, or printed another value.
        """
        key, value, access = records.key(0), records.documents(100, 100)[0], self._access()
        with self._members.client(self._members.endpoints[0]) as client:
            client.put(key, value)
        command = [
            *self._store.control,
            f"--endpoints={','.join(access.endpoints)}",
            *(f"--cacert={access.ca}", f"--cert={access.certificate}", f"--key={access.key}"),
            *("get", key.decode()),
        ]

        def get_us() -> int:
            started = time.perf_counter()
            done = subprocess.run(
                command, capture_output=True, check=False, env=inherited_environment()
            )
            if done.returncode or done.stdout.split() != [key, value]:
                raise LoadFailed(f"get printed {done.stdout + done.stderr!r}")
            return round(1e6 * (time.perf_counter() - started))

        get_us()  # fills the page cache and the bytecode cache
        before = self._sample(Tick())
        took_us = [get_us() for _ in range(_GETS)]
        load = Load.of(
            took_us,
            seconds=sum(took_us) / 1e6,
            driver="command line",
            driver_cpu_s=0.0,
            status_check="output compared",
        )
        return measurement_of([before, self._sample(Tick())], load)

    def _access(self) -> Access:
        return self._members.access(as_user=self._has_users)

    def _sample(self, tick: Tick) -> Sample:
        directories = self._members.data_directories
        sizes = [size for directory in directories for size in usage.file_sizes(directory)]
        try:
            return Sample(
                tick=tick,
                cpu_s=usage.cpu_time_s(self.pids),
                written_bytes=usage.written_bytes(self.pids),
                anonymous_mib=sum(map(usage.anonymous_mib, self.pids)),
                data_mib=sum(sizes) / 1024**2,
                files=len(sizes),
                descriptors=sum(map(usage.descriptors, self.pids)),
            )
        except (KeyError, OSError) as error:  # an exited process has no memory, or no entry at all
            raise LoadFailed(f"no usage of a member: {error!r}") from error


@contextmanager
def fresh(
    setup: Setup, store: Store, *, size: int = 3, quota_bytes: int = _QUOTA_BYTES
) -> Iterator[Cluster]:
    """Start members on empty directories, and remove them on exit.

    Raises:
        LoadFailed: from the block, with the store's name and the logs of members that exited.
    """
    with Members(
        store.program,
        size,
        flags=(f"--quota-backend-bytes={quota_bytes}", _FAST_LOGINS),
        directory=setup.directory,
        is_secured=True,
        has_auth=True,
    ) as members:
        try:
            yield Cluster(setup, store, members)
        except LoadFailed as error:
            exits = "".join(f"\na member exited:\n{log}" for log in members.exit_logs())
            raise LoadFailed(f"{store.name} failed: {error}{exits}") from error
