"""A few seeds of the member simulation. `python -m tests.simulation.members` runs many."""

import pytest

from kvstore.base import fast_paths
from tests.simulation import failed_seeds
from tests.simulation.members.cluster import run_seed

# Without the fast paths a seed takes another course, so one that once failed is like any other.
SEEDS = [*range(1000, 1008), *(failed_seeds.MEMBERS if fast_paths.ARE_ON else ())]


@pytest.mark.parametrize(
    "seed", [SEEDS[0], *(pytest.param(seed, marks=pytest.mark.slow) for seed in SEEDS[1:])]
)
def test_every_guarantee_holds_under_faults(seed: int) -> None:
    outcome = run_seed(seed)
    replay = f"python -m tests.simulation.members --trace {seed}"
    assert not outcome.guarantee, f"{outcome.detail}; {replay}"
    assert outcome.counts["converged"]
