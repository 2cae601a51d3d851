"""Replays the fuzzer's seeds and past findings, without atheris."""

from pathlib import Path

import pytest

from tests.fuzz.inputs import Input, Refused
from tests.fuzz.targets import NAMES, RESOURCES, Target

_FINDINGS = sorted(Path(__file__).with_name("findings").glob("*/*.txt"))


def _case(name: str, *arguments: object, **options: str):
    marks = [pytest.mark.slow] if name == "kernel" else []  # it may have to be compiled
    return pytest.param(name, *arguments, marks=marks, **options)


@pytest.mark.parametrize("name", [_case(name) for name in NAMES])
def test_each_check_accepts_exactly_its_valid_seeds(name):
    with RESOURCES:
        target = Target(name)
        seeds = target.seeds()
        assert {seed.check for seed in seeds} == set(target.checks)
        for seed in seeds:
            assert Input.decode(seed.encode()) == seed
            assert target.run(seed) == (not isinstance(seed.parts, Refused)), seed


@pytest.mark.parametrize(
    ("name", "path"), [_case(path.parent.name, path, id=path.stem) for path in _FINDINGS]
)
def test_a_finding_stays_fixed(name, path):
    with RESOURCES:
        Target(name).run(Input.load(path))
