"""Backups and snapshots are read piece by piece, also by the compiled modules."""

import subprocess
import sys

import pytest

from tests.support import snapshot_memory
from tests.support.snapshot_memory import KEYS, VALUE_BYTES


@pytest.mark.slow
def test_a_snapshot_holds_only_a_few_values_at_a_time() -> None:
    """A new process gets the compiled modules of `make test`; this one has the sources."""
    printed = subprocess.check_output([sys.executable, "-m", snapshot_memory.__name__])
    sent_bytes, peak_bytes = map(int, printed.split())

    assert sent_bytes > KEYS * VALUE_BYTES
    assert peak_bytes < 10 * VALUE_BYTES
