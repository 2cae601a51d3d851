"""`kvstore chaos`: short end-to-end runs, from the command line to the rendered timeline."""

import re
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from kvstore.check import Verdict, check, read_history
from kvstore.cli.umbrella import main
from kvstore.testing import Cluster
from kvstore.testing.chaos.console import CommandRefused, Console
from kvstore.testing.chaos.load import Load
from kvstore.testing.chaos.recipes.checks import check_recipes
from tests.support.readme import ROOT, blocks

pytestmark = [pytest.mark.slow]

SECONDS = 8


def run(directory: Path, *arguments: str) -> Result:
    minutes = str(SECONDS / 60)
    return CliRunner().invoke(
        main, ["chaos", "run", "--minutes", minutes, "--out", str(directory), *arguments]
    )


def faults(directory: Path) -> Sequence[str]:
    with (directory / "history.jsonl").open(encoding="utf-8") as lines:
        history = read_history(lines)
    assert check(history).verdict is Verdict.HOLDS
    return [band.name for band in history.bands if band.kind == "fault"]


def test_three_members_survive_a_few_seconds_of_chaos(tmp_path: Path) -> None:
    result = run(tmp_path, "--seed", "2", "--fault", "kill", "--fault", "partition")
    assert result.exit_code == 0, result.output
    assert "seed 2: ok" in result.output
    found = faults(tmp_path)
    assert set(found) == {"kill", "isolate"}
    page = (tmp_path / "timeline.html").read_text(encoding="utf-8")
    assert "Verdict: holds" in page
    assert "<title>fault " in page
    assert "<title>term term " in page


def test_every_recipe_survives_a_few_seconds_of_chaos(tmp_path: Path) -> None:
    result = run(tmp_path, "--workload", "recipes", "--seed", "2", "--fault", "kill")
    assert result.exit_code == 0, result.output
    with (tmp_path / "history.jsonl").open(encoding="utf-8") as lines:
        history = read_history(lines)
    assert {band.name for band in history.bands if band.kind == "fault"} > {"kill", "stall"}
    assert check_recipes(history).text in result.output


@pytest.mark.etcd
def test_a_real_etcd_is_the_control(tmp_path: Path) -> None:
    result = run(tmp_path, "--seed", "3", "--members", "1", "--fault", "pause", "--etcd")
    assert result.exit_code == 0, result.output
    assert "1 members of etcd" in result.output
    assert set(faults(tmp_path)) == {"pause"}


def test_a_missing_etcd_is_a_usage_error(tmp_path: Path) -> None:
    result = run(tmp_path, "--etcd", str(tmp_path / "nowhere"))
    assert result.exit_code == 2
    assert "no etcd at" in result.output


SCRIPT = """
# the leader, cut off, still responds, but not for long
partition leader
status
heal
kill m1
start
pause m2
status
resume m2
"""


def test_a_script_injects_faults_by_name() -> None:
    result = CliRunner().invoke(main, ["chaos", "shell"], input=SCRIPT)
    assert result.exit_code == 0, result.output
    lines = result.output.splitlines()
    assert lines[0].startswith("ready: http://127.0.0.1:")
    assert sum(line.startswith("cut: ") for line in lines) == 4
    assert any(line.startswith("m2 ") and "paused" in line for line in lines)


def test_the_script_in_the_documentation_runs() -> None:
    *_, block = (
        block for block in blocks(ROOT / "docs/guides/testing.md") if block.language == "console"
    )
    command, _, script = block.text.partition(" <<'END'\n")
    result = CliRunner().invoke(
        main, command.removeprefix("$ kvstore ").split(), input=script.removesuffix("END\n")
    )
    assert result.exit_code == 0, result.output
    assert "healthy, leads" in result.output


@pytest.mark.parametrize(
    ("line", "why"),
    [
        ("partition m7", "choose from m1, and `leader`"),
        ("melt m1", "unknown command 'melt'"),
        ("slow-disk m1 fast", "not a number of seconds"),
        ("slow-disk m1 -1", "not a number of seconds"),
        ("cut m1 m1", "off from itself"),
        ("full-disk m1", "disk_mib"),
        ("pause", "a member is required"),
        ("partition m1 | m1", "each member in one group at most"),
        ("cut m1", "cut FROM TO"),
        ("wait", "wait SECONDS"),
    ],
)
def test_an_invalid_script_line_is_rejected(single: Console, line: str, why: str) -> None:
    with pytest.raises(CommandRefused, match=re.escape(why)):
        single.execute(line)


@pytest.fixture(scope="module")
def single() -> Iterator[Console]:
    with Cluster(1) as cluster:
        yield Console(cluster, print)


def test_a_stop_signal_ends_the_members_too() -> None:
    command = [sys.executable, "-m", "kvstore.cli.umbrella", "chaos", "shell", "-n", "1"]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as process:
        assert process.stdout is not None
        ready = process.stdout.readline().strip()
        port = int(ready.rpartition(":")[2])
        socket.create_connection(("127.0.0.1", port)).close()
        process.terminate()
        assert process.wait(60) == 128 + signal.SIGTERM
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(("127.0.0.1", port))


def test_a_cluster_that_does_not_recover_is_a_problem_of_the_run(single: Console) -> None:
    def time_out() -> None:
        raise TimeoutError("waited 1 s for a leader")

    load = Load(single.cluster, seed=0, key_clients=1)
    load.run(time_out)
    assert load.problems == ["the cluster did not recover: waited 1 s for a leader"]


def test_a_member_that_cannot_restart_is_a_problem_of_the_run() -> None:
    with Cluster(1) as cluster:
        load = Load(cluster, seed=0, key_clients=0)
        (member,) = cluster.members

        def replace_its_directory() -> None:
            member.kill()
            shutil.rmtree(member.data_dir)
            member.data_dir.touch()

        load.run(replace_its_directory)
    (problem,) = load.problems
    assert problem.startswith("after healing: m1 exited")
