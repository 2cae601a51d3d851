"""Each watch guarantee, tested on etcd's published bugs where there is one."""

from dataclasses import replace

import pytest

from kvstore.check import (
    Event,
    History,
    ResponseKind,
    Verdict,
    Watch,
    WatchResponse,
    check,
    timeline,
)
from tests.unit.check.worlds import history, ok, unknown


def put(key: str, value: str, revision: int) -> Event:
    return Event(key=key, revision=revision, value=value)


def delete(key: str, revision: int) -> Event:
    return Event(key=key, revision=revision, is_delete=True)


def response(*events: Event, time: float = 100, revision: int = 6) -> WatchResponse:
    return WatchResponse(kind=ResponseKind.EVENTS, time=time, revision=revision, events=events)


def progress(revision: int) -> WatchResponse:
    return WatchResponse(kind=ResponseKind.PROGRESS, time=100, revision=revision)


WRITES = (
    ok("a", "put", (0, 1), {"revision": 2}, key="x", value="1"),
    ok("a", "put", (2, 3), {"revision": 3}, key="x", value="2"),
    ok("a", "delete", (4, 5), {"revision": 4, "deleted": 1}, key="x"),
    ok(
        "a",
        "txn",
        (6, 7),
        {"revision": 5, "succeeded": True},
        compare=[],
        success=[
            {"kind": "put", "key": "x", "value": "3"},
            {"kind": "put", "key": "y", "value": "4"},
        ],
        failure=[],
    ),
    ok("a", "put", (8, 9), {"revision": 6}, key="y", value="5"),
)
ALL = (
    put("x", "1", 2),
    put("x", "2", 3),
    delete("x", 4),
    put("x", "3", 5),
    put("y", "4", 5),
    put("y", "5", 6),
)


def watched(*responses: WatchResponse, **fields: object) -> History:
    watch = Watch(name="w", client="b", key="\0", range_end="\0", start_revision=2)
    return history(*WRITES, watches=(replace(watch, responses=responses, **fields),))


def broken(recorded: History) -> set[str]:
    return {
        finding.guarantee.removeprefix("watch: ")
        for finding in check(recorded).findings
        if finding.verdict is Verdict.VIOLATED
    }


def test_a_watch_with_every_event_once_is_valid() -> None:
    assert broken(watched(response(*ALL), progress(6))) == set()


BROKEN = {
    "Filter: etcd 20221, an event below the start revision": (
        watched(response(*ALL), start_revision=3),
        "Filter",
    ),
    "Filter: a delete that was filtered away": (watched(response(*ALL), no_delete=True), "Filter"),
    "Ordered: etcd 15271, revisions go backwards": (
        watched(response(ALL[1]), response(ALL[0]), response(*ALL[2:])),
        "Ordered",
    ),
    "Ordered: the changes of a transaction out of their order": (
        watched(response(*ALL[:3], ALL[4], ALL[3], ALL[5])),
        "Ordered",
    ),
    "Unique: etcd 17247, an event delivered twice": (
        watched(response(*ALL[:2]), response(*ALL[1:])),
        "Unique",
    ),
    "Atomic: a revision in two responses": (
        watched(response(*ALL[:4]), response(*ALL[4:])),
        "Atomic",
    ),
    "Reliable: etcd 17529, an event skipped for a slow watcher": (
        watched(response(*ALL[:1]), response(*ALL[2:])),
        "Reliable",
    ),
    "Reliable: another value than was written": (
        watched(response(put("x", "1", 2), put("x", "9", 3), *ALL[2:])),
        "strictly serializable (revisions)",
    ),
    "Resumable: etcd 18089, the delete at the start is missing": (
        watched(response(*ALL[3:]), start_revision=4),
        "Resumable",
    ),
    "Bookmarkable: etcd 15220, progress before its events": (
        watched(response(*ALL[:3]), progress(6), response(*ALL[3:])),
        "Bookmarkable",
    ),
    "Bookmarkable: etcd 20221, progress below the start": (
        watched(progress(2), start_revision=9),
        "Bookmarkable",
    ),
    "Bookmarkable: progress, and the events never": (
        watched(response(*ALL[:3]), progress(6)),
        "Bookmarkable",
    ),
    "Bookmarkable: a header below its events": (
        watched(response(*ALL, revision=5)),
        "Bookmarkable",
    ),
    "IsCreate: a second version that calls itself the first": (
        watched(response(ALL[0], replace(ALL[1], create_revision=3), *ALL[2:])),
        "IsCreate",
    ),
    "PrevKV: the previous value is another": (
        watched(
            response(ALL[0], replace(ALL[1], previous={"value": "0"})),
            wants_previous=True,
        ),
        "PrevKV",
    ),
    "PrevKV: a previous value is missing": (
        watched(response(*ALL[:2]), wants_previous=True),
        "PrevKV",
    ),
}


@pytest.mark.parametrize("name", BROKEN)
def test_a_broken_guarantee_is_found_under_its_name(name: str) -> None:
    recorded, guarantee = BROKEN[name]
    assert guarantee in broken(recorded)


def test_fragments_are_one_response() -> None:
    first = replace(response(*ALL[:4]), is_fragment=True)
    assert broken(watched(first, response(*ALL[4:]))) == set()


def test_a_watch_from_now_on_reports_at_least_all_after_the_revision_of_its_creation() -> None:
    created = WatchResponse(kind=ResponseKind.CREATED, time=50, revision=4)
    assert broken(watched(created, response(*ALL[3:]), start_revision=0)) == set()
    assert broken(watched(created, response(*ALL[2:]), start_revision=0)) == set()
    assert "Resumable" in broken(watched(created, response(*ALL[5:]), start_revision=0))


def test_a_previous_value_may_be_gone_after_a_compaction() -> None:
    recorded = watched(response(*ALL[:2]), wants_previous=True)
    compact = ok("a", "compact", (10, 11), {"revision": 6}, revision=6)
    with_compaction = replace(
        recorded, operations=history(*recorded.operations, compact).operations
    )
    assert "PrevKV" in broken(recorded)
    assert broken(with_compaction) == set()


def test_without_a_replay_watches_are_compared_with_each_other() -> None:
    whole = Watch(name="w", client="b", key="\0", range_end="\0", start_revision=2)
    complete = replace(whole, responses=(response(*ALL),))
    other = replace(whole, name="v", responses=(response(*ALL[:2], *ALL[3:]),))
    assert "Reliable" in broken(History(watches=(complete, other), is_complete=False))


def test_an_acknowledged_put_must_be_reported_even_without_a_replay() -> None:
    assert "Reliable" in broken(replace(watched(response(ALL[0], *ALL[2:])), is_complete=False))


def test_a_watch_may_report_changes_from_before_the_history() -> None:
    recorded = replace(history(*WRITES[4:]), watches=watched(response(*ALL)).watches)
    assert broken(replace(recorded, start_revision=5)) == set()


@pytest.mark.parametrize(("other", "verdict"), [("x", "violated"), ("y", "holds")])
def test_progress_needs_a_writer_that_the_watch_does_not_cover(other: str, verdict: str) -> None:
    lost = (
        unknown("a", "put", (0, 1), key=key, value=str(n)) for n, key in enumerate(("x", other))
    )
    watch = Watch(name="w", client="b", key="x", start_revision=2, responses=(progress(2),))
    assert check(history(*lost, watches=(watch,))).verdict == verdict


def test_a_revision_that_only_a_watch_saw_needs_a_writer() -> None:
    watch = Watch(name="w", client="b", key="y", start_revision=2, responses=(progress(3),))
    report = check(history(ok("a", "put", (0, 1), {}, key="x", value="1"), watches=(watch,)))
    assert report.verdict is Verdict.VIOLATED
    assert "explains revision 3, which watch w observed" in report.text
    assert timeline(report)
