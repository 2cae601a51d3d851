"""Runs one seed: a cluster is founded, and goes through episodes until the seed counts."""

import asyncio
import shutil
from collections.abc import Iterable, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

from kvstore.base.limits import GIB
from kvstore.simulation.fakes.simulator import START, Simulator
from kvstore.simulation.oracle import Oracle, Violation
from tests.simulation.everything import fleets
from tests.simulation.everything.episodes import EPISODES
from tests.simulation.everything.runtime import Loop, simulated
from tests.simulation.everything.site import Site
from tests.simulation.outcome import (
    FAULTS_MIN,
    OPERATIONS_MIN,
    VIRTUAL_MIN_S,
    Outcome,
    faults_in,
)

_IN_MEMORY = Path("/dev/shm")


def run_seed(
    seed: int, *, is_traced: bool = False, episodes: Sequence = (), is_founding: bool = False
) -> Outcome:
    """Run one seed to completion, or to the first violation. `episodes` replace the drawn ones.

    `is_founding` selects the hosts that are started with `--peers`.
    """
    sim = Simulator(seed, is_traced=is_traced)
    oracle, failures = Oracle(sim), list[BaseException]()
    loop, outcome = Loop(sim, failures.append), Outcome(seed, counts=oracle.counts)
    with TemporaryDirectory(prefix="kvstore-sim-", dir=_parent()) as place, simulated(loop, seed):
        site = (fleets.Fleet if is_founding else Site)(loop, oracle, Path(place))
        drawn = _drawn_for_fleet(site) if is_founding else _drawn(site, EPISODES)
        story = loop.create_task(_story(site, episodes or drawn))
        try:
            _run(loop, story, failures)
        except Violation as violation:
            outcome.guarantee, outcome.detail = violation.guarantee, str(violation)
        except Exception as problem:  # any exception that stops a member is a failure
            outcome.guarantee = f"no_exception ({type(problem).__name__})"
            outcome.detail = f"{problem!r} (at {sim.now - START:.4f} s)"
            if is_traced:
                print("\n".join(sim.trace))
                raise
        finally:
            outcome.trace = [line.replace(place, "") for line in sim.trace or ()]
            outcome.virtual_s = sim.now - START
            story.cancel()
            _shut_down(site)
    outcome.operations = oracle.counts["operation ok"]
    return outcome


def _run(loop: Loop, story: asyncio.Task, failures: list[BaseException]) -> None:
    loop.run_until(lambda: bool(failures) or story.done())
    if failures:
        raise failures[0]
    story.result()


def _parent() -> Path | None:
    """Prefer a filesystem on which a sync takes no time."""
    has_room = _IN_MEMORY.is_dir() and shutil.disk_usage(_IN_MEMORY).free > 2 * GIB
    return _IN_MEMORY if has_room else None


async def _story(site: Site, episodes: Iterable) -> None:
    await site.found()
    for episode in episodes:
        if episode is not fleets.rest:
            site.fault(episode.__name__)
        site.troubles.brew()
        await episode(site)
        await site.settle()
    for history in site.histories:
        history.verify()
    site.oracle.record("converged")


def _drawn(site: Site, episodes: Sequence):
    counts = site.oracle.counts
    while (
        counts["operation ok"] < OPERATIONS_MIN
        or faults_in(counts) < FAULTS_MIN
        or site.sim.now < START + VIRTUAL_MIN_S
    ):
        yield site.rng.choice(episodes)


def _drawn_for_fleet(site: Site):
    """Yield few episodes, since every seed is another founding, and starts are expensive."""
    yield from site.rng.choices(fleets.EPISODES, k=2)
    yield from _drawn(site, [fleets.rest])


def _shut_down(site: Site) -> None:
    """Let every server close its files."""
    site.sim.clear()
    for host in site.hosts:
        host.is_enabled = False
        host.kill()
    site.sim.clear()
    site.loop.run_until(lambda: all(host.process is None for host in site.hosts))
    site.loop.close()
