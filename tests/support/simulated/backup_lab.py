"""A simulated cluster that backs up to a target in memory, and restores from it."""

from collections.abc import Sequence
from dataclasses import replace
from random import Random

from kvstore.apply import StateMachine
from kvstore.backend.backend import Backend
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.backup.agent import BackupAgent
from kvstore.backup.archive import Archive
from kvstore.backup.envelope import Key
from kvstore.backup.errors import TargetFailed
from kvstore.backup.planning import Goal, listings, plan_restore
from kvstore.backup.policy import Policy
from kvstore.backup.replay import replay
from kvstore.backup.source import Source
from kvstore.backup.verification import problems_of
from kvstore.base.cluster_version import NEWEST_VERSION
from kvstore.base.limits import Limits
from kvstore.mvcc import HashResult, Store
from kvstore.simulation.fakes.host import SimWorker
from kvstore.simulation.fakes.simulator import SeededEntropy
from kvstore.simulation.machine import Machine
from tests.support.simulated.member_lab import MemberLab

KEY = Key(bytes(range(32)))
POLICY = Policy(interval_s=0.5, full_interval_s=4.0, retention_s=0.0, piece_bytes=2048)
NEWEST = Goal()


class MemoryTarget:
    """A `Target` that can be down or full, or lose the responses to its writes."""

    def __init__(self) -> None:
        self.stored: dict[str, bytes] = {}
        self.fault = ""
        """Empty, "down", "full" or "no response"."""

    def __str__(self) -> str:
        return "the target"

    def put(self, name: str, content: bytes) -> None:
        self._fail_if("down", "full")
        self.stored[name] = content
        self._fail_if("no response")

    def get(self, name: str) -> bytes | None:
        self._fail_if("down")
        return self.stored.get(name)

    def files(self, folder: str) -> dict[str, int]:
        self._fail_if("down")
        prefix = f"{folder}/" if folder else ""
        return {name: len(file) for name, file in self.stored.items() if name.startswith(prefix)}

    def folders(self, folder: str) -> list[str]:
        depth = folder.count("/") + 2 if folder else 1
        paths = [name.split("/") for name in self.files(folder)]
        return sorted({"/".join(path[:depth]) for path in paths if len(path) > depth})

    def delete(self, names: Sequence[str]) -> None:
        self._fail_if("down")
        for name in names:
            self.stored.pop(name, None)

    def _fail_if(self, *faults: str) -> None:
        if self.fault in faults:
            raise TargetFailed(f"the target: {self.fault}")


def hash_of(store: Store, revision: int = 0) -> HashResult:
    """Return the HashKV of a store."""
    view = store.view()
    slices = view.hash_kv(revision)
    try:
        while True:
            next(slices)
    except StopIteration as end:
        result: HashResult = end.value
        return result
    finally:
        view.close()


def restored(
    archive: Archive,
    goal: Goal = NEWEST,
    chain: str = "",
    backend: Backend | None = None,
    now_ms: int | None = None,
) -> StateMachine:
    """Restore a state, by default into memory."""
    backend = backend or MemoryBackend()
    recipe = plan_restore(archive.target, goal, chain, now_ms=now_ms)
    replay(archive, recipe, backend, lambda _: None)
    return StateMachine(backend)


def problems(archive: Archive) -> list[str]:
    """Return what `backup verify` finds."""
    return [
        problem
        for listing in listings(archive.target)
        for problem in problems_of(archive, listing, listing.all_changes(), lambda _: None)
    ]


class BackupLab(MemberLab):
    """Members with backup agents. Labs with different seeds share a cluster ID, but no birth."""

    def __init__(  # noqa: PLR0913
        self,
        members: int = 3,
        limits: Limits | None = None,
        *,
        seed: int = 1,
        policy: Policy = POLICY,
        target: MemoryTarget | None = None,
        key: Key | None = KEY,
        version: int = NEWEST_VERSION,
        source: Source | None = None,
        birth_seed: int | None = None,
    ) -> None:
        """Unless `version` is the newest, it rises only on request.

        With `birth_seed`, the members are those of the lab with that seed.
        """

        def configure(machine: Machine) -> None:
            machine.founding_version = version if version == NEWEST_VERSION else 0
            machine.versions = replace(machine.versions, delay_s=1e9)
            machine.publishes_name = True

        super().__init__(members, limits, seed=seed, configure=configure)
        self.target = target or MemoryTarget()
        self.archive = Archive(self.target, key, SeededEntropy(Random(seed)))
        self.agents: dict[Machine, BackupAgent] = {}
        self.hashes: dict[tuple[int, int], HashResult] = {}
        """The HashKV of each state so far, by revision and compact revision."""
        self._policy = policy
        self._seed = seed
        self._source = source
        self._birth_seed = birth_seed or seed
        self._hashed_revision = 0
        self._workers: dict[Machine, list[SimWorker]] = {}
        for machine in self.machines:
            self._attach(machine)
        self.elapse(2.0)

    @property
    def agent(self) -> BackupAgent:
        """The leader's agent."""
        return self.agents[self.leader()]

    @property
    def store(self) -> Store:
        """The leader's store."""
        return self.leader().node.member.machine.store

    def restart(self, machine: Machine) -> None:
        """Start a killed member with a new agent."""
        machine.restart()
        self._attach(machine)

    def hang_target(self, machine: Machine, duration_s: float) -> None:
        """Block a member's accesses to the target."""
        for worker in self._workers[machine]:
            worker.held_until = self.sim.now + duration_s

    def write(self, count: int, pause_s: float = 0.2) -> None:
        """Put `count` values, with a pause after each."""
        for _ in range(count):
            revision = self.store.revision
            value = b"%d of lab %d " % (revision, self._seed) * 8
            self.put(self.leader(), b"key %d" % (revision % 20), value)
            self.elapse(pause_s)

    def assert_original(self, machine: StateMachine) -> None:
        """Assert that a restored state is one that this cluster has had."""
        store = machine.store
        assert hash_of(store) == self.hashes[store.revision, store.compact_revision]

    def _attach(self, machine: Machine) -> None:
        rng = Random(self.sim.rng.getrandbits(64))
        workers = [SimWorker(self.sim, machine, lambda: rng.uniform(0.001, 0.05)) for _ in range(2)]
        self._workers[machine] = workers
        self.agents[machine] = BackupAgent(
            machine.node,
            self.archive,
            self._policy,
            birth=machine.id + 1000 * (self._birth_seed - 1),
            entropy=SeededEntropy(rng),
            changes_worker=workers[0],
            bulk_worker=workers[1],
            source=self._source,
        )
        member = machine.node.member
        member.register(on_applied=lambda: self._note_hashes(member.machine.store))

    def _note_hashes(self, store: Store) -> None:
        for revision in range(min(self._hashed_revision + 1, store.revision), store.revision + 1):
            if (revision, store.compact_revision) not in self.hashes:
                self.hashes[revision, store.compact_revision] = hash_of(store, revision)
        self._hashed_revision = max(self._hashed_revision, store.revision)
