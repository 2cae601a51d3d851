"""The `auth` and `user` commands."""

import sys

import click

from kvstore.base.errors import RootRoleMissing
from kvstore.ctl.commands.auth import OneRpc, call_auth, require_arguments, show
from kvstore.ctl.commands.roles import role_lines
from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.framework import GoGroup, get_session
from kvstore.ctl.session import prompted, write
from kvstore.wire.pb import rpc_pb2

# --- auth


@click.group(cls=GoGroup, help="Turn authentication on or off, or show its status")
def auth() -> None: ...


@auth.command(help="Enable authentication; the root user must exist", epilog="auth enable")
@click.argument("words", nargs=-1, metavar="")
@click.pass_context
def enable(context: click.Context, words: tuple[str, ...]) -> None:
    require_arguments(words, 0, "auth enable command does not accept any arguments")
    session = get_session(context)
    request = rpc_pb2.AuthEnableRequest()
    try:
        call_auth(session, "AuthEnable", request, rpc_pb2.AuthEnableResponse)
    except Stop as stop:
        if stop.message != RootRoleMissing.message:
            raise
        # Like etcdctl, create the root role and grant it to the root user.
        root = rpc_pb2.AuthRoleAddRequest(name="root")
        call_auth(session, "RoleAdd", root, rpc_pb2.AuthRoleAddResponse)
        granted = rpc_pb2.AuthUserGrantRoleRequest(user="root", role="root")
        call_auth(session, "UserGrantRole", granted, rpc_pb2.AuthUserGrantRoleResponse)
        call_auth(session, "AuthEnable", request, rpc_pb2.AuthEnableResponse)
    write("Authentication Enabled")


@auth.command(help="Disable authentication", epilog="auth disable")
@click.argument("words", nargs=-1, metavar="")
@click.pass_context
def disable(context: click.Context, words: tuple[str, ...]) -> None:
    require_arguments(words, 0, "auth disable command does not accept any arguments")
    request = rpc_pb2.AuthDisableRequest()
    call_auth(get_session(context), "AuthDisable", request, rpc_pb2.AuthDisableResponse)
    write("Authentication Disabled")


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
    request = rpc_pb2.AuthUserAddRequest(name=name, password=password)
    request.options.no_password = no_password
    session = get_session(context)
    reply = call_auth(session, "UserAdd", request, rpc_pb2.AuthUserAddResponse)
    show(session, reply, lambda: [f"User {name} created"])


@user.command(help="Print a user's roles", epilog="user get alice --detail")
@click.argument("words", nargs=-1, metavar="NAME")
@click.option("--detail", is_flag=True, help="Also print each role's permissions")
@click.pass_context
def get(context: click.Context, words: tuple[str, ...], *, detail: bool) -> None:
    require_arguments(words, 1, "user get command requires user name as its argument")
    session = get_session(context)
    request = rpc_pb2.AuthUserGetRequest(name=words[0])
    reply = call_auth(session, "UserGet", request, rpc_pb2.AuthUserGetResponse)
    if not detail:
        roles = "".join(f" {role}" for role in reply.roles)
        show(session, reply, lambda: [f"User: {words[0]}", f"Roles:{roles}"])
        return
    write(f"User: {words[0]}")
    for role in reply.roles:
        write("")
        role_request = rpc_pb2.AuthRoleGetRequest(role=role)
        found = call_auth(session, "RoleGet", role_request, rpc_pb2.AuthRoleGetResponse)
        if session.settings.write_out == "simple":
            for line in role_lines(role, found):
                write(line)
        else:
            session.show(found)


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
    request = rpc_pb2.AuthUserChangePasswordRequest(name=words[0], password=password)
    reply = call_auth(
        session, "UserChangePassword", request, rpc_pb2.AuthUserChangePasswordResponse
    )
    show(session, reply, lambda: ["Password updated"])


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


_AUTH_COMMANDS = (
    OneRpc(
        "status",
        "Print whether authentication is enabled",
        "",
        "auth status",
        0,
        "auth status command does not accept any arguments",
        "AuthStatus",
        lambda _: rpc_pb2.AuthStatusRequest(),
        rpc_pb2.AuthStatusResponse,
        lambda _, reply: [
            f"Authentication Status: {'true' if reply.enabled else 'false'}",
            f"AuthRevision: {reply.authRevision}",
        ],
    ),
)
_USER_COMMANDS = (
    OneRpc(
        "delete",
        "Delete a user",
        "NAME",
        "user delete alice",
        1,
        "user delete command requires user name as its argument",
        "UserDelete",
        lambda words: rpc_pb2.AuthUserDeleteRequest(name=words[0]),
        rpc_pb2.AuthUserDeleteResponse,
        lambda words, _: [f"User {words[0]} deleted"],
    ),
    OneRpc(
        "list",
        "List the users",
        "",
        "user list",
        0,
        "user list command requires no arguments",
        "UserList",
        lambda _: rpc_pb2.AuthUserListRequest(),
        rpc_pb2.AuthUserListResponse,
        lambda _, reply: list(reply.users),
    ),
    OneRpc(
        "grant-role",
        "Grant a role to a user",
        "NAME ROLE",
        "user grant-role alice reader",
        2,
        "user grant command requires user name and role name as its argument",
        "UserGrantRole",
        lambda words: rpc_pb2.AuthUserGrantRoleRequest(user=words[0], role=words[1]),
        rpc_pb2.AuthUserGrantRoleResponse,
        lambda words, _: [f"Role {words[1]} is granted to user {words[0]}"],
    ),
    OneRpc(
        "revoke-role",
        "Revoke a role from a user",
        "NAME ROLE",
        "user revoke-role alice reader",
        2,
        "user revoke-role requires user name and role name as its argument",
        "UserRevokeRole",
        lambda words: rpc_pb2.AuthUserRevokeRoleRequest(name=words[0], role=words[1]),
        rpc_pb2.AuthUserRevokeRoleResponse,
        lambda words, _: [f"Role {words[1]} is revoked from user {words[0]}"],
    ),
)
for _group, _commands in ((auth, _AUTH_COMMANDS), (user, _USER_COMMANDS)):
    for _command in _commands:
        _command.add_to(_group)
