"""Support for tests that need the fast paths enabled."""

import pytest

from kvstore.base import fast_paths

needs_fast_paths = pytest.mark.skipif(
    not fast_paths.ARE_ON, reason="tests a fast path, and KVSTORE_FAST_PATHS=off"
)
