"""A few seeds of each recipe alone, under contention, and of all together: `make sim-recipes`."""

import pytest

from tests.conftest import FULL
from tests.simulation import failed_seeds
from tests.simulation.recipes.seeds import RECIPES, Scenario

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("recipe", RECIPES, ids=lambda recipe: recipe.name)
def test_a_recipe_holds_with_many_participants(recipe):
    scenario = Scenario((recipe,), workers=5, turns=2)
    outcomes = [scenario.run_seed(seed) for seed in range(300 if FULL else 4)]
    assert [outcome.detail for outcome in outcomes if outcome.guarantee] == []
    assert any(outcome.counts[f"{recipe.name}: completed"] for outcome in outcomes)


@pytest.mark.parametrize("seed", [0, 1, *failed_seeds.RECIPES])
def test_all_recipes_hold_together(seed):
    assert Scenario().run_seed(seed).detail == ""
