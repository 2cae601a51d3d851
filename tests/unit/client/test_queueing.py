"""Tracking an election's leader as its keys are created and deleted."""

from kvstore.client.recipes.queueing import Candidate, Leaders
from kvstore.client.values import Event, KeyValue


def candidate(name: bytes, created: int, *, value: bytes = b"", changed: int = 0) -> KeyValue:
    return KeyValue(b"e/" + name, value, created, changed or created, 1, 0)


def gone(name: bytes, revision: int) -> Event:
    return Event(True, KeyValue(b"e/" + name, b"", 0, revision, 0, 0), None)


def put(kv: KeyValue) -> Event:
    return Event(False, kv, None)


def test_the_oldest_key_leads_and_the_next_one_follows() -> None:
    anna, berta, clara = (candidate(name, at) for name, at in ((b"z", 5), (b"a", 6), (b"b", 7)))
    leaders = Leaders(Candidate("e"))
    assert leaders.start([berta, anna]) == anna
    assert leaders.change([put(clara)]) is None
    assert leaders.change([gone(b"a", 8)]) is None
    assert leaders.change([gone(b"z", 9)]) == clara


def test_a_new_value_of_the_leader_is_reported_once() -> None:
    leaders = Leaders(Candidate("e"))
    assert leaders.start([]) is None
    first = candidate(b"a", 5)
    assert leaders.change([put(first)]) == first
    assert leaders.start([first]) is None
    second = candidate(b"a", 5, value=b"new", changed=6)
    assert leaders.change([put(second)]) == second


def test_the_events_of_one_revision_are_applied_atomically() -> None:
    leaders = Leaders(Candidate("e"))
    first, second, third = (candidate(name, at) for name, at in ((b"a", 1), (b"b", 2), (b"c", 3)))
    leaders.start([first, second, third])
    assert leaders.change([gone(b"a", 4), gone(b"b", 4)]) == third
    assert leaders.change([gone(b"c", 5)]) is None
