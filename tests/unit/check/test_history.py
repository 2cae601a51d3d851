import json
from dataclasses import replace
from random import Random
from typing import Any

import pytest

from kvstore.base.clock import SystemClock
from kvstore.check import (
    CHECKS,
    FOREVER,
    Band,
    Event,
    History,
    MalformedHistory,
    Operation,
    Outcome,
    Recorder,
    ResponseKind,
    Watch,
    WatchResponse,
    check,
    read_history,
    write_history,
)
from kvstore.check.formats import parse_history
from tests.unit.check import worlds
from tests.unit.check.worlds import history, ok, refused, unknown

HEADER = '{"type":"history","format":"kvstore-history","version":1}'
WATCH = '{"type":"watch","watch":"w","client":"a","key":"k"}'


def response(**fields: object) -> str:
    valid = {"type": "watch_response", "watch": "w", "kind": "created", "time": 1, "revision": 1}
    return json.dumps(valid | fields)


def test_a_history_survives_a_round_trip() -> None:
    for seed in range(20):
        random = Random(seed)
        made, _ = worlds.store_history(random, worlds.shape(random))
        assert read_history(write_history(made)) == made


def test_every_field_is_written_and_read_back() -> None:
    response = WatchResponse(
        kind=ResponseKind.CANCELED,
        time=1.5,
        revision=0,
        events=(Event(key="\udcff", revision=3, is_delete=True, previous={"value": "x"}),),
        is_fragment=True,
        compact_revision=7,
        endpoint="m1",
    )
    watch = Watch(
        name="w",
        client="c",
        key="a",
        range_end="b",
        start_revision=4,
        no_put=True,
        no_delete=True,
        wants_previous=True,
        responses=(response,),
    )
    made = History(
        operations=history(
            ok("a", "put", (0.0, 1.0), {"revision": 2}, key="k"),
            unknown("b", "put", (0.5, FOREVER), key="k"),
            refused("b", "put", (0.5, 2.0), key="k"),
        ).operations,
        watches=(watch,),
        bands=(
            Band(kind="fault", name="cut", start=0.0, end=1.0, target="m1"),
            Band(kind="term", name="2", start=0.0, end=FOREVER),
        ),
        is_complete=False,
        start_revision=9,
    )
    assert read_history(write_history(made)) == made


@pytest.mark.parametrize(
    ("lines", "says"),
    [
        ([HEADER, '{"type":"operation",}'], "line 2, column "),
        ([HEADER, "[]"], "line 2: a line must be an object"),
        (['{"type":"other"}'], "unknown type 'other'"),
        (['{"type":"history","format":"kvstore-history","version":2}'], "version 2"),
        (['{"type":"operation","client":"a"}'], "'outcome' must be a string"),
        (
            ['{"type":"operation","client":"a","kind":"k","invoke":1,"outcome":"ok"}'],
            "'return' is missing",
        ),
        (
            ['{"type":"operation","client":"a","kind":"k","invoke":1,"outcome":"maybe"}'],
            "must be ok, refused or unknown",
        ),
        (
            ['{"type":"operation","client":"a","kind":"k","invoke":2,"return":1,"outcome":"ok"}'],
            "returns before it is invoked",
        ),
        (
            ['{"type":"operation","client":"a","kind":"k","invoke":NaN,"return":1,"outcome":"ok"}'],
            "line 1: 'invoke' must be a number",
        ),
        (
            ['{"type":"watch_response","watch":"w","kind":"created","time":1,"revision":1}'],
            "undefined watch",
        ),
        (["[" * 100_000], "line 1"),
        ([WATCH, WATCH], "line 2: watch 'w' is defined twice"),
        ([WATCH, response(kind="ended")], "line 2: unknown kind of watch response 'ended'"),
        ([WATCH, response(revision="1")], "line 2: 'revision' must be an integer, not '1'"),
        ([WATCH, response(fragment=1)], "line 2: 'fragment' must be true or false, not 1"),
        ([WATCH, response(events="put")], "line 2: 'events' must be an array, not 'put'"),
        ([WATCH, response(events=[{"event": "set"}])], "a put or a delete, not 'set'"),
    ],
)
def test_a_malformed_line_is_refused_with_its_number(lines: list[str], says: str) -> None:
    with pytest.raises(MalformedHistory, match=r"line|operation") as refusal:
        read_history(lines)
    assert says in str(refusal.value)


def test_a_recorder_records_outcomes_and_times() -> None:
    recorder = Recorder(SystemClock())
    band = recorder.begin("fault", "pause", "m1")
    write = recorder.invoke("a", "write", {"value": 1})
    read = recorder.invoke("b", "read")
    lost = recorder.invoke("c", "write", {"value": 2})
    recorder.invoke("d", "write", {"value": 3})
    write.ok()
    read.refused("busy")
    lost.unknown("timed out")
    recorder.end(band)

    made = recorder.history()

    assert [o.outcome for o in made.operations] == [
        Outcome.OK,
        Outcome.REFUSED,
        Outcome.UNKNOWN,
        Outcome.UNKNOWN,
    ]
    assert made.operations[3].returned == FOREVER
    assert made.operations[1].error == "busy"
    assert made.bands[0].end >= made.operations[2].returned
    assert check(made).verdict == "holds"


def test_a_recorder_records_watches() -> None:
    recorder = Recorder(SystemClock())
    recorder.watch(Watch(name="w", client="a", key="k"))
    created = WatchResponse(kind=ResponseKind.CREATED, time=recorder.now(), revision=5)
    recorder.told("w", created)
    assert recorder.history().watches[0].created_revision == 5


def comparing(**compare: Any) -> Operation:
    compares = [{"key": "k", "target": "version", "operator": "=", "value": 0} | compare]
    return ok("a", "txn", (0, 1), {"revision": 1, "succeeded": True}, compare=compares)


@pytest.mark.parametrize(
    ("operation", "says"),
    [
        (comparing(target="age"), "unknown compare target 'age'"),
        (comparing(operator="=="), "unknown compare operator '=='"),
        (comparing(value="0"), "0 = '0' cannot be compared"),
        (
            ok("a", "txn", (0, 1), {"revision": 1, "succeeded": True}, success=[{"kind": "set"}]),
            "unknown kind of request 'set'",
        ),
        (ok("a", "transaction", (0, 1), ops=[["x", "k", 1]]), "is not [r|w|append, key, value]"),
    ],
)
def test_an_operation_that_cannot_be_interpreted_gets_no_verdict(
    operation: Operation, says: str
) -> None:
    with pytest.raises(MalformedHistory) as refusal:
        check(history(operation))
    assert says in str(refusal.value)
    assert "operation 0" in str(refusal.value)


@pytest.mark.parametrize(
    ("malformed", "says"),
    [
        (ok("a", "grant", (2, 3), id=[7], ttl=5), "'id' must be an integer"),
        (refused("a", "grant", (2, 3), id=[7], ttl=5), "'id' must be an integer"),
        (ok("a", "keep_alive", (2, 3), id="7"), "'id' must be an integer"),
        (ok("a", "get", (2, 3), key="k", revision="2"), "'revision' must be an integer"),
        (ok("a", "compact", (2, 3), revision=None), "'revision' must be an integer"),
        (ok("a", "put", (2, 3), {"revision": -1}, key="k", value=""), "the result's 'revision'"),
        (ok("a", "put", (2, 3), {"revision": [2]}, key="k", value=""), "the result's 'revision'"),
        (ok("a", "keep_alive", (2, 3), {"revision": [1], "ttl": 5}, id=7), ""),
        (ok("a", "lock", (2, 3), name=7), "'name' must be a string"),
    ],
)
def test_a_field_of_the_wrong_type_is_located_or_ignored(malformed: Operation, says: str) -> None:
    made = history(ok("a", "grant", (0, 1), id=7, ttl=5), malformed)
    if says:
        with pytest.raises(MalformedHistory, match=f"^operation 1: {says}"):
            check(made)
    else:
        assert check(made).verdict == "holds"


@pytest.mark.parametrize("outcome", [Outcome.OK, Outcome.UNKNOWN])
def test_the_search_also_names_a_malformed_operation(outcome: Outcome) -> None:
    txn = comparing(target="age")
    arguments = {**txn.arguments, "success": [{"kind": "put", "key": "k", "value": "v"}]}
    malformed = replace(txn, arguments=arguments, outcome=outcome, result=None)
    read = ok("b", "get", (2, 3), {"kvs": [{"key": "k", "value": "v"}]}, key="k", range_end="l")
    with pytest.raises(MalformedHistory, match="operation 0: unknown compare target 'age'"):
        check(history(malformed, read))


@pytest.mark.parametrize("name", CHECKS)
def test_a_check_gives_no_verdict_on_the_kinds_of_the_others(name: str) -> None:
    mixed = history(
        ok("a", "write", (0, 1), key="x", value=1),
        ok("a", "acquire", (2, 3)),
        ok("a", "transaction", (4, 5), ops=[["w", "y", 1]]),
        ok("a", "increment", (6, 7)),
    )
    assert check(mixed, models=[name]).verdict == "unknown"


def test_operations_must_be_numbered_by_their_position() -> None:
    with pytest.raises(MalformedHistory, match="operation 1 has the index 0"):
        History(operations=(ok("a", "read", (0, 1)), ok("a", "read", (2, 3))))


def test_an_unknown_format_is_refused_with_the_known_ones() -> None:
    with pytest.raises(ValueError, match=r"one of jsonl, edn, .*not 'csv'"):
        parse_history("", "csv")


def test_a_compaction_of_a_future_revision_is_a_violation() -> None:
    report = check(history(ok("a", "compact", (0, 1), {"revision": 1}, revision=5)))
    assert report.verdict == "violated"
    assert "#0 compacted a future revision" in report.findings[0].summary
