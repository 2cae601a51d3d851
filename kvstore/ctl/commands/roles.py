"""The `role` commands: add, delete, get, list, grant-permission and revoke-permission."""

import os
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Final

import click

from kvstore.base.key_range import ALL_KEYS_FROM, KeyRange, prefix_end
from kvstore.ctl.commands.auth import plain_command
from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.framework import GoGroup, get_session
from kvstore.ctl.output.terminal import visible_in_terminal

if TYPE_CHECKING:
    from kvstore.client.admin_values import Access, Role
    from kvstore.client.sync_admin import Admin

_ACCESS: "Final[dict[str, Access]]" = {"READ": "read", "WRITE": "write", "READWRITE": "readwrite"}
_FIRST_KEY: Final = b"\x00"


@click.group(cls=GoGroup, help="Manage roles and their permissions")
def role() -> None: ...


@role.command(
    name="grant-permission",
    help="Grant a role read, write or readwrite access to a key or range",
    epilog="role grant-permission reader read app/ --prefix",
)
@click.argument("words", nargs=-1, metavar="ROLE TYPE KEY [RANGE_END]")
@click.option("--prefix", is_flag=True, help="Grant access to all keys that start with KEY")
@click.option("--from-key", is_flag=True, help="Grant access to all keys from KEY onward")
@click.pass_context
def grant_permission(
    context: click.Context, words: tuple[str, ...], *, prefix: bool, from_key: bool
) -> None:
    if len(words) < 3:  # noqa: PLR2004 - role, type, key
        raise Stop(
            Exit.BAD_ARGS,
            "role grant command requires role name, permission type, and key [endkey] "
            "as its argument",
        )
    access = _ACCESS.get(words[1].upper())
    if access is None:
        raise Stop(Exit.BAD_ARGS, f"invalid permission type: {words[1]}")
    keys = _keys(words[2:], prefix=prefix, from_key=from_key)
    session = get_session(context)
    with session.admin() as client:
        client.role_grant_permission(words[0], keys, access)
    session.show_lines(client.response, [f"Role {words[0]} updated"])


@role.command(
    name="revoke-permission",
    help="Revoke a role's permission on a key or range",
    epilog="role revoke-permission reader app/ --prefix",
)
@click.argument("words", nargs=-1, metavar="ROLE KEY [RANGE_END]")
@click.option("--prefix", is_flag=True, help="Revoke the permission on the prefix KEY")
@click.option("--from-key", is_flag=True, help="Revoke the permission on all keys from KEY onward")
@click.pass_context
def revoke_permission(
    context: click.Context, words: tuple[str, ...], *, prefix: bool, from_key: bool
) -> None:
    if len(words) < 2:  # noqa: PLR2004 - role, key
        raise Stop(
            Exit.BAD_ARGS,
            "role revoke-permission command requires role name and key [endkey] as its argument",
        )
    keys = _keys(words[1:], prefix=prefix, from_key=from_key)
    session = get_session(context)
    with session.admin() as client:
        client.role_revoke_permission(words[0], keys)
    what = f"range [{words[1]}, {_end(keys)}" if isinstance(keys, KeyRange) else f"key {words[1]}"
    session.show_lines(client.response, [f"Permission of {what} is revoked from role {words[0]}"])


def _shown(keys: bytes | KeyRange) -> str:
    if not isinstance(keys, KeyRange):
        return _text(keys)
    start = keys.start or _FIRST_KEY
    is_prefix = prefix_end(start) == (keys.end or ALL_KEYS_FROM)
    return f"[{_text(start)}, {_end(keys)}" + (f" (prefix {_text(start)})" if is_prefix else "")


def _end(keys: KeyRange) -> str:
    return "<open ended>" if keys.end is None else f"{_text(keys.end)})"


def _keys(words: Sequence[str], *, prefix: bool, from_key: bool) -> bytes | KeyRange:
    """Return a permission's key or range, applying --prefix and --from-key."""
    key = os.fsencode(words[0])
    if prefix and from_key:
        raise Stop(Exit.BAD_ARGS, "--from-key and --prefix flags are mutually exclusive")
    if not key:
        return KeyRange(key, None) if prefix or from_key else _FIRST_KEY
    if len(words) > 1:
        for name, is_given in (("prefix", prefix), ("from-key", from_key)):
            if is_given:
                raise Stop(Exit.BAD_ARGS, f"unexpected endkey argument with --{name} flag")
        return KeyRange(key, os.fsencode(words[1])) if words[1] else key
    if prefix:
        return KeyRange.of(key, prefix_end(key))
    return KeyRange(key, None) if from_key else key


def _text(key: bytes) -> str:
    return visible_in_terminal(key.decode(errors="surrogateescape"))


def role_lines(found: "Role") -> Iterator[str]:
    """Yield a role's read and write permissions in the `simple` format."""
    yield f"Role {visible_in_terminal(found.name)}"
    for title, access in (("KV Read:", "read"), ("KV Write:", "write")):
        yield title
        if found.name == "root" and not found.permissions:
            yield "\t[, <open ended>"
        for permission in found.permissions:
            if permission.access in {access, "readwrite"}:
                yield "\t" + _shown(permission.keys)


@plain_command(
    role,
    "role add reader",
    "ROLE",
    "Create a role",
    "role add command requires role name as its argument",
)
def add(client: "Admin", name: str) -> Iterable[str]:
    client.role_add(name)
    return [f"Role {name} created"]


@plain_command(
    role,
    "role delete reader",
    "ROLE",
    "Delete a role",
    "role delete command requires role name as its argument",
)
def delete(client: "Admin", name: str) -> Iterable[str]:
    client.role_delete(name)
    return [f"Role {name} deleted"]


@plain_command(
    role,
    "role get reader",
    "ROLE",
    "Print a role's permissions",
    "role get command requires role name as its argument",
)
def get(client: "Admin", name: str) -> Iterable[str]:
    return role_lines(client.role_get(name))


@plain_command(role, "role list", "", "List the roles", "role list command requires no arguments")
def list_roles(client: "Admin") -> Iterable[str]:
    return map(visible_in_terminal, client.role_list())
