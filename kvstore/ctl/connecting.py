"""Gives subcommands of `kvstore` the connection flags and contexts of kvstorectl."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

import click

from kvstore.base.client_flags import CONTEXT_HELP, STRINGS
from kvstore.ctl.failure import Stop
from kvstore.ctl.hints import hint_for
from kvstore.ctl.session import Session, prompted
from kvstore.ctl.settings import settings_from

_FLAGS = ("endpoints", "cacert", "cert", "key", "user", "password")


def connection_options(command: click.Command, names: Sequence[str] = _FLAGS) -> click.Command:
    """Add the connection flags in `names`, and `--context`, to a command."""
    command.params.append(
        click.Option(["--context"], metavar="NAME", help=CONTEXT_HELP, callback=_not_empty)
    )
    for name in names:
        command.params.append(click.Option([f"--{name}"], default=None, help=STRINGS[name][1]))
    return command


def _not_empty(_context: click.Context, _option: click.Parameter, name: str | None) -> str | None:
    # With an unset $NAME, `--context "$NAME"` must not fall back to another cluster.
    if name == "":
        raise click.BadParameter("the name is empty")
    return name


def session_of(flags: Mapping[str, str | None]) -> Session:
    """Return a session configured by the flags, environment variables and contexts.

    Prompts once for a missing password.

    Raises:
        ClickException: a setting is invalid.
    """
    try:
        settings = settings_from({name: text for name, text in flags.items() if text})
        if settings.needs_password:
            settings = replace(settings, password=prompted("Password: "))
        return Session(settings)
    except Stop as stop:
        raise click_error(stop) from stop


def click_error(stop: Stop) -> click.ClickException:
    """Convert a `Stop` to a click error, adding a hint if there is one."""
    hint = hint_for(stop.why)
    return click.ClickException(f"{stop.message}\nHint: {hint}" if hint else stop.message)
