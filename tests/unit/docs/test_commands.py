"""The commands that the documentation shows are accepted by their CLIs.

tests/e2e runs most of them. For those in `NOT_RUN`, the tool's help must list the flags.
"""

import os
import re
import shlex
import shutil
import subprocess
from collections.abc import Callable, Container, Iterator

import click
import pytest

from kvstore.cli.umbrella import main
from kvstore.ctl.commands import root
from tests.support.programs import missing
from tests.support.readme import ROOT, blocks
from tests.support.tools.click_commands import commands as walk

PAGES = {
    str(path.relative_to(ROOT)): path for path in [ROOT / "README.md", *ROOT.glob("docs/**/*.md")]
}
PROGRAMS = {"kvstore": main, "kvstorectl": root}
NOT_RUN = {
    "podman build": "the base image comes from a registry",
    "podman run": "there is no image",
    "grpcurl": "it is not a dependency",
    "useradd": "it would change this machine",
    "kube-apiserver": "only `make interop` has one; tests/interop/test_kube_apiserver.py",
    "kube-controller-manager": "the same; tests/interop/test_kube_control_plane.py",
    "kube-scheduler": "the same",
}
_SHELL = {"sh", "console"}
_INLINE = re.compile(r"`((?:kvstore|kvstorectl) [^`]+)`")
_BEFORE_A_COMMAND = re.compile(r"^(\$ |timeout \d+ |podman exec \w+ )+")
_HERE_DOCUMENT = re.compile(r"<<'END'\n.*?\nEND$", re.MULTILINE | re.DOTALL)
_ENDS_A_COMMAND = set("();<>|&")


def lines(page: str) -> Iterator[str]:
    """Yield the lines of a page's shell blocks, and the commands in its text."""
    for block in blocks(PAGES[page]):
        if block.language in _SHELL:
            text = _HERE_DOCUMENT.sub("", block.text).replace("\\\n", "")
            yield from text.splitlines()
    yield from _INLINE.findall(re.sub(r"\s+", " ", PAGES[page].read_text()))


def commands(line: str, programs: Container[str] = PROGRAMS) -> Iterator[list[str]]:
    """Yield the words of each command in a line of shell that starts one of `programs`."""
    tokens = shlex.shlex(_BEFORE_A_COMMAND.sub("", line), posix=True, punctuation_chars=True)
    tokens.whitespace_split = True
    command: list[str] = []
    for word in [*tokens, ";"]:
        if not _ENDS_A_COMMAND.issuperset(word):
            command.append(word)
            continue
        if command and (name := command[0].rpartition("/")[2]) in programs:
            yield [name, *command[1:]]
        command = []


@pytest.fixture
def usage_error(monkeypatch: pytest.MonkeyPatch) -> Callable[..., str]:
    """Return a function that parses a command line, without running it, and returns the error."""
    found: list[click.Command] = []
    monkeypatch.setattr(click.Command, "invoke", lambda self, _context: found.append(self))

    def why(name: str, *words: str) -> str:
        found.clear()
        try:
            PROGRAMS[name].main(list(words), name, standalone_mode=False)
        except (click.BadParameter, click.exceptions.NoArgsIsHelpError):
            return ""  # a file that only the reader has, or a command without its arguments
        except click.ClickException as error:
            return error.format_message()
        known = dict(walk(PROGRAMS[name])).values()
        is_known = all(part in known or isinstance(part, click.Group) for part in found)
        return "" if is_known else "no such command"

    return why


@pytest.mark.parametrize("page", PAGES)
def test_our_commands_accept_the_documented_arguments(
    page: str, usage_error: Callable[..., str]
) -> None:
    shown = [command for line in lines(page) for command in commands(line)]
    refused = {" ".join(command): why for command in shown if (why := usage_error(*command))}
    assert refused == {}


def test_an_unknown_flag_or_command_is_detected(usage_error: Callable[..., str]) -> None:
    ((program, *words),) = commands("x=$(kvstorectl get k --no-such-flag | cut -c 1)")
    assert "--no-such-flag" in usage_error(program, *words)
    assert "lokal" in usage_error("kvstore", "lokal", "up")
    assert usage_error("kvstorectl", "endpoint", "stats") == "no such command"


@pytest.mark.needs
@pytest.mark.parametrize("command", NOT_RUN)
def test_third_party_tools_have_the_documented_flags(command: str) -> None:
    name, *words = command.split()
    program = shutil.which(
        name, path=f"{os.environ['PATH']}:{os.environ.get('KVSTORE_KUBERNETES')}"
    )
    if program is None and name.startswith("kube-"):
        pytest.skip("KVSTORE_KUBERNETES does not name the output of tools/build_kubernetes.sh")
    if program is None:
        missing(f"not installed: {name}")
    shown = [
        found
        for page in PAGES
        for line in lines(page)
        for found in commands(line, {name})
        if found[1 : 1 + len(words)] == words
    ]
    assert shown
    arguments = [program, *words, "--help"]
    help_text = subprocess.run(arguments, capture_output=True, text=True, check=True, timeout=60)
    flags = {word.partition("=")[0] for found in shown for word in found if word.startswith("-")}
    assert [
        flag
        for flag in sorted(flags)
        if not re.search(rf"{flag}\b", help_text.stdout + help_text.stderr)
    ] == []
