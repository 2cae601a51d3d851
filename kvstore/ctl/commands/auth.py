"""Helpers for the `auth`, `user` and `role` commands."""

from collections.abc import Callable, Iterable, Sequence

import click

from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.framework import GoCommand, get_session

Action = Callable[..., Iterable[str]]
"""Takes a client and the command's arguments, and returns the lines of the `simple` format."""


def plain_command(
    group: click.Group, example: str, arguments: str, summary: str, error_message: str
) -> Callable[[Action], Action]:
    """Return a decorator that adds a command without flags to `group`.

    Args:
        group: the parent command.
        example: a command line, whose second word is the command's name.
        arguments: the names of the arguments, which are all required.
        summary: the help text.
        error_message: the error for a wrong number of arguments.
    """

    def add(action: Action) -> Action:
        def run(words: tuple[str, ...]) -> None:
            require_arguments(words, len(arguments.split()), error_message)
            session = get_session(click.get_current_context())
            with session.admin() as client:
                lines = action(client, *words)
            session.show_lines(client.response, lines)

        words = click.Argument(["words"], nargs=-1, metavar=arguments)
        name = example.split()[1]
        group.add_command(
            GoCommand(name, callback=run, params=[words], help=summary, epilog=example)
        )
        return action

    return add


def require_arguments(words: Sequence[str], count: int, error_message: str) -> None:
    """Fail with `error_message` unless there are exactly `count` arguments."""
    if len(words) != count:
        raise Stop(Exit.BAD_ARGS, error_message)
