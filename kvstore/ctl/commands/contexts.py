"""The `context` commands, which manage named connection profiles."""

import json
from pathlib import Path

import click

from kvstore.base.client_flags import BOOLEANS, STRINGS
from kvstore.client.contexts import Contexts
from kvstore.client.profiles import InvalidSettings
from kvstore.client.settings import ADDRESSES, Sources
from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.framework import GoCommand, GoGroup
from kvstore.ctl.output.terminal import print_status, show_table
from kvstore.ctl.session import checked, write
from kvstore.ctl.settings import aborting_on_invalid_settings

_FILES = ("cacert", "cert", "key")
_SECRETS = ("password", "auth-jwt-token")
_HIDDEN = "(hidden)"


@click.group(cls=GoGroup, help="Manage named connection profiles")
def context() -> None: ...


@context.command(
    cls=GoCommand,
    help="Save the connection flags on this command line as a context.\n\n"
    "Every global flag (see `options`) is saved, even a password, in a file that only you can "
    "read. With --context, the flags of that context are the starting point. An existing context "
    "of that name is replaced.",
    epilog="context add prod --endpoints https://db1.example:2379 --cacert ca.pem --user anna",
)
@click.argument("name", metavar="NAME")
@click.pass_context
def add(call: click.Context, name: str) -> None:
    flags, contexts = dict(_flags(call)), Contexts()
    with aborting_on_invalid_settings():
        if "context" in flags:
            saved = contexts.read(str(flags.pop("context")))
            if any(flags.get(flag) for flag in ADDRESSES):  # or a saved domain would still win
                saved = {flag: text for flag, text in saved.items() if flag not in ADDRESSES}
            flags = {
                flag: text == "true" if flag in BOOLEANS else text for flag, text in saved.items()
            } | flags
        if "endpoints" not in flags and not flags.get("discovery-srv"):
            raise Stop(Exit.BAD_ARGS, "--endpoints HOST:PORT[,HOST:PORT...] is required")
        # Check the values now, without DNS, which may resolve only where the context is used.
        unresolved = {"endpoints": STRINGS["endpoints"][0], **flags, "discovery-srv": ""}
        checked(Sources(unresolved, {}).settings().endpoints)
    for flag in flags.keys() & _FILES:
        flags[flag] = str(Path(str(flags[flag])).absolute())
    try:
        contexts.add(name, flags)
    except InvalidSettings as error:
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
    if name:
        with aborting_on_invalid_settings():
            contexts.read(name)
    contexts.use(name)
    write(f"using {name}" if name else "no context is in use")
    _explain({}, contexts)


@context.command(
    cls=GoCommand,
    help="List the contexts; * marks the one that commands use here",
    epilog="context ls",
)
@click.pass_context
def ls(call: click.Context) -> None:
    contexts = Contexts()
    profiles = {name: _readable(contexts, name) for name in contexts.names()}
    used = _context_in_use(_flags(call), profiles)
    rows = [
        (
            "*" if name == used else "",
            name,
            profile.get("discovery-srv") or profile.get("endpoints", ""),
            profile.get("user", "").partition(":")[0],
        )
        for name, profile in profiles.items()
    ]
    show_table(("", "NAME", "ENDPOINTS", "USER"), rows, ["green" if row[0] else "" for row in rows])
    if not rows:
        print_status(
            "no contexts yet; add one with `kvstorectl context add NAME --endpoints HOST:PORT`"
        )
    _explain(_flags(call), contexts)


@context.command(
    cls=GoCommand,
    help="Show the settings that commands use here, and where each comes from",
    epilog="context show\ncontext show --context prod",
)
@click.pass_context
def show(call: click.Context) -> None:
    with aborting_on_invalid_settings():
        sources = Sources(_flags(call))
    defaults = Sources({"endpoints": STRINGS["endpoints"][0]}, {})
    rows = []
    for name in (*STRINGS, *BOOLEANS):
        setting = sources.find(name)
        is_set = name != "endpoints" and setting != defaults.find(name)
        if is_set or (name == "endpoints" and setting == sources.address):
            rows.append((name, _without_secrets(name, setting.text), setting.origin))
    if sources.find("write-out").text == "json":
        write(json.dumps({name: {"value": text, "from": origin} for name, text, origin in rows}))
    else:
        show_table(("SETTING", "VALUE", "FROM"), rows, [""] * len(rows))
    if conflict := sources.conflict():
        print_status(conflict)


@context.command(cls=GoCommand, help="Delete a context", epilog="context rm prod")
@click.argument("name", metavar="NAME")
def rm(name: str) -> None:
    contexts = Contexts()
    with aborting_on_invalid_settings():
        contexts.require(name)
    contexts.remove(name)
    write(f"context {name} removed")


def _flags(call: click.Context) -> dict[str, str | bool]:
    flags: dict[str, str | bool] = call.find_root().ensure_object(dict)
    return flags


def _readable(contexts: Contexts, name: str) -> dict[str, str]:
    """Return a context's profile, or the reason why it is invalid in place of its endpoints."""
    try:
        return contexts.read(name)
    except InvalidSettings as error:
        return {"endpoints": str(error)}


def _context_in_use(flags: dict[str, str | bool], profiles: dict[str, dict[str, str]]) -> str:
    """Return the context that chooses the cluster, or that equals the profile which does."""
    try:
        sources = Sources(flags)
    except InvalidSettings:  # `_explain` reports it
        return ""
    if sources.profile is None or not sources.address.is_from_profile:
        return ""
    equal = (name for name, values in profiles.items() if values == sources.profile.values)
    return sources.profile.context or next(equal, "")


def _explain(flags: dict[str, str | bool], contexts: Contexts) -> None:
    """Say which cluster commands use here and why, unless it is simply the current context."""
    try:
        sources = Sources(flags)
    except InvalidSettings as error:
        print_status(f"commands fail here: {error}")
        return
    address, profile, current = sources.address, sources.profile, contexts.current
    if profile is not None and address.is_from_profile and profile.context == current != "":
        if conflict := sources.conflict():
            print_status(conflict)
        return
    overruled = f', instead of the current context "{current}"' if current else ""
    print_status(f"here, commands connect to {address.text} (from {address.origin}){overruled}")


def _without_secrets(name: str, text: str) -> str:
    if name == "user" and ":" in text:
        return f"{text.partition(':')[0]}:{_HIDDEN}"
    return _HIDDEN if name in _SECRETS else text
