"""What is not understood is never a violation, and a violation is shown in a few operations."""

import pytest

from kvstore.check import Operation, Verdict, check, read_history, timeline, write_history
from kvstore.check.json_value import Json
from kvstore.check.verdict import Budget
from tests.unit.check.worlds import history, ok, refused


def test_an_unknown_kind_may_have_written_what_was_read() -> None:
    read = ok("a", "read", (2, 3), 7)
    assert check(history(ok("a", "add", (0, 1), value=7), read)).verdict is Verdict.UNKNOWN
    assert check(history(refused("a", "add", (0, 1), value=7), read)).verdict is Verdict.VIOLATED


@pytest.mark.parametrize(
    "operations",
    [
        [ok("a", "write", (0, 1), value=1), ok("a", "read", (2, 3), b"1")],
        [ok("a", "transaction", (0, 1), ops=[["w", "x", 1]]), ok("a", "read", (2, 3), 1, key="x")],
        [
            ok("a", "put", (0, 1), {"revision": 2}, key="k", value="1"),
            ok("a", "get", (2, 3), {"revision": 2, "kvs": []}, key="k", min_mod_revision=3),
        ],
        [
            ok("a", "put", (0, 1), {"revision": 2}, key="k", value="1"),
            ok("a", "get", (2, 3), {"revision": 2, "count": 1}, key="a", rangeEnd="z"),
        ],
        [ok("a", "put", (0, 1), {"revision": "2"}, key="k", value="1")],
        [
            ok("a", "lock", (0, 1), {"key": "l/1", "revision": 2}, name="l"),
            ok("a", "put", (2, 3), {"revision": 3}, key="k", value="1"),
        ],
    ],
)
def test_what_a_check_would_misread_is_unknown(operations: list[Operation]) -> None:
    assert check(history(*operations)).verdict is Verdict.UNKNOWN


@pytest.mark.parametrize(("read", "verdict"), [("2", "holds"), ("1", "violated")])
def test_without_header_revisions_any_start_revision_will_do(read: str, verdict: str) -> None:
    compare = {"key": "k", "target": "mod_revision", "value": 57}
    put = {"kind": "put", "key": "k", "value": "2"}
    tried = history(
        ok("a", "put", (0, 1), {}, key="k", value="1"),
        ok("a", "txn", (2, 3), {"succeeded": True}, compare=[compare], success=[put]),
        ok("a", "get", (4, 5), {"kvs": [{"key": "k", "value": read}]}, key="k"),
    )
    assert check(tried).verdict == verdict


@pytest.mark.slow
def test_without_any_revisions_other_writers_may_explain_a_compare() -> None:
    def compared(revision: int, begin: float) -> list[Operation]:
        compare = {"key": "k", "target": "mod_revision", "value": revision}
        put = {"kind": "put", "key": "k", "value": "1"}
        return [
            ok("a", "txn", (begin, begin), {"succeeded": True}, compare=[compare], success=[put])
        ]

    tried = history(*compared(0, 0), *compared(57, 1), *compared(90, 2))
    assert check(tried).verdict is Verdict.HOLDS
    backward = history(*compared(0, 0), *compared(90, 1), *compared(57, 2))
    assert check(backward).verdict is Verdict.VIOLATED
    many = history(*(operation for n in range(300) for operation in compared(7 * n, n)))
    assert check(many, budget=Budget(steps=5000)).verdict is not Verdict.VIOLATED


@pytest.mark.parametrize(
    ("requests", "verdict"),
    [
        ([], "holds"),
        ([{"kind": "get", "key": "k", "serializable": True}], "holds"),
        ([{"kind": "get", "key": "k"}], "violated"),
    ],
)
def test_a_txn_of_serializable_reads_may_be_stale(requests: list[Json], verdict: str) -> None:
    put = ok("a", "put", (0, 1), {"revision": 2}, key="k", value="1")
    absent = {"key": "k", "target": "version", "value": 0}
    result = {"revision": 1, "succeeded": True}
    stale = ok("a", "txn", (2, 3), result, compare=[absent], success=requests)
    assert check(history(put, stale)).verdict == verdict


@pytest.mark.parametrize(
    ("kind", "arguments", "verdict"),
    [
        ("get", {"key": "k", "revision": 1}, "violated"),
        ("get", {"key": "k", "revision": 2}, "holds"),
        ("get", {"key": "k", "revision": 1, "serializable": True}, "holds"),
        ("compact", {"revision": 2}, "violated"),
    ],
)
def test_a_compacted_revision_is_gone(kind: str, arguments: dict[str, Json], verdict: str) -> None:
    put = ok("a", "put", (0, 1), {"revision": 2}, key="k", value="1")
    compact = ok("a", "compact", (2, 3), {"revision": 2}, revision=2)
    late = ok("a", kind, (4, 5), {"revision": 2}, **arguments)
    assert check(history(put, compact, late)).verdict == verdict


def test_a_count_has_no_further_pages() -> None:
    puts = (ok("a", "put", (n, n), {"revision": n}, key=f"k{n}", value="1") for n in (2, 3))
    result = {"revision": 3, "count": 2, "more": False}
    count = ok("a", "get", (4, 5), result, key="k", range_end="l", count_only=True, limit=1)
    assert check(history(*puts, count)).verdict is Verdict.HOLDS


def test_bytes_are_the_text_that_they_encode() -> None:
    def recorded(read: bytes) -> list[Operation]:
        return [
            ok("a", "write", (0, 1), key=b"k", value="é\udcff"),
            ok("a", "read", (2, 3), read, key="k"),
        ]

    good = history(*recorded(b"\xc3\xa9\xff"))
    assert check(good).verdict is check(read_history(write_history(good))).verdict is Verdict.HOLDS
    report = check(history(*recorded(b"other")))
    assert '-> "other"  <- fails' in report.text
    assert "other" in timeline(report)


def test_an_acquire_that_returns_false_takes_no_lock() -> None:
    tried = history(ok("a", "acquire", (0, 1), True), ok("b", "acquire", (2, 3), False))
    assert check(tried).verdict is Verdict.HOLDS


@pytest.mark.slow
@pytest.mark.parametrize(
    ("writes", "values", "stale"), [(200, 200, 198), (200, 5, 1), (10_000, 10_000, 20)]
)
def test_a_stale_read_is_shown_by_three_operations(writes: int, values: int, stale: int) -> None:
    tried = history(
        *(ok("a", "write", (n, n + 0.5), value=n % values) for n in range(writes)),
        ok("b", "read", (writes, writes + 1), stale),
    )
    source, overwrite, read = check(tried).violation.operations
    assert source == writes - values + stale
    assert source < overwrite < read == writes


def test_the_failing_part_comes_first() -> None:
    report = check(
        history(
            ok("a", "write", (0, 1), value=1),
            ok("a", "acquire", (0, 1)),
            ok("b", "acquire", (2, 3)),
        )
    )
    _, finding, first, second, *_ = report.text.splitlines()
    assert finding.startswith("violated  linearizable (mutex)")
    assert (first.split()[0], second.split()[0]) == ("#1", "#2")
    page = timeline(report)
    assert page.index("The failing part") < page.index('<ul class="findings">')
