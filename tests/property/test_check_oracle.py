"""Every check, compared with a brute-force search on small histories.

`make verdicts` runs this module as a program, with more histories, and prints the counts.
"""

import sys
from collections import Counter
from dataclasses import replace
from random import Random

import pytest

from kvstore.check import History, Outcome, Verdict, check, write_history
from kvstore.check.linearizability import Search
from kvstore.check.models import RegisterModel
from kvstore.check.shrink import shrunk
from kvstore.check.store_evidence import mentions
from kvstore.check.verdict import Budget
from tests.property.brute_force import Keys, SharedStore, Spec, Store, is_possible
from tests.property.small_histories import REVISIONS, WORLDS, QueueModel, mutated, valid_history

HISTORIES = 2000


def compared(name: str, seed: int) -> str:
    """Return the verdict on one history, after comparing it with brute force."""
    world, random = WORLDS[name], Random(f"{name} {seed}")
    while not (tried := valid_history(random, world)).has_evidence:
        pass
    is_valid = seed % 4 == 0
    for _ in range(0 if is_valid else random.randint(1, 2)):
        tried = mutated(random, world, tried)
    specs: list[Spec] = [world.spec()]
    if world.has_unknown_start and not any("revision" in o.fields for o in tried.operations):
        specs = [Store(revision) for revision in range(1, 12)]
        if not any(mentions(o.result, frozenset(REVISIONS)) for o in tried.operations):
            specs.append(SharedStore())  # this is how a store with other writers is recorded
    possible = any(is_possible(tried, spec) for spec in specs)

    report = check(tried, models=world.models, model=None if world.models else QueueModel())

    where = f"{name}, seed {seed}\n{report.text}{''.join(write_history(tried))}"
    assert possible or not is_valid, f"brute force rejects a valid history: {where}"
    if not tried.has_evidence:
        assert report.verdict is Verdict.UNKNOWN, where
        return "no evidence"
    assert report.verdict is (Verdict.HOLDS if possible else Verdict.VIOLATED), where
    return report.verdict.value


def counted(name: str, histories: int) -> Counter[str]:
    return Counter(compared(name, seed) for seed in range(-(-histories // len(WORLDS))))


@pytest.mark.parametrize("name", WORLDS)
def test_verdicts_match_brute_force(name: str) -> None:
    counts = counted(name, HISTORIES)
    assert counts["holds"] > 30
    assert counts["violated"] > 10


@pytest.mark.parametrize(
    ("name", "seed"),
    [
        ("etcd", 3403),
        ("etcd, no revisions", 846),
        ("etcd, unknown start", 2819),
        ("etcd, unknown start", 2158),
    ],
)
def test_rare_histories_match_brute_force(name: str, seed: int) -> None:
    compared(name, seed)


@pytest.mark.slow
def test_a_failing_part_is_a_violation_of_which_no_operation_can_be_relaxed() -> None:
    def fails(tried: History, required: set[int]) -> bool:
        # To brute force, a relaxed operation is one that is left out, or may take effect late.
        others = [o for o in tried.operations if o.index not in required]
        for choice in range(1 << len(others)):
            operations = list(tried.operations)
            for bit, other in enumerate(others):
                change = {"returned": 99} if choice >> bit & 1 else {"outcome": Outcome.REFUSED}
                operations[other.index] = replace(other, **change)
            if is_possible(replace(tried, operations=tuple(operations)), Keys()):
                return False
        return True

    found = 0
    for seed in range(400):
        random = Random(seed)
        tried = mutated(random, WORLDS["register"], valid_history(random, WORLDS["register"]))
        possible = [o for o in tried.operations if o.outcome is not Outcome.REFUSED]
        for part in RegisterModel().parts(possible):
            placed = Search(part, Budget()).run()
            if placed.verdict is Verdict.VIOLATED:
                failing = shrunk(part, placed, Budget())
                required = {*failing.operations, *failing.fixed}
                assert failing.failed in failing.operations
                assert fails(tried, required), seed
                for index in required - failing.fixed:
                    assert not fails(tried, required - {index}), seed
                found += 1
    assert found > 50


if __name__ == "__main__":
    for world_name in WORLDS:
        verdicts = sorted(counted(world_name, int(sys.argv[1])).items())
        print(
            f"{world_name:34}", ", ".join(f"{n} {verdict}" for verdict, n in verdicts), flush=True
        )
