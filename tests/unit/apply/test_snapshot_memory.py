"""Backups and snapshots are streamed with bounded memory, including in the compiled modules."""

import subprocess
import sys

import pytest

from tests.support.storage import snapshot_memory
from tests.support.storage.snapshot_memory import KEYS, VALUE_BYTES


@pytest.mark.slow
def test_a_snapshot_holds_only_a_few_values_at_a_time() -> None:
    """Runs in a subprocess, which gets the compiled modules under `make test-all`."""
    printed = subprocess.check_output([sys.executable, "-m", snapshot_memory.__name__])
    sent_bytes, peak_bytes = map(int, printed.split())

    assert sent_bytes > KEYS * VALUE_BYTES
    assert peak_bytes < 10 * VALUE_BYTES
