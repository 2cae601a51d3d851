"""The tutorial's commands, typed into one shell, print what the tutorial shows."""

import os
import re
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import zip_longest
from pathlib import Path

import pytest

from kvstore.testing.verify.scripts import Line, Script
from kvstore.testing.waiting import wait_until
from tests.e2e.test_readme import BIN, on_ports
from tests.support.ports import free_base_port
from tests.support.readme import ROOT, blocks

_PROMPT = "<the step has ended>"
_FAILURE = "<a command has failed>"
# One small program, in place of half a minute. It leaves guarantees untried, so the status is 3.
_SHORT_VERIFY = "kvstore verify --replay short.json --seconds 0.001 || test $? = 3"
_SHORT_PROGRAM = Script((Line.parse("c0 put 0 0"), Line.parse("c0 get 0 0")), None)


def steps() -> Iterator[tuple[str, str]]:
    """Yield each block of commands, with the output that is shown after it."""
    page = blocks(ROOT / "docs/tutorial.md")
    for block, following in zip_longest(page, page[1:]):
        if block.language == "sh":
            yield block.text, following.text if following and following.language == "text" else ""


def has_lines(printed: str, shown: str) -> bool:
    """Whether the shown lines were printed in order, ignoring spaces. `…` is any text."""
    remaining = ("".join(line.split()) for line in printed.splitlines())
    patterns = (re.escape("".join(line.split())).replace("…", ".*") for line in shown.splitlines())
    return all(
        pattern == ".*" or any(re.fullmatch(pattern, line) for line in remaining)
        for pattern in patterns
    )


@contextmanager
def terminal(screen: Path) -> Iterator[subprocess.Popen[str]]:
    """Run a shell that prints to `screen`. Afterwards, end its jobs and its cluster."""
    timeouts = {"ETCDCTL_COMMAND_TIMEOUT": "60s", "ETCDCTL_DIAL_TIMEOUT": "60s"}
    with (
        screen.open("a") as output,
        subprocess.Popen(
            ["bash", "-o", "pipefail"],
            cwd=screen.parent,
            env={**os.environ, **timeouts, "PATH": f"{BIN}:{os.environ['PATH']}"},
            stdin=subprocess.PIPE,
            stdout=output,
            stderr=output,
            text=True,
            start_new_session=True,
        ) as shell,
    ):
        try:
            print(f"trap 'echo \"{_FAILURE}\"' ERR", file=shell.stdin)
            yield shell
        finally:
            os.killpg(shell.pid, signal.SIGKILL)
            subprocess.run([BIN / "kvstore", "local", "stop"], cwd=screen.parent, check=False)


def enter(shell: subprocess.Popen[str], screen: Path, commands: str, shown: str) -> None:
    """Type commands, and wait for their end and their output, which a watch prints later."""
    screen.write_text("")
    print(f"{commands}echo '{_PROMPT}'", file=shell.stdin, flush=True)
    try:
        wait_until(lambda: _PROMPT in screen.read_text(), timeout_s=120, what="the prompt")
        assert _FAILURE not in screen.read_text()
        wait_until(lambda: has_lines(screen.read_text(), shown), timeout_s=60, what=shown)
    finally:
        print(commands, screen.read_text(), sep="")


def test_output_must_have_whole_lines_in_order() -> None:
    assert has_lines("a\t1\nOK\nb\n", "…\na  …\nb\n")
    assert not has_lines("b\na\n", "a\nb\n")
    assert not has_lines("left: 90\n", "left: 9\n")


@pytest.mark.slow
def test_the_tutorial_prints_what_it_shows(tmp_path: Path) -> None:
    (installation, _), (start, ready), *others = steps()
    assert installation.startswith("make extras\n")  # the tests' environment has them
    base_port, screen = free_base_port(), tmp_path / "screen"
    (tmp_path / "short.json").write_text(_SHORT_PROGRAM.to_json())
    with terminal(screen) as shell:
        start = f"{start.strip()} --base-port {base_port}\n"
        enter(shell, screen, start, on_ports(ready, base_port))
        for commands, shown in others:
            enter(shell, screen, commands.replace("kvstore verify", _SHORT_VERIFY), shown)
    assert not (tmp_path / ".kvstore/local").exists()
