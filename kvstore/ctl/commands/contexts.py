"""The `context` commands, which manage named connection profiles."""

from pathlib import Path

import click

from kvstore.ctl.contexts import Contexts
from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.framework import GoCommand, GoGroup
from kvstore.ctl.output.terminal import print_status, show_table
from kvstore.ctl.session import write
from kvstore.ctl.settings import PROFILE_DEFAULT, STRINGS

_FILES = ("cacert", "cert", "key")


@click.group(cls=GoGroup, help="Manage named connection profiles")
def context() -> None: ...


@context.command(
    cls=GoCommand,
    help="Save the connection flags on this command line as a context.\n\n"
    "Global flags with a value (see `options`) are saved, even a password, in a file that "
    "only you can read. An existing context of that name is replaced.",
    epilog="context add prod --endpoints https://db1.example:2379 --cacert ca.pem --user anna",
)
@click.argument("name", metavar="NAME")
@click.pass_context
def add(call: click.Context, name: str) -> None:
    flags: dict[str, object] = call.find_root().ensure_object(dict)
    profile = {flag: str(value) for flag, value in flags.items() if flag in STRINGS}
    if "endpoints" not in profile:
        raise Stop(Exit.BAD_ARGS, "--endpoints HOST:PORT[,HOST:PORT...] is required")
    for flag in _FILES:
        if flag in profile:
            profile[flag] = str(Path(profile[flag]).absolute())
    try:
        Contexts().add(name, profile)
    except ValueError as error:
        raise Stop(Exit.BAD_ARGS, str(error)) from error
    write(f"context {name} added")
    print_status(f"select it with `kvstorectl context use {name}`")


@context.command(
    cls=GoCommand,
    help="Select the context for commands that specify no endpoints.\n\n"
    "Without NAME, unset the current context.",
    epilog="context use prod\ncontext use",
)
@click.argument("name", metavar="[NAME]", default="")
def use(name: str) -> None:
    contexts = Contexts()
    if name and name not in contexts.names():
        raise _unknown(name, contexts)
    contexts.use(name)
    write(f"using {name}" if name else "no context is in use")
    if name and Path(PROFILE_DEFAULT).is_file():
        print_status("in this directory, the local cluster takes precedence")


@context.command(
    cls=GoCommand, help="List the contexts; * marks the current one", epilog="context ls"
)
def ls() -> None:
    contexts = Contexts()
    rows = []
    for name in contexts.names():
        try:
            profile = contexts.read(name)
        except (OSError, ValueError) as error:
            profile = {"endpoints": f"cannot be read: {error}"}
        user = profile.get("user", "").partition(":")[0]
        mark = "*" if name == contexts.current else ""
        rows.append((mark, name, profile.get("endpoints", ""), user))
    show_table(("", "NAME", "ENDPOINTS", "USER"), rows, ["green" if row[0] else "" for row in rows])
    if not rows:
        print_status(
            "no contexts yet; add one with `kvstorectl context add NAME --endpoints HOST:PORT`"
        )


@context.command(cls=GoCommand, help="Delete a context", epilog="context rm prod")
@click.argument("name", metavar="NAME")
def rm(name: str) -> None:
    contexts = Contexts()
    if name not in contexts.names():
        raise _unknown(name, contexts)
    contexts.remove(name)
    write(f"context {name} removed")


def _unknown(name: str, contexts: Contexts) -> Stop:
    known = ", ".join(contexts.names()) or "none"
    return Stop(Exit.BAD_ARGS, f'there is no context "{name}"; available: {known}')
