"""The pure parts of `verify`: shrinking, and judging a lease's expiry."""

import pytest

from kvstore.check import Event, History, Operation, Outcome, ResponseKind, Watch, WatchResponse
from kvstore.testing.chaos import Fault, FaultKind
from kvstore.testing.verify.guarantees import UNITS
from kvstore.testing.verify.judging import Recording, judged
from kvstore.testing.verify.scripts import Line, Script, shrunk
from kvstore.testing.workload import Action, Kind
from tests.support.clients.wrong_stores import DEFECTS

SCRIPT = Script(
    tuple(Line(1, Action(kind, 2, 3)) for kind in Kind), Fault(kind=FaultKind.PAUSE, member=2)
)


def test_every_guarantee_has_a_wrong_store():
    assert {defect.guarantee for defect in DEFECTS.values()} == set(UNITS)


def test_a_program_survives_its_file():
    assert Script.from_json(SCRIPT.to_json()) == SCRIPT


def test_shrinking_keeps_only_what_the_failure_needs():
    needed = SCRIPT.lines[3], SCRIPT.lines[14]
    assert shrunk(SCRIPT, lambda script: {*needed} <= {*script.lines}, lambda: True) == Script(
        needed
    )


def test_shrinking_ends_with_its_time():
    assert shrunk(SCRIPT, lambda _: True, lambda: False) == SCRIPT


@pytest.mark.parametrize(("gone_s", "is_early"), [(2.5, True), (3.1, False)])
def test_a_lease_must_last_from_its_last_renewal(gone_s, is_early):
    key = "p/short/a"
    calls = [
        (0.0, "grant", {"id": 7, "ttl": 2}, {"ttl": 2, "revision": 1}),
        (0.2, "put", {"key": key, "value": "a", "lease": 7}, {"revision": 2}),
        (1.0, "keep_alive", {"id": 7}, {"ttl": 2}),
        (4.0, "get", {"key": key}, {"kvs": [], "revision": 3}),
    ]
    operations = tuple(
        Operation(
            index=index,
            client="c0",
            kind=kind,
            arguments=arguments,
            invoked=time,
            returned=time + 0.1,
            outcome=Outcome.OK,
            result=result,
        )
        for index, (time, kind, arguments, result) in enumerate(calls)
    )
    events = {
        0.3: Event(key=key, revision=2, value="a", lease=7),
        gone_s: Event(key=key, revision=3, is_delete=True),
    }
    responses = tuple(
        WatchResponse(kind=ResponseKind.EVENTS, time=time, revision=event.revision, events=(event,))
        for time, event in events.items()
    )
    watch = Watch(name="w", client="w", key=key, start_revision=2, responses=responses)
    history = History(operations=operations)
    judgment = judged(
        Recording(history=history, root="p/", witnessed=[watch], is_compacted=False, trouble="")
    )
    assert judgment.violated == ({"lease expiry", "lease safety"} if is_early else set())
    assert not judgment.doubt
