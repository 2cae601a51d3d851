"""Runs the JavaScript tests in this directory, which cover the web UI's pure modules.

They run on the Node.js that Playwright bundles, so no browser is needed.
"""

import subprocess
from pathlib import Path

import pytest
from playwright._impl._driver import compute_driver_executable

HERE = Path(__file__).parent


@pytest.mark.parametrize("script", sorted(HERE.glob("*.mjs")), ids=lambda script: script.stem)
def test_the_javascript_tests_pass(script: Path) -> None:
    node, _ = compute_driver_executable()
    done = subprocess.run(
        [node, "--no-warnings", "--test", str(script)], capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
