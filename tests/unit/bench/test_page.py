"""Saving the parts of a run, and writing the performance page and the README from them."""

import re
import shutil
from dataclasses import replace
from xml.etree import ElementTree as ET

import pytest
from click.testing import CliRunner

from bench import ROOT
from bench.page import command, crash
from bench.page.parts import PARTS
from bench.page.run import Origin, Run, Sample
from bench.page.tables import COMPARISON, IMAGES, PERFORMANCE, README, TABLES
from kvstore_bench.failover.history import Request

ORIGIN = Origin(
    version="9.9.9",
    commit="abcdef12",
    code="1",
    reference="etcd 3.7.4",
    machine="2 x a processor",
    fdatasync_us=250.0,
    date="2031-02-03",
    flaws=[],
)
DOCUMENTS = (README, PERFORMANCE, COMPARISON)
ROWS = [row for rows in TABLES.values() for row in rows]
BLOCK = re.compile(r"<!-- (\w+) -->.*?<!-- /\1 -->", re.DOTALL)


def samples(part, first=(1000, 1000), second=(3000, 5000)):
    """Yield two rounds, in which all figures of a side have the same value."""
    rows = [row for row in ROWS if row.part == part]
    names = {row.prefix + name for row in rows for name in (row.figure, row.p99)}
    names |= {"rate", "start_s", "anonymous_mib", "replicas_ms", "errors", "at 0", "at 50"}
    for side, values in zip(rows[0].sides, (first, second), strict=True):
        yield from (Sample(side, dict.fromkeys(names, value)) for value in values)


@pytest.fixture
def root(tmp_path, monkeypatch):
    (tmp_path / PERFORMANCE).parent.mkdir(parents=True)
    (tmp_path / IMAGES).mkdir()
    for document in DOCUMENTS:
        shutil.copy(ROOT / document, tmp_path / document)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(command, "ROOT", tmp_path)
    return tmp_path


@pytest.fixture
def run(root):
    run = Run(root / command.RUNS / "20310203-000000")
    for part in PARTS:
        run.save(part, ORIGIN, samples(part))
    return run


def publish(*words):
    return CliRunner().invoke(command.publish, words)


def is_unchanged(root):
    return all((root / path).read_text() == (ROOT / path).read_text() for path in DOCUMENTS)


def test_every_part_has_rows_and_is_named_in_the_help():
    assert {row.part for row in ROWS} == set(PARTS)
    assert command.page.epilog == f"Parts: {', '.join(PARTS)}."


def test_a_run_replaces_every_block_and_nothing_else(root, run):
    assert publish().exit_code == 0
    for path in DOCUMENTS:
        before, after = (ROOT / path).read_text(), (root / path).read_text()
        assert BLOCK.sub("", after) == BLOCK.sub("", before)
        assert not {block[0] for block in BLOCK.finditer(after)} & {
            block[0] for block in BLOCK.finditer(before)
        }
    readme, page, comparison = (" ".join((root / path).read_text().split()) for path in DOCUMENTS)
    assert (
        "| throughput with users | 1,000/s (p99 1,000 ms) | 4,000/s (p99 4,000 ms) "
        "| 4.00x | 3.00x to 5.00x | kvstore |"
    ) in page
    assert "Failed requests in all rounds: etcd 2,000, kvstore 8,000." in page
    assert "| command-line get | 1,000 ms | 4,000 ms | etcd |" in comparison
    assert "load: 4,000/s, against etcd's 1,000/s." in readme
    assert "kvstore 9.9.9 (commit abcdef12) and etcd 3.7.4, measured on 2031-02-03" in page
    assert "is ahead in 3, and etcd in 21." in readme
    assert "| compaction, CPU time | 1,000 ms | 4,000 ms |" in readme


def test_the_page_shows_charts_of_the_run(root, run):
    assert publish().exit_code == 0
    shown = re.findall(r"\(\.\./images/(.*)\)", (root / PERFORMANCE).read_text())
    charts = {path.name: ET.parse(path).getroot() for path in (root / IMAGES).iterdir()}
    assert set(shown) == charts.keys() >= {"production.svg", "failover.svg"}
    assert "4,000 MiB" in charts["production.svg"].itertext()
    *_, theirs, ours = charts["production.svg"].findall("{*}rect")
    assert int(ours.get("width")) == 4 * int(theirs.get("width"))
    theirs, _ = charts["failover.svg"].findall("{*}polyline")
    one_second = charts["failover.svg"].find("{*}text[.='1 s']").get("y")
    assert re.findall(r",(\d+)", theirs.get("points")) == [one_second] * 2


def test_the_crash_is_drawn_from_the_slowest_requests_of_the_median_round(tmp_path):
    requests = [
        Request(sent_at=90, ended_at=91),  # of another round
        Request(sent_at=99.984375, ended_at=100.234375),
        Request(sent_at=100.5, ended_at=105.5, error="timeout"),
        Request(sent_at=100.51, ended_at=100.52),
    ]
    rounds = [{"pause_ms": 9}, {"pause_ms": 1}, {"pause_ms": 5} | crash.timeline(requests, 100)]
    run = Run(tmp_path)
    run.save("failover", ORIGIN, (Sample("etcd", figures) for figures in rounds))
    assert crash.median_round(run, "etcd") == [(-0.05, 250), (0.5, 5000)]


@pytest.mark.parametrize(
    ("title", "ours", "ahead"),
    [
        ("throughput with users", (1100, 1200), "kvstore"),
        ("throughput with users", (800, 900), "etcd"),
        ("throughput with users", (900, 5000), "neither"),
        ("command-line get", (800, 900), "kvstore"),
        ("command-line get", (1100, 1200), "etcd"),
        ("CPU per request at 1,000/s", (990, 940), "overloaded"),
    ],
)
def test_a_side_is_ahead_if_it_was_better_in_every_round(tmp_path, title, ours, ahead):
    (row,), run = (row for row in ROWS if row.title == title), Run(tmp_path)
    run.save(row.part, ORIGIN, samples(row.part, second=ours))
    assert row.ahead(run) == ahead


def test_a_part_that_fails_keeps_its_former_results(run):
    def failing():
        yield Sample("etcd", {"rate": 1})
        raise TimeoutError

    with pytest.raises(TimeoutError):
        run.save("users", ORIGIN, failing())
    assert run.figures("users", "etcd", "rate") == [1000, 1000]


@pytest.mark.parametrize(
    ("changes", "why"),
    [
        ({"flaws": ["it is a trial"]}, "it is a trial"),
        ({"code": "2"}, "differ in code or machine"),
        ({"machine": "another"}, "differ in code or machine"),
    ],
)
def test_a_flawed_part_prevents_publication(root, run, changes, why):
    run.save("get", replace(ORIGIN, **changes), samples("get"))
    assert why in publish(str(run.directory)).output
    assert is_unchanged(root)


def test_an_incomplete_run_is_not_published(root, run):
    (run.directory / "floods.jsonl").unlink()
    assert "it lacks floods" in publish().output
    assert is_unchanged(root)


def test_a_missing_marker_leaves_the_documents_as_they_are(root, run):
    (root / README).write_text("nothing")
    assert "has no <!-- benchmark -->" in publish().output
    assert (root / PERFORMANCE).read_text() == (ROOT / PERFORMANCE).read_text()


def test_results_of_other_commands_are_skipped_with_a_warning(root):
    assert "run `make performance` first" in publish().output
    file = command.RESULTS / "production" / "20310203-000000.jsonl"
    file.parent.mkdir(parents=True)
    file.touch()
    for result in (publish(), publish(str(file))):
        assert (result.exit_code, result.output.partition(":")[0]) == (0, f"skipped {file}")
    assert is_unchanged(root)


@pytest.mark.parametrize(
    ("words", "why"),
    [(["--only", "flood"], "unknown part flood"), (["--resume"], "there is no run")],
)
def test_wrong_arguments_are_refused(root, words, why):
    assert why in CliRunner().invoke(command.page, words).output
