"""The linearizability search, compared with a brute-force oracle on small histories."""

from collections.abc import Callable
from dataclasses import replace
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kvstore.check import FOREVER, Budget, History, Operation, Outcome, Verdict
from kvstore.check.etcd_model import EtcdModel
from kvstore.check.json_value import Fields, Json
from kvstore.check.linearizability import Call
from kvstore.check.linearizability import SearchModel as Model
from kvstore.check.models import ListAppendModel, MutexModel, RegisterModel
from kvstore.check.report import check
from kvstore.check.revisions import check_revisions
from kvstore.check.search_report import linearizable
from tests.conftest import FULL
from tests.unit.check.worlds import Shape, history, ok, simulate

EXAMPLES = 2000 if FULL else 150


def has_an_order(model: Model[object], tried: History) -> bool:
    """Decide by brute force whether some order explains the whole history."""
    operations = [o for o in tried.operations if o.outcome is not Outcome.REFUSED]
    return all(can_continue(part.initial, part.calls) for part in model.parts(operations))


def can_continue(state: object, unplaced: tuple[Call[object], ...]) -> bool:
    """Try every call that may come next, without caching or pruning."""
    first_return = min((call.completed for call in unplaced), default=FOREVER)
    return first_return == FOREVER or any(
        can_continue(after, unplaced[:place] + unplaced[place + 1 :])
        for place, call in enumerate(unplaced)
        if call.invoked <= first_return and (after := call.step(state)) is not None
    )


def spans(random: Random) -> tuple[float, float]:
    invoked = random.randrange(6)
    return float(invoked), invoked + random.randrange(1, 4) + 0.5


def outcome(random: Random, operation: Operation) -> Operation:
    if random.random() < 0.25:
        return replace(operation, outcome=Outcome.UNKNOWN, result=None)
    return operation


def random_registers(random: Random) -> History:
    found = []
    for number in range(random.randint(1, 5)):
        span, key = spans(random), random.choice("aab")
        kind = random.choice(["read", "write", "cas"])
        value, old = random.randrange(3), random.choice([None, 0, 1, 2])
        match kind:
            case "read":
                operation = ok(f"c{number}", kind, span, old, key=key)
            case "write":
                operation = ok(f"c{number}", kind, span, key=key, value=value)
            case _:
                said = random.choice([True, False])
                operation = ok(f"c{number}", kind, span, said, key=key, old=old, new=value)
        found.append(outcome(random, operation))
    return history(*found)


def random_lists(random: Random) -> History:
    found = []
    for number in range(random.randint(1, 5)):
        ops = []
        for step in range(random.randint(1, 2)):
            key = random.choice("aab")
            if random.random() < 0.5:
                ops.append(["append", key, 10 * number + step])
            else:
                values = random.sample([0, 1, 10, 11, 20], k=random.randint(0, 2))
                ops.append(["r", key, values])
        operation = ok(f"c{number}", "transaction", spans(random), {"ops": ops}, ops=ops)
        found.append(outcome(random, operation))
    return history(*found)


def random_mutexes(random: Random) -> History:
    return history(
        *(
            outcome(random, ok(random.choice("xy"), kind, spans(random), key="k"))
            for kind in random.choices(["acquire", "release"], k=random.randint(1, 5))
        )
    )


def random_store(random: Random) -> History:
    found = []
    for number in range(random.randint(1, 5)):
        span, key = spans(random), random.choice("aab")
        revision = random.randint(1, 4)
        match random.choice(["put", "get", "delete"]):
            case "put":
                operation = ok(
                    f"c{number}", "put", span, {"revision": revision}, key=key, value=str(number)
                )
            case "delete":
                result = {"revision": revision, "deleted": random.randrange(2)}
                operation = ok(f"c{number}", "delete", span, result, key=key)
            case _:
                kvs = random.choice([[], [{"key": key, "value": str(random.randrange(4))}]])
                operation = ok(
                    f"c{number}", "get", span, {"revision": revision, "kvs": kvs}, key=key
                )
        found.append(outcome(random, operation))
    return history(*found)


OVERLAPPING = Shape(clients=3, operations=9, keys=1, unknown=0.1, refused=0.0)


def register_with_two_values(random: Random) -> tuple[Model[object], History]:
    """Return a history of a correct register."""
    value: Json = None

    def request(_client: str) -> tuple[str, Fields]:
        old, new = random.randrange(2), random.randrange(2)
        return random.choice(
            [("read", {}), ("write", {"value": new}), ("cas", {"old": old, "new": new})]
        )

    def apply(kind: str, arguments: Fields) -> Json:
        nonlocal value
        if kind == "read":
            return value
        fits = kind == "write" or value == arguments["old"]
        value = arguments.get("value", arguments.get("new")) if fits else value
        return random.choice([fits, None]) if kind == "cas" else None

    return RegisterModel(), History(operations=simulate(random, OVERLAPPING, request, apply))


def store_with_two_values(random: Random) -> tuple[Model[object], History]:
    """Return a history of a correct store, without revisions and with only some write results."""
    keys: dict[str, Json] = {}

    def simple() -> Fields:
        put = {"kind": "put", "value": random.choice("01")}
        return {"key": "k", **random.choice([put, {"kind": "get"}, {"kind": "delete"}])}

    def request(_client: str) -> tuple[str, Fields]:
        compare = {"key": "k", "target": "value", "value": random.choice("01")}
        txn = {"kind": "txn", "compare": [compare], "success": [simple()], "failure": [simple()]}
        chosen = txn if random.random() < 0.3 else simple()
        return chosen["kind"], chosen

    def apply(kind: str, arguments: Fields) -> Json:
        result: dict[str, Json] = {}
        if kind == "get":
            return {"kvs": [{"key": key, "value": value} for key, value in keys.items()]}
        if kind == "put":
            keys["k"] = arguments["value"]
        elif kind == "delete":
            result = {"deleted": len(keys)}
            keys.clear()
        else:
            succeeded = keys.get("k") == arguments["compare"][0]["value"]
            (inner,) = arguments["success" if succeeded else "failure"]
            result = {"succeeded": succeeded, "responses": [apply(inner["kind"], inner)]}
        return {name: field for name, field in result.items() if random.random() < 0.5}

    found = History(operations=simulate(random, OVERLAPPING, request, apply))
    return EtcdModel(found), found


many = settings(max_examples=EXAMPLES, deadline=None)
seeds = given(seed=st.integers(min_value=0, max_value=2**32))


def same_verdict(model: Model[object], tried: History) -> None:
    finding = linearizable(tried.operations, model, Budget())
    expected = Verdict.HOLDS if has_an_order(model, tried) else Verdict.VIOLATED
    assert finding.verdict is expected, tried


@many
@seeds
def test_register_verdicts_match_brute_force(seed: int) -> None:
    same_verdict(RegisterModel(), random_registers(Random(seed)))


@many
@seeds
def test_list_verdicts_match_brute_force(seed: int) -> None:
    same_verdict(ListAppendModel(), random_lists(Random(seed)))


@many
@seeds
def test_mutex_verdicts_match_brute_force(seed: int) -> None:
    same_verdict(MutexModel(), random_mutexes(Random(seed)))


@many
@seeds
def test_store_verdicts_match_brute_force(seed: int) -> None:
    tried = random_store(Random(seed))
    same_verdict(EtcdModel(tried), tried)


@pytest.mark.parametrize("world", [register_with_two_values, store_with_two_values])
@settings(max_examples=EXAMPLES // 15, deadline=None)
@seeds
def test_verdicts_on_repeated_values_match_brute_force(
    world: Callable[[Random], tuple[Model[object], History]], seed: int
) -> None:
    random = Random(seed)
    for _ in range(50):  # few histories need a write of the current value to be placed late
        model, correct = world(random)
        assert check(correct).verdict is Verdict.HOLDS, correct

        operations = list(correct.operations)
        moved = random.choice(operations)
        invoked = random.choice(operations).invoked
        operations[moved.index] = replace(moved, invoked=invoked, returned=invoked + 0.01)
        same_verdict(model, replace(correct, operations=tuple(operations)))


@many
@seeds
def test_revisions_never_contradict_the_search(seed: int) -> None:
    tried = random_store(Random(seed))
    quick, _ = check_revisions(tried)
    thorough = linearizable(tried.operations, EtcdModel(tried), Budget())
    assert quick.verdict in {thorough.verdict, Verdict.UNKNOWN}, (tried, quick, thorough)


@many
@seeds
def test_cycles_never_contradict_the_search(seed: int) -> None:
    tried = random_lists(Random(seed))
    cycles = check(tried, models=["transactions"])
    thorough = linearizable(tried.operations, ListAppendModel(), Budget())
    if thorough.verdict is Verdict.HOLDS:
        assert cycles.verdict is Verdict.HOLDS, (tried, cycles.text)
