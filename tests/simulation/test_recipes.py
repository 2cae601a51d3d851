"""A few seeds of each recipe alone, under contention, and of all together: `make sim-recipes`."""

import pytest

from kvstore.simulation import Plan
from tests.conftest import FULL
from tests.simulation import failed_seeds
from tests.simulation.recipes import shared_state
from tests.simulation.recipes.seeds import RECIPES, Scenario

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("recipe", RECIPES, ids=lambda recipe: recipe.name)
def test_a_recipe_holds_with_many_participants(recipe):
    scenario = Scenario((recipe,), workers=5, turns=2)
    outcomes = [scenario.run_seed(seed) for seed in range(300 if FULL else 4)]
    assert [outcome.detail for outcome in outcomes if outcome.guarantee] == []
    assert any(outcome.counts[f"{recipe.name}: completed"] for outcome in outcomes)


def test_a_queue_behind_a_long_job_hides_no_item():
    scenario = Scenario((shared_state.QueueBehindLongJob,), workers=4, turns=3)
    outcomes = [scenario.run_seed(seed) for seed in range(300 if FULL else 3)]
    assert [outcome.detail for outcome in outcomes if outcome.guarantee] == []
    assert any(outcome.counts["long_job: gaps"] for outcome in outcomes)


@pytest.mark.parametrize("seed", [0, 1, *failed_seeds.RECIPES])
def test_all_recipes_hold_together(seed):
    assert Scenario().run_seed(seed).detail == ""


def test_closing_a_client_ends_a_read_that_is_still_connecting():
    plan = Plan.parse(
        "2 disconnect_worker@1.2/130 pause_worker@5.3/70 delay_request@1.2/1.72"
        " delay_request@3.2/0.0218"
    )
    run, _ = Scenario((shared_state.Transact,), workers=5, turns=2).run(plan)
    assert run.error is None
