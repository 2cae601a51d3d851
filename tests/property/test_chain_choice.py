"""Seeded lives of a cluster with clock steps, outages and restores: a restore never picks wrongly.

The choice goes by names, so the model writes empty files, and remembers the true order of things.
"""

from collections import Counter
from dataclasses import dataclass, field
from random import Random

import pytest

from kvstore.backup.ancestry import CLOCK_STEP_MS, Ancestry
from kvstore.backup.bumping import sufficient_bump
from kvstore.backup.errors import BackupError
from kvstore.backup.names import Chain, Changes, Full, Origin, Point
from kvstore.backup.planning import Goal, listings, plan_restore
from kvstore.backup.resuming import Survey, origin_of
from kvstore.backup.source import Source
from kvstore.base.etcd_ids import restored_cluster_id
from kvstore.base.ids import ClusterId
from tests.support.simulated.backup_lab import MemoryTarget

pytestmark = pytest.mark.slow

MINUTE_MS, HOUR_MS = 60_000, 3_600_000
CLUSTER, WRITER, BUMP = ClusterId(0x1234_5678_9ABC), "0000000a", 1000
EMPTY = Point(1, 1, 0)
FAR_AHEAD_MS = 900 * HOUR_MS
"""Longer than any life, so the true time never catches up."""


@dataclass
class Life:
    """One cluster at a time, which backs up to one target."""

    rng: Random
    offsets_ms: list[int]
    """The errors that its clock may have."""
    unrecorded_share: float = 0.0
    """How many chains are begun by a release that writes no origin."""
    target: MemoryTarget = field(default_factory=MemoryTarget)
    true_ms: int = 1_800_000_000_000
    offset_ms: int = 0
    cluster_id: ClusterId = CLUSTER
    source: Source | None = None
    at: Point = EMPTY
    value: int = 0
    """Identifies the state: every write draws a new one."""
    chains: list[Chain] = field(default_factory=list)
    """In their true order."""
    own: list[Chain] = field(default_factory=list)
    """Those since the last restore."""
    states: dict[Chain, list[tuple[Point, int]]] = field(default_factory=dict)
    moments: dict[int, Chain] = field(default_factory=dict)
    """The chain that was current at some times when the clock was right."""
    revision_seen: int = 1
    is_linear: bool = True
    """Whether every chain has an origin that leads back to all earlier ones."""

    @property
    def clock_ms(self) -> int:
        return self.true_ms + self.offset_ms

    def begin_chain(self) -> None:
        self.true_ms += 1000
        self.at = Point(self.at.index, self.at.revision, self.clock_ms)
        chain_id = f"{self.rng.getrandbits(32):08x}"
        chain = Chain(self.clock_ms, self.cluster_id, self.at.revision, chain_id)
        if self.rng.random() < self.unrecorded_share:
            self.is_linear = False
        else:
            self.target.put(str(self._origin(chain)), b"")
        full = Full(chain, self.at, 1, WRITER)
        self.target.put(full.part(1), b"")
        self.target.put(full.manifest(1), b"")
        self.chains.append(chain)
        self.own.append(chain)
        self.states[chain] = [(self.at, self.value)]

    def _origin(self, chain: Chain) -> Origin:
        ancestry = Ancestry(listings(self.target) if self.chains else [])
        own = ancestry.history_of(self.own[-1]) if self.own else None
        source = self.source if self.source and self.source.chain in self.chains else None
        found = Survey([], [], ancestry.history_of(source.chain) if source else None)
        return origin_of(Origin(chain, self.at.index, WRITER, chain.id), found, own, source)

    def _apply(self) -> None:
        self.true_ms += self.rng.choice([1000, MINUTE_MS, 20 * MINUTE_MS])
        unix_ms = max(self.at.unix_ms, self.clock_ms)
        self.at = Point(self.at.index + 1, self.at.revision + 1, unix_ms)
        self.value = self.rng.getrandbits(64)
        self.revision_seen = max(self.revision_seen, self.at.revision)

    def write(self) -> None:
        self._apply()
        chain = self.chains[-1]
        self.target.put(str(Changes(chain, self.at.index, self.at, 1, WRITER)), b"")
        self.states[chain].append((self.at, self.value))
        self.true_ms += 10
        if not self.offset_ms:
            self.moments[self.true_ms] = chain

    def step_clock(self) -> None:
        self.offset_ms = self.rng.choice([0, 0, *self.offsets_ms])
        if self.at.unix_ms > self.clock_ms + CLOCK_STEP_MS:
            self.begin_chain()

    def outage(self) -> None:
        self._apply()
        self._apply()
        self.begin_chain()

    def restore(self) -> None:
        self._apply()  # clients have seen it, but the target has not
        chain = self.rng.choice(self.rng.choice([self.own, self.own, self.chains]))
        self.is_linear &= chain in self.own
        point, self.value = self.rng.choice(self.states[chain])
        ancestry, requested = Ancestry(listings(self.target)), self.rng.choice([0, BUMP, BUMP])
        bump = sufficient_bump(ancestry, chain, point.revision, requested)
        assert not requested or point.revision + bump > self.revision_seen
        self.source = Source(chain, point.index, point.revision)
        self.cluster_id = restored_cluster_id(CLUSTER, b"%d %d" % (self.value, bump))
        self._start_over(Point(point.index + 1, point.revision + bump, 0))

    def start_empty(self) -> None:
        self.is_linear, self.source, self.cluster_id, self.value = False, None, CLUSTER, 0
        self._start_over(EMPTY)

    def _start_over(self, at: Point) -> None:
        self.at, self.own = at, []
        self.revision_seen = max(self.revision_seen, at.revision)
        self.begin_chain()

    def lose_a_middle_chain(self) -> None:
        if len(self.own) > 2:
            chain = self.own.pop(self.rng.randrange(1, len(self.own) - 1))
            self.chains.remove(chain)
            self.target.delete(list(self.target.files(str(chain))))
            self.moments = {ms: held for ms, held in self.moments.items() if held != chain}

    def chosen(self, goal: Goal) -> Chain | None:
        """Return the chain that a restore uses; None if it refuses, and says how to go on."""
        try:
            return plan_restore(self.target, goal, now_ms=self.true_ms).base.full.chain
        except BackupError as problem:
            refusal = str(problem)
        assert "--chain" in refusal or "does not reach" in refusal
        return None


def live(seed: int) -> Life:
    rng = Random(seed)
    offsets_ms = [FAR_AHEAD_MS, 2 * HOUR_MS, -2 * HOUR_MS, -FAR_AHEAD_MS][: rng.choice([1, 2, 4])]
    life = Life(rng, offsets_ms, rng.choice([0, 0, 0, 0.5, 1]))
    life.begin_chain()
    steps = [*[life.write] * 8, *[life.step_clock] * 4, life.outage, life.lose_a_middle_chain]
    steps += [life.restore] * (seed % 3)
    # Without an origin, nothing but the clock tells an emptied cluster from an earlier one.
    steps += [life.start_empty] * (seed % 5 == 0 and not life.unrecorded_share)
    for _ in range(rng.randint(5, 30)):
        rng.choice(steps)()
    life.write()
    return life


def check_newest(life: Life, outcomes: Counter[str]) -> None:
    chosen = life.chosen(Goal())
    assert chosen == life.chains[-1] or (chosen is None and not life.is_linear)
    outcomes["newest" if chosen else "newest refused"] += len(life.chains) > 1


def check_times(life: Life, outcomes: Counter[str]) -> None:
    anytime = [life.rng.randint(life.chains[0].unix_ms, life.true_ms) for _ in range(5)]
    for unix_ms in (*life.moments, *anytime):
        chosen = life.chosen(Goal(unix_ms=unix_ms))
        outcomes["time" if chosen else "time refused"] += 1
        if chosen is None:
            is_evident = life.is_linear and life.offsets_ms == [FAR_AHEAD_MS]
            assert not (is_evident and life.moments.get(unix_ms) == life.chains[-1])
            continue
        successors = life.chains[life.chains.index(chosen) + 1 :]
        assert all(unix_ms < chain.unix_ms for chain in successors)
        # A clock that was behind gives later writes this time, which no reader can know.
        if unix_ms in life.moments and min(life.offsets_ms) > 0:
            assert chosen == life.moments[unix_ms]


def check_revisions(life: Life, outcomes: Counter[str]) -> None:
    values: dict[int, set[int]] = {}
    for chain in life.chains:
        for point, value in life.states[chain]:
            values.setdefault(point.revision, set()).add(value)
    for revision, held in values.items():
        chosen = life.chosen(Goal(revision=revision))
        assert chosen is None or len(held) == 1
        assert chosen is not None or not life.is_linear or life.source is not None
        outcomes["revision" if chosen else "revision refused"] += 1


def test_a_restore_uses_the_right_chain_or_asks_for_one(*, full: bool) -> None:
    outcomes = Counter[str]()
    for seed in range(500 if full else 60):
        try:
            life = live(seed)
            for check in (check_newest, check_times, check_revisions):
                check(life, outcomes)
        except AssertionError as failure:
            failure.add_note(f"seed {seed}")
            raise
    assert len(+outcomes) == 6, outcomes
