"""Fixtures for the service tests."""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from tests.support.rpc.hot_path import HotPath


@pytest.fixture
def run(tmp_path: Path) -> Callable[[Callable[[HotPath], Awaitable[None]]], None]:
    """Run a test coroutine against a leader whose fake peers acknowledge immediately."""

    def run(test: Callable[[HotPath], Awaitable[None]]) -> None:
        async def main() -> None:
            member = HotPath(tmp_path)
            await member.start()
            try:
                await test(member)
            finally:
                await member.close()

        asyncio.run(main())

    return run
