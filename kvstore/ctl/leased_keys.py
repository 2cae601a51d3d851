"""What the commands that copy or revert keys share: they leave leased keys alone, and say so.

A leased key belongs to a running process. A copy without the lease would never expire, and so would
hold a lock, a leadership or a queue's item for good.
"""

from collections.abc import Callable, Sequence
from typing import TypeVar

import click

from kvstore.ctl.output.terminal import print_status, visible

_NAMED_MAX = 3

Command = TypeVar("Command", bound=Callable[..., object])


def leased_option(help_: str) -> Callable[[Command], Command]:
    """Return the option that makes a command handle leased keys like the others."""
    return click.option("--include-leased", is_flag=True, help=help_)


def warn_of_leased(keys: Sequence[bytes], treatment: str) -> None:
    """Say how many keys were spared, if any, and name the first."""
    if not keys:
        return
    count = "1 leased key is" if len(keys) == 1 else f"{len(keys)} leased keys are"
    names = ", ".join(map(visible, keys[:_NAMED_MAX])) + (", ..." if keys[_NAMED_MAX:] else "")
    print_status(f"Warning: {count} {treatment} without --include-leased: {names}")
