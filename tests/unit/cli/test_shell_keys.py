"""How the keys of kvstorectl's commands relate to the shell's current folder."""

import shlex
from pathlib import Path

import jwt
import pytest

from kvstore.cli.shell import _user_of
from kvstore.cli.shell_keys import CommandLine, in_folder
from kvstore.ctl.settings import settings_from
from tests.support.tls.files import TlsFiles


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("put ./size ./value", "put a/b/size ./value"),
        ("put --lease 1f -- ./size -1", "put --lease 1f -- a/b/size -1"),
        ("-w json get --limit 3 ./ --prefix", "-w json get --limit 3 a/b/ --prefix"),
        ("del ../x ../../y", "del a/x y"),
        (r"history './a\n'", r"history 'a/b/a\n'"),
        ("watch ./size -- ./reload.sh", "watch a/b/size -- ./reload.sh"),
        ("lock ./job ./run.sh", "lock a/b/job ./run.sh"),
        ("import ./file --prefix ./", "import ./file --prefix a/b/"),
        ("import ./file --prefix=./c/", "import ./file --prefix=a/b/c/"),
        ("put a/b/size 3", "put a/b/size 3"),
        ("put /registry/x 3", "put /registry/x 3"),
        ("snapshot save ./file", "snapshot save ./file"),
        ("put size --help", "put size --help"),
        ("nonsense ./x", "nonsense ./x"),
    ],
)
def test_a_key_that_starts_with_a_dot_is_relative(line: str, expected: str) -> None:
    assert in_folder(b"a/b/", shlex.split(line)) == CommandLine(shlex.split(expected))


@pytest.mark.parametrize(
    ("line", "is_unsafe"),
    [
        ("put size 3", True),
        ("pu size 3", True),
        ("--debug del size", True),
        ("edit size", True),
        ("history size", False),
        ("get -w json size", False),
    ],
)
def test_a_key_outside_the_folder_is_reported_with_both_spellings(
    line: str, is_unsafe: bool
) -> None:
    found = in_folder(b"a/b/", line.split())
    assert (found.words, found.is_unsafe) == (line.split(), is_unsafe)
    assert "write ./size for a/b/size, or ../../size for size" in found.warning


@pytest.mark.parametrize("line", ["export", "diff --from 3", "import file", "txn"])
def test_a_command_without_a_prefix_says_that_it_ignores_the_folder(line: str) -> None:
    assert "is not limited to a/" in in_folder(b"a/", line.split()).warning


def test_at_the_root_a_command_line_is_left_alone() -> None:
    assert in_folder(b"", ["put", "./size", "3"]) == CommandLine(["put", "./size", "3"])


def test_the_user_is_known_from_a_certificate_or_a_jwt(tmp_path: Path) -> None:
    files = TlsFiles(tmp_path)
    certificate, key = files.pair("wrong-name")
    flags = {"endpoints": "db:2379", "cert": certificate, "key": key}
    token = jwt.encode({"username": "anna"}, "k" * 32)
    assert _user_of(settings_from(flags, {})) == "somebody"
    assert _user_of(settings_from(flags | {"user": "bob:pw"}, {})) == "bob"
    assert _user_of(settings_from(flags | {"auth-jwt-token": token}, {})) == "anna"
    assert _user_of(settings_from(flags | {"auth-jwt-token": "opaque.7"}, {})) == ""
