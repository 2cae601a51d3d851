"""Imports take most of the time of a short command, so these tests limit what it loads."""

import subprocess
import sys
from collections.abc import Iterator

import pytest

from kvstore.testing.program import KVSTORED
from kvstore_bench.members import Members

pytestmark = pytest.mark.slow

LISTING_MODULES = """
import os, sys
before = set(sys.modules)
from kvstore.cli import control

os._exit = sys.exit
try:
    control.main()
finally:  # a deferred module has another type until it runs
    print(*{name for name, one in sys.modules.items() if type(one) is type(sys)} - before)
"""
SLOW = {
    "asyncio",
    "google.protobuf.internal.python_message",
    "google.protobuf.text_format",
    "importlib.metadata",
    "kvstore.client.sync_client",
}
DATACLASSES = {"kvstore.base.limits", "kvstore.client.operations", "kvstore.client.values"}


@pytest.fixture(scope="module")
def flags() -> Iterator[list[str]]:
    with Members(KVSTORED, is_secured=True) as members:
        assert members.certificates is not None
        ca, certificate, key = members.certificates.client_files()
        files = [f"--cacert={ca}", f"--cert={certificate}", f"--key={key}"]
        yield [f"--endpoints={members.secured_endpoints[0]}", *files]


@pytest.mark.parametrize(
    ("words", "unused"),
    [
        ("put a b", SLOW | DATACLASSES),
        ("get a", SLOW | DATACLASSES),
        ("del a -w json", SLOW | DATACLASSES),
        ("member list", SLOW | DATACLASSES),
        ("lease grant 60", SLOW),
        ("user list", SLOW),
    ],
)
def test_a_command_loads_only_what_it_uses(flags: list[str], words: str, unused: set[str]) -> None:
    command = [sys.executable, "-c", LISTING_MODULES, *flags, *words.split()]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stderr
    loaded = set(done.stdout.splitlines()[-1].split())
    assert loaded & unused == set()
    packages = {name.partition(".")[0] for name in loaded if "__mypyc" not in name}
    assert packages - sys.stdlib_module_names == {"click", "google", "hpack", "kvstore"}
