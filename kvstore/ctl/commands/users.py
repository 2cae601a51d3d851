"""The `auth` and `user` commands."""

import sys
from collections.abc import Iterable
from typing import TYPE_CHECKING

import click

from kvstore.base.errors import RootRoleMissing
from kvstore.ctl.commands.auth import plain_command, require_arguments
from kvstore.ctl.commands.roles import role_lines
from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.framework import GoGroup, get_session
from kvstore.ctl.output.terminal import visible_in_terminal
from kvstore.ctl.session import prompted, write

if TYPE_CHECKING:
    from kvstore.client.sync_admin import Admin

# --- auth


@click.group(cls=GoGroup, help="Turn authentication on or off, or show its status")
def auth() -> None: ...


@auth.command(help="Enable authentication; the root user must exist", epilog="auth enable")
@click.argument("words", nargs=-1, metavar="")
@click.pass_context
def enable(context: click.Context, words: tuple[str, ...]) -> None:
    require_arguments(words, 0, "auth enable command does not accept any arguments")
    with get_session(context).admin() as client:
        try:
            client.auth_enable()
        except RootRoleMissing:
            # Like etcdctl, create the root role and grant it to the root user.
            client.role_add("root")
            client.user_grant_role("root", "root")
            client.auth_enable()
    write("Authentication Enabled")


@auth.command(help="Disable authentication", epilog="auth disable")
@click.argument("words", nargs=-1, metavar="")
@click.pass_context
def disable(context: click.Context, words: tuple[str, ...]) -> None:
    require_arguments(words, 0, "auth disable command does not accept any arguments")
    with get_session(context).admin() as client:
        client.auth_disable()
    write("Authentication Disabled")


@plain_command(
    auth,
    "auth status",
    "",
    "Print whether authentication is enabled",
    "auth status command does not accept any arguments",
)
def status(client: "Admin") -> Iterable[str]:
    state = client.auth_status()
    return [
        f"Authentication Status: {'true' if state.is_enabled else 'false'}",
        f"AuthRevision: {state.revision}",
    ]


# --- user


@click.group(cls=GoGroup, help="Manage users and their roles")
def user() -> None: ...


@user.command(help="Create a user", epilog="user add alice\nuser add alice --no-password")
@click.argument("words", nargs=-1, metavar="NAME[:PASSWORD]")
@click.option(
    "--interactive/--no-interactive",
    default=True,
    help="Prompt for the password (default), or read it from stdin",
)
@click.option("--new-user-password", default="", help="Password of the new user")
@click.option("--no-password", is_flag=True, help="Allow authentication by client certificate only")
@click.pass_context
def add(
    context: click.Context,
    words: tuple[str, ...],
    *,
    interactive: bool,
    new_user_password: str,
    no_password: bool,
) -> None:
    require_arguments(words, 1, "user add command requires user name as its argument")
    name, password = words[0], ""
    if no_password:
        pass
    elif new_user_password:
        password = new_user_password
    elif ":" in name:
        name, _, password = name.partition(":")
        if not name:
            raise Stop(Exit.BAD_ARGS, "empty user name is not allowed")
    else:
        password = _password(name, interactive=interactive)
    session = get_session(context)
    with session.admin() as client:
        client.user_add(name, None if no_password else password)
    session.show_lines(client.response, [f"User {name} created"])


@user.command(help="Print a user's roles", epilog="user get alice --detail")
@click.argument("words", nargs=-1, metavar="NAME")
@click.option("--detail", is_flag=True, help="Also print each role's permissions")
@click.pass_context
def get(context: click.Context, words: tuple[str, ...], *, detail: bool) -> None:
    require_arguments(words, 1, "user get command requires user name as its argument")
    session = get_session(context)
    with session.admin() as client:
        account = client.user_get(words[0])
        title = f"User: {visible_in_terminal(account.name)}"
        if not detail:
            roles = "".join(f" {visible_in_terminal(role)}" for role in account.roles)
            session.show_lines(client.response, [title, f"Roles:{roles}"])
            return
        write(title)
        for role in account.roles:
            write("")
            lines = role_lines(client.role_get(role))
            session.show_lines(client.response, lines)


@user.command(help="Change a user's password", epilog="user passwd alice")
@click.argument("words", nargs=-1, metavar="NAME")
@click.option(
    "--interactive/--no-interactive",
    default=True,
    help="Prompt for the password (default), or read it from stdin",
)
@click.pass_context
def passwd(context: click.Context, words: tuple[str, ...], *, interactive: bool) -> None:
    require_arguments(words, 1, "user passwd command requires user name as its argument")
    password = _password(words[0], interactive=interactive)
    session = get_session(context)
    with session.admin() as client:
        client.user_change_password(words[0], password)
    session.show_lines(client.response, ["Password updated"])


def _password(name: str, *, interactive: bool) -> str:
    """Read a new password: prompt for it twice, or take the first word on stdin."""
    if not interactive:
        words = sys.stdin.readline().split()
        return words[0] if words else ""
    first = prompted(f"Password of {name}: ")
    if not first:
        raise Stop(Exit.BAD_ARGS, "empty password")
    second = prompted(f"Type password of {name} again for confirmation: ")
    if first != second:
        raise Stop(Exit.BAD_ARGS, "given passwords are different")
    return first


@plain_command(
    user,
    "user delete alice",
    "NAME",
    "Delete a user",
    "user delete command requires user name as its argument",
)
def delete(client: "Admin", name: str) -> Iterable[str]:
    client.user_delete(name)
    return [f"User {name} deleted"]


@plain_command(user, "user list", "", "List the users", "user list command requires no arguments")
def list_users(client: "Admin") -> Iterable[str]:
    return map(visible_in_terminal, client.user_list())


@plain_command(
    user,
    "user grant-role alice reader",
    "NAME ROLE",
    "Grant a role to a user",
    "user grant command requires user name and role name as its argument",
)
def grant_role(client: "Admin", name: str, role: str) -> Iterable[str]:
    client.user_grant_role(name, role)
    return [f"Role {role} is granted to user {name}"]


@plain_command(
    user,
    "user revoke-role alice reader",
    "NAME ROLE",
    "Revoke a role from a user",
    "user revoke-role requires user name and role name as its argument",
)
def revoke_role(client: "Admin", name: str, role: str) -> Iterable[str]:
    client.user_revoke_role(name, role)
    return [f"Role {role} is revoked from user {name}"]
