"""The permissions that log operations need."""

import pytest

from kvstore.apply import StateMachine
from kvstore.apply.permits import check_operation
from kvstore.auth import Identity
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.base.errors import PermissionDenied


def test_an_operation_without_a_rule_is_refused() -> None:
    """A new kind of operation must come with a permission rule."""
    machine = StateMachine(MemoryBackend())
    with pytest.raises(PermissionDenied):
        list(check_operation(Identity("anna", 1), 99, b"", machine, machine.backend.begin_read()))
