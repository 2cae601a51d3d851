"""Detection of the store's guarantees from its version."""

from types import SimpleNamespace
from typing import Any

import pytest

from kvstore_kube.apiserver.storage.store import Store


@pytest.mark.parametrize(
    ("version", "is_ordered"),
    [
        ("3.4.30", False),
        ("3.4.31", True),
        ("3.5.1", False),
        ("3.5.13", True),
        ("3.6.0-rc.1", True),
        ("3.6.12", True),
        ("unknown", False),
    ],
)
async def test_progress_is_trusted_only_in_versions_that_order_it_after_events(
    version: str, *, is_ordered: bool
) -> None:
    async def status() -> SimpleNamespace:
        return SimpleNamespace(version=version)

    client: Any = SimpleNamespace(status=status)
    assert await Store(client, clock=None).has_ordered_progress() is is_ordered  # type: ignore[arg-type]  # unused
