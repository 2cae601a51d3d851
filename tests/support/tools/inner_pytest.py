"""Runs pytest inside a test's process."""

import pytest


def run_in_process(pytester: pytest.Pytester, *arguments: str) -> pytest.RunResult:
    """Run pytest without the plugins that would outlast the run.

    When `faulthandler` ends, it replaces the C kernel's handler of SIGBUS, which later tests need.
    """
    plugins = [f"-pno:{name}" for name in ("cacheprovider", "asyncio", "faulthandler")]
    return pytester.runpytest_inprocess(*plugins, *arguments)
