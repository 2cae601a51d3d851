"""A test whose runs differ is told the likely cause."""

import functools
import itertools

import pytest

from kvstore.simulation import Fault, NotSimulated, SimulationFailed, simulated

NUMBERS = itertools.count()


calls = functools.cache(list)


def cached(world):
    world.log(str(bool(calls())))
    calls()[:] = [1]


def addressed(world, kept=[]):  # noqa: B006
    kept.append(object())
    world.log(repr(kept[-1]))


@pytest.mark.parametrize(
    ("test", "cause"),
    [
        (
            lambda world: world.log(str(next(NUMBERS))),
            r"each one changes \S*test_divergence.NUMBERS",
        ),
        (cached, "state that the first one leaves behind"),
        (addressed, "an object's address"),
    ],
)
def test_the_likely_cause_is_named(test, cause):
    with pytest.raises(NotSimulated, match=cause):
        simulated(members=1, seeds=0, faults=Fault.NONE)(test)()


def test_a_replay_line_keeps_the_hash_seed_and_a_replay_that_passes_mentions_it(
    monkeypatch, capsys
):
    monkeypatch.setenv("PYTHONHASHSEED", "7")
    with pytest.raises(SimulationFailed, match="KVSTORE_REPLAY='0' PYTHONHASHSEED=7 pytest"):
        simulated(members=1)(lambda world: 1 / 0)()
    monkeypatch.setenv("KVSTORE_REPLAY", "0")
    simulated(members=1)(lambda world: None)()
    assert "set PYTHONHASHSEED" in capsys.readouterr().err
