"""Chooses the part of a recording that is committed, and that `make test-all` replays."""

import re
from collections.abc import Iterator, Sequence
from itertools import groupby
from pathlib import Path
from random import Random

from tests.conformance.kube_differential.client import succeeded
from tests.conformance.kube_differential.comparison import Result
from tests.conformance.kube_differential.runs import is_needed
from tests.conformance.kube_differential.steps import SETUP, Outcome, Section, Step

FILE = Path(__file__).parents[1] / "recorded" / "kube_differential.jsonl.gz"
_PINNED = Path(__file__).with_name("pinned.txt")
_ALWAYS_STORED = ("/Pod", "/Widget")
_STORED_SHARE = 0.2
_CASES_MIN = 2
_CASES_SHARED = 70
"""The further cases, which the sections share by their sizes."""


def excerpt(results: Sequence[Result]) -> Iterator[Section]:
    """Yield a few cases of each section on which both servers agree, and what they depend on.

    To save time, only some kinds store an object, and only one, besides those of the pinned cases.
    Messages and warnings are left out.
    """
    pinned = {id(result) for result in _pinned(results)}
    for name, members in groupby(results, lambda result: result.section):
        section = list(members)
        rng = Random(name)
        stored = [
            result for result in section if result.step.what.endswith(": store") and result.agrees
        ]
        is_storing = stored and (rng.random() < _STORED_SHARE or name.endswith(_ALWAYS_STORED))
        objects = {_object(rng.choice(stored))} if is_storing else set()
        objects |= {
            _object(result)
            for result in section
            if id(result) in pinned and _is_stateful(result.step)
        }
        usable = [
            result
            for result in section
            if not _is_stateful(result.step) or _object(result) in objects
        ]
        agreed = [result for result in usable if result.agrees and len(str(result.expected)) < 5000]
        count = min(len(agreed), _CASES_MIN + _CASES_SHARED * len(section) // len(results))
        chosen = pinned | {id(result) for result in rng.sample(agreed, count)}
        cases = [
            _case(result)
            for result in usable
            if id(result) in chosen or is_needed(name, result.step)
        ]
        if cases or name == SETUP:
            yield Section(name, cases)


def _pinned(results: Sequence[Result]) -> Iterator[Result]:
    """Yield the first case that matches each pattern. Both servers must agree on it."""
    titles = [f"{result.section.rpartition('/')[2]} {result.step.what}" for result in results]
    for line in _PINNED.read_text().splitlines():
        if not line.startswith("#"):
            pattern = re.compile(line)
            matches = (
                result
                for result, title in zip(results, titles, strict=True)
                if pattern.match(title)
            )
            first = next(matches, None)
            assert first is not None, f"no request matches {line}"
            assert first.agrees, f"the servers differ on {line}"
            yield first


def _object(result: Result) -> str:
    return result.step.what.partition(": ")[0]


def _is_stateful(step: Step) -> bool:
    return step.needs_stored or step.stores


def _case(result: Result) -> tuple[Step, Outcome | None]:
    keys = ("code", "object") if succeeded(result.expected) else ("code", "reason", "causes")
    outcome = {key: result.expected[key] for key in keys if key in result.expected}
    return result.step, outcome if result.agrees else None
