"""Chooses the part of a recording that is committed, and that `make test` replays."""

from collections.abc import Iterator, Sequence
from itertools import groupby
from pathlib import Path
from random import Random

from tests.conformance.kube_differential.client import succeeded
from tests.conformance.kube_differential.comparison import Result
from tests.conformance.kube_differential.runs import is_needed
from tests.conformance.kube_differential.steps import SETUP, Outcome, Section, Step

FILE = Path(__file__).parents[1] / "recorded" / "kube_differential.jsonl.gz"
_ALWAYS_STORED = ("/Pod", "/Widget")
_STORED_SHARE = 0.2
_CASES_MIN = 2
_CASES_SHARED = 70
"""The further cases, which the sections share by their sizes."""


def excerpt(results: Sequence[Result]) -> Iterator[Section]:
    """Yield a few cases of each section on which both servers agree, and what they depend on.

    To save time, only some kinds store an object, and only one.
    Messages and warnings are left out.
    """
    for name, members in groupby(results, lambda one: one.section):
        section = list(members)
        rng = Random(name)
        stored = [one for one in section if one.step.what.endswith(": store") and one.agrees]
        is_storing = stored and (rng.random() < _STORED_SHARE or name.endswith(_ALWAYS_STORED))
        prefix = rng.choice(stored).step.what.removesuffix("store") if is_storing else None
        usable = [
            one
            for one in section
            if not (one.step.needs_stored or one.step.stores)
            or (prefix is not None and one.step.what.startswith(prefix))
        ]
        agreed = [one for one in usable if one.agrees and len(str(one.expected)) < 5000]
        count = min(len(agreed), _CASES_MIN + _CASES_SHARED * len(section) // len(results))
        chosen = {id(one) for one in rng.sample(agreed, count)}
        cases = [_case(one) for one in usable if id(one) in chosen or is_needed(name, one.step)]
        if cases or name == SETUP:
            yield Section(name, cases)


def _case(result: Result) -> tuple[Step, Outcome | None]:
    keys = ("code", "object") if succeeded(result.expected) else ("code", "reason", "causes")
    outcome = {key: result.expected[key] for key in keys if key in result.expected}
    return result.step, outcome if result.agrees else None
