"""The list of mistakes, and the retry loop that most applications have."""

import asyncio
import functools
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any

from kvstore.client import OutcomeUnknown, Unavailable
from kvstore.simulation import World

Code = Callable[..., Awaitable[Any]]
Test = Callable[[World, Code], Awaitable[None]]


@dataclass(frozen=True)
class Mistake:
    test: Test
    wrong: Code
    right: Code
    symptom: str
    """The message of the assertion that `wrong` fails."""
    plan: str
    """A shrunk plan that the search has found."""


MISTAKES: dict[str, Mistake] = {}


def mistake(wrong: Code, right: Code, symptom: str, plan: str) -> Callable[[Test], Test]:
    """Add a test to `MISTAKES` under its name."""

    def add(test: Test) -> Test:
        MISTAKES[test.__name__] = Mistake(test, wrong, right, symptom, plan)
        return test

    return add


def retried(function: Code) -> Code:
    """Call `function` again whenever the store did not respond."""

    @functools.wraps(function)
    async def call(*args: Any, **options: Any) -> Any:
        while True:
            try:
                return await function(*args, **options)
            except (Unavailable, OutcomeUnknown):
                await asyncio.sleep(0.5)

    return call
