"""Compiles comprehensions, charging what cel-go charges for the folds that they expand to."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from kvstore_kube.kube_api.cel.errors import EvaluationError
from kvstore_kube.kube_api.cel.frames import COST, CREDIT, Code, Frame, Run, checkpoint, constant
from kvstore_kube.kube_api.cel.overloads import LIST_COST
from kvstore_kube.kube_api.cel.values import NO_OVERLOAD, from_key, shown, to_key, type_name


@dataclass(frozen=True, slots=True)
class Iteration:
    """The compiled parts of a comprehension."""

    items: Code
    slots: Sequence[int]
    """Where the loop's one or two variables are in the frame."""
    predicate: Code | None
    transform: Code | None
    weight: int
    """The work of one iteration."""

    def steps(self, frame: Frame, cost: int) -> Iterator[int]:
        """Set the variables to each item in turn, charge `cost`, and yield how many remain."""
        container, weight = self.items.run(frame), self.weight
        key_slot, slot = self.slots[0], self.slots[-1]
        pairs: Iterator[tuple[Any, Any]]
        if isinstance(container, list):
            pairs = enumerate(container)
        elif not isinstance(container, dict):
            raise EvaluationError(f"got '{type_name(container)}', expected iterable type")
        else:
            values = map(from_key, container) if slot == key_slot else container.values()
            pairs = zip(map(from_key, container), values, strict=True)
        remaining = len(container)
        for frame[key_slot], frame[slot] in pairs:  # with one variable, the item wins
            frame[COST] += cost
            frame[CREDIT] -= weight
            if frame[CREDIT] < 0:
                checkpoint(frame)
            remaining -= 1
            yield remaining


def comprehension(macro: str, loop: Iteration) -> Code:
    """Compile the expansion of a macro."""
    predicate = loop.predicate or constant(value=True)
    if macro in ("all", "exists"):
        run = _quantifier(loop, predicate, decisive=macro == "exists")
    elif macro == "exists_one":
        run = _exists_one(loop, predicate)
    else:
        assert loop.transform is not None, "the macro builds a list or a map"
        run = (
            _to_list(loop, predicate, loop.transform)
            if macro == "map"
            else _to_map(loop, predicate, loop.transform, is_entries=macro == "transformMapEntry")
        )
    return Code(run, loop.items.cost + (2 if macro == "exists_one" else 1))


def _quantifier(loop: Iteration, predicate: Code, *, decisive: bool) -> Run:
    test, neutral = predicate.run, not decisive
    condition_cost = 3 if decisive else 2
    cost = condition_cost + 1 + predicate.cost

    def run(frame: Frame) -> Any:
        failure = None
        for remaining in loop.steps(frame, cost):
            try:
                value = test(frame)
            except EvaluationError as error:
                failure = failure or error
                continue
            if value is decisive:
                frame[COST] += condition_cost if remaining else 0
                return decisive
            if value is not neutral:
                failure = failure or EvaluationError(NO_OVERLOAD)
        if failure is not None:
            raise failure
        return neutral

    return run


def _holds(value: Any) -> bool:
    if type(value) is not bool:
        raise EvaluationError(NO_OVERLOAD)
    return value


def _exists_one(loop: Iteration, predicate: Code) -> Run:
    test = predicate.run

    def run(frame: Frame) -> bool:
        count = 0
        for _ in loop.steps(frame, predicate.cost):
            count += _holds(test(frame))
        frame[COST] += 2 * count
        return count == 1

    return run


def _to_list(loop: Iteration, predicate: Code, transform: Code) -> Run:
    test, make = predicate.run, transform.run
    cost = 2 + (0 if transform.is_constant else LIST_COST + transform.cost)

    def run(frame: Frame) -> list[Any]:
        result = []
        for _ in loop.steps(frame, predicate.cost):
            if _holds(test(frame)):
                frame[COST] += cost
                result.append(make(frame))
        return result

    return run


def _to_map(loop: Iteration, predicate: Code, transform: Code, *, is_entries: bool) -> Run:
    test, make, key_slot = predicate.run, transform.run, loop.slots[0]
    cost = transform.cost + (2 if is_entries else 3)

    def run(frame: Frame) -> dict[Any, Any]:
        result: dict[Any, Any] = {}
        for _ in loop.steps(frame, predicate.cost):
            if not _holds(test(frame)):
                continue
            frame[COST] += cost
            entries = make(frame) if is_entries else {to_key(frame[key_slot]): make(frame)}
            if not isinstance(entries, dict):
                raise EvaluationError(NO_OVERLOAD)
            frame[CREDIT] -= len(entries)
            for key, value in entries.items():
                if key in result:
                    why = f"insert failed: key {shown(from_key(key))} already exists"
                    raise EvaluationError(why)
                result[key] = value
        return result

    return run


def binding(slot: int, value: Code, result: Code, weight: int) -> Code:
    """Compile an expression that names a value."""
    first, second = value.run, result.run

    def run(frame: Frame) -> Any:
        frame[CREDIT] -= weight  # each `optMap` of a chain evaluates all before it twice
        if frame[CREDIT] < 0:
            checkpoint(frame)
        frame[slot] = first(frame)
        return second(frame)

    return Code(run, value.cost + result.cost)
