from contextlib import ExitStack

import pytest

from tests.e2e.embed.hosts import Hosts
from tests.e2e.embed.processes import wait_until_nothing_runs


@pytest.fixture
def hosts(tmp_path):
    with ExitStack() as stack:
        made = Hosts(tmp_path, stack)
        yield made
    for directory in made.directories:
        wait_until_nothing_runs(directory)


@pytest.fixture
def data(tmp_path):
    """A data directory, of which no process may be left after the test."""
    yield tmp_path / "data"
    wait_until_nothing_runs(tmp_path / "data")
