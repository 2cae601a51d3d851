"""`make test` tries the same examples in every run."""

import os
import subprocess
import sys

import pytest

from tests.support.readme import ROOT

_TEST = """
import os
from importlib import import_module
from hypothesis import given, strategies as st

import_module(os.environ["ALSO_LOADED"])

@given(st.integers(), st.text())
def test_print(number, text):
    print("example", number, ascii(text))
"""


@pytest.mark.slow
def test_the_examples_do_not_depend_on_the_modules_that_are_loaded(tmp_path) -> None:
    (tmp_path / "test_print.py").write_text(_TEST)

    def examples(module: str) -> list[str]:
        command = [sys.executable, "-m", "pytest", "-qs", "-p", "tests.conftest", "test_print.py"]
        variables = {"KVSTORE_TIER": "quick", "ALSO_LOADED": module, "PYTHONPATH": str(ROOT)}
        printed = subprocess.check_output(command, cwd=tmp_path, env=os.environ | variables)
        return [line for line in printed.decode().splitlines() if line.startswith("example")]

    assert examples("os") == examples("kvstore.check") != []
