import pytest

from tests.unit.wal.log_bench import Bench


@pytest.fixture
def bench() -> Bench:
    return Bench()
