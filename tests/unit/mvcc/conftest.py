"""An in-memory keyspace for tests to write to."""

import pytest

from kvstore.backend.memory_backend import MemoryBackend
from tests.support.storage.keyspace import Keyspace


@pytest.fixture
def keyspace() -> Keyspace:
    return Keyspace(MemoryBackend())
