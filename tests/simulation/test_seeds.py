"""A few seeds of the simulation; `make sim` runs many."""

import pytest

from tests.simulation import failed_seeds
from tests.simulation.cluster import run_seed

SEEDS = [*range(1000, 1012), *failed_seeds.ENGINES]


@pytest.mark.parametrize(
    "seed", [SEEDS[0], *(pytest.param(seed, marks=pytest.mark.slow) for seed in SEEDS[1:])]
)
def test_every_guarantee_holds_under_faults(seed: int) -> None:
    outcome = run_seed(seed)
    assert not outcome.guarantee, f"{outcome.detail}; python -m tests.simulation --trace {seed}"
