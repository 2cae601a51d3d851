"""The runner's rules for seeds that do not count."""

from collections import Counter

from tests.simulation.outcome import FAULTS_MIN, OPERATIONS_MIN, VIRTUAL_MIN_S, Outcome
from tests.simulation.runner import Simulation, Totals, problems, replacements


def outcome(seed: int, operations: int = OPERATIONS_MIN) -> Outcome:
    counts = Counter({"fault: kill": FAULTS_MIN, "converged": 1})
    return Outcome(seed, counts=counts, virtual_s=VIRTUAL_MIN_S, operations=operations)


SIMULATION = Simulation("none", outcome, outcome, probes=("fault: kill",))


def totals(seeds: int, *, idle: int) -> Totals:
    made = Totals()
    for seed in range(seeds):
        made.add(outcome(seed, OPERATIONS_MIN - (seed < idle)))
    return made


def test_seeds_that_do_not_count_are_replaced() -> None:
    run = totals(2000, idle=2)
    requested = []
    for others in replacements(run, range(2000)):
        requested.append(others)
        run.add(outcome(others[0], operations=0 if len(requested) == 1 else OPERATIONS_MIN))
        for seed in others[1:]:
            run.add(outcome(seed))
    assert requested == [range(2000, 2002)]
    assert problems(SIMULATION, run) == ["3 seeds saw too little to count"]


def test_a_run_with_too_many_uncounted_seeds_fails() -> None:
    assert list(replacements(totals(2000, idle=3), range(2000))) == []
    assert problems(SIMULATION, totals(2000, idle=3)) == ["3 seeds saw too little to count"]
    assert problems(SIMULATION, totals(100, idle=1)) == ["1 seeds saw too little to count"]
    assert problems(SIMULATION, totals(2000, idle=2)) == []
