"""`make test` tries the same examples in every run, and cannot see the machine."""

import os
import re
import subprocess
import sys

import pytest

from tests.support.readme import ROOT

_TEST = """
import os
from importlib import import_module
from hypothesis import given, strategies as st

import_module(os.environ["PYTEST_ALSO_LOADED"])

@given(st.integers(), st.text())
def test_print(number, text):
    print("example", number, ascii(text))
"""


@pytest.mark.slow
def test_the_examples_do_not_depend_on_the_modules_that_are_loaded(tmp_path) -> None:
    (tmp_path / "test_print.py").write_text(_TEST)

    def examples(module: str) -> list[str]:
        command = [sys.executable, "-m", "pytest", "-qs", "-p", "tests.conftest", "test_print.py"]
        variables = {"KVSTORE_TIER": "quick", "PYTEST_ALSO_LOADED": module, "PYTHONPATH": str(ROOT)}
        printed = subprocess.check_output(command, cwd=tmp_path, env=os.environ | variables)
        return [line for line in printed.decode().splitlines() if line.startswith("example")]

    assert examples("os") == examples("kvstore.check") != []


_MACHINE = """
import os, shutil, pytest

def test_quick(tmp_path):
    assert not {"http_proxy", "ANYTHING", "KVSTORE_ETCD"} & set(os.environ)
    assert shutil.which("sh") and not shutil.which("uname")
    assert os.umask(0o022) == 0o022 and len(str(tmp_path)) < 70

@pytest.mark.slow
def test_slow():
    assert os.environ["ANYTHING"] and shutil.which("uname")
    assert "127.0.0.1" in os.environ["no_proxy"]
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("tier", "option", "passed"),
    [
        ("quick", "-s", ["quick"]),
        ("all", "-s", ["quick", "slow"]),
        ("all", "--without-quick", ["slow"]),
    ],
)
def test_only_the_slow_tests_see_the_machine(tmp_path, tier, option, passed) -> None:
    (tmp_path / "test_machine.py").write_text(_MACHINE)
    command = [sys.executable, "-m", "pytest", "-qrp", "-p", "tests.conftest", option]
    variables = {"KVSTORE_TIER": tier, "ANYTHING": "1", "http_proxy": "", "TMPDIR": str(tmp_path)}
    printed = subprocess.check_output(
        command, cwd=tmp_path, env=os.environ | variables, umask=0o077, text=True
    )
    assert re.findall(r"PASSED .*::test_(.*)", printed) == passed
