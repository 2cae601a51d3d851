"""What the Helm chart renders, without a cluster."""

import subprocess
from pathlib import Path

import pytest


@pytest.mark.needs("helm")
def test_retentions_reach_the_flags_as_they_were_written() -> None:
    command = ["helm", "template", str(Path(__file__).parents[3] / "cluster/chart"), "--values=-"]
    values = "image: a\ncompactionRetention: 1000000\nbackup: {claimName: a, retention: 48h}"
    words = subprocess.check_output(command, input=values, text=True).split()
    assert {"--auto-compaction-retention=1000000", "--backup-retention=48h"} <= set(words)
