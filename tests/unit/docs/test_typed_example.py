"""The manual's grpcio example passes a strict type check."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.readme import ROOT, blocks


@pytest.mark.slow
def test_the_generated_stubs_are_typed(tmp_path: Path) -> None:
    page = [
        block.text for block in blocks(ROOT / "docs/guides/python.md") if block.language == "python"
    ]
    (example,) = (text for text in page if "rpc_pb2_grpc" in text)
    program = tmp_path / "example.py"
    program.write_text(example)
    checked = subprocess.run(
        [sys.executable, "-m", "mypy", "--strict", "--config-file=", str(program)],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    )
    assert checked.returncode == 0, checked.stdout + checked.stderr
