"""The `limit` commands."""

import os
import re
from decimal import Decimal

import click

from kvstore.client.admin_values import PrefixCap, UserCap
from kvstore.ctl import go_text
from kvstore.ctl.failure import Exit, Stop, needing_extension
from kvstore.ctl.framework import GoGroup, get_session

_LACK = "has no rate limits"
_RATE_MAX = (1 << 64) - 1
_COUNT = click.IntRange(1, _RATE_MAX)
_SIZE = re.compile(r"([0-9]{1,20}(?:\.[0-9]{1,9})?) ?(?:([kmg])(i?))?b?", re.IGNORECASE | re.ASCII)


def _parse_size(_context: click.Context, _option: click.Parameter, text: str | None) -> int:
    if text is None:
        return 0
    size = 0
    if match := _SIZE.fullmatch(text):
        number, prefix, is_binary = match.groups()
        exponent = "kmg".index(prefix.lower()) + 1 if prefix else 0
        size = int(Decimal(number) * (1024 if is_binary else 1000) ** exponent)
    if not 0 < size <= _RATE_MAX:
        raise click.BadParameter(f"{text!r} is not a positive size, such as 500kB or 10MiB")
    return size


@click.group(cls=GoGroup, help="Limit the rates of users, and cap what users and prefixes hold")
def limit() -> None: ...


@limit.command(
    "set",
    help="Replace a user's limit, which each member enforces separately",
    epilog="limit set crawler --requests 100 --bytes 10MB",
)
@click.argument("name", metavar="USER")
@click.option("--requests", type=_COUNT, help="Requests per second")
@click.option(
    "--bytes",
    "bytes_per_s",
    metavar="SIZE",
    callback=_parse_size,
    help="Bytes per second of requests, responses and watch events together",
)
@click.pass_context
def set_(context: click.Context, name: str, requests: int | None, bytes_per_s: int) -> None:
    if not requests and not bytes_per_s:
        raise Stop(Exit.BAD_ARGS, "limit set needs --requests, --bytes or both")
    session = get_session(context)
    with needing_extension(_LACK), session.admin() as client:
        is_enforced = client.auth_status().is_enabled
        client.rate_limit_set(name, requests_per_s=requests or 0, bytes_per_s=bytes_per_s)
    if not is_enforced:
        click.echo("Warning: limits have no effect until `kvstorectl auth enable`", err=True)
    session.show_lines(client.response, [_line(name, requests or 0, bytes_per_s)])


@limit.command(help="Remove a user's limit, but not its cap", epilog="limit remove crawler")
@click.argument("name", metavar="USER")
@click.pass_context
def remove(context: click.Context, name: str) -> None:
    session = get_session(context)
    with needing_extension(_LACK), session.admin() as client:
        client.rate_limit_remove(name)
    session.show_lines(client.response, [f"{_shown(name)}: no limit"])


@limit.command(
    help="Replace the cap of a user or a prefix. Requests that would exceed it fail",
    epilog="limit cap crawler --leases 100 --watchers 1000\n"
    "limit cap /crawler/ --prefix --keys 50000 --bytes 100MB",
)
@click.argument("name", metavar="USER|PREFIX")
@click.option("--prefix", is_flag=True, help="Cap a prefix for all users")
@click.option("--leases", type=_COUNT, help="The user's leases, of those granted from now on")
@click.option("--watchers", type=_COUNT, help="The user's watchers on each member")
@click.option("--keys", type=_COUNT, help="The live keys under the prefix")
@click.option(
    "--bytes",
    "size_bytes",
    metavar="SIZE",
    callback=_parse_size,
    help="The size of those keys and their values, without history",
)
@click.pass_context
def cap(context: click.Context, /, name: str, *, prefix: bool, **options: int | None) -> None:
    maxima = {unit: maximum for unit, maximum in options.items() if maximum}
    allowed = {"keys", "size_bytes"} if prefix else {"leases", "watchers"}
    if not maxima or not allowed.issuperset(maxima):
        needs = "--leases or --watchers for a user, and --keys or --bytes with --prefix"
        raise Stop(Exit.BAD_ARGS, f"limit cap takes {needs}")
    if prefix and not name:
        click.echo("Warning: the empty prefix caps all keys of the cluster", err=True)
    if prefix and name.endswith("*"):
        click.echo("Warning: the * is part of this prefix, and no wildcard", err=True)
    _replace_cap(context, os.fsencode(name) if prefix else name, maxima)


@limit.command(
    help="Remove the cap of a user or a prefix",
    epilog="limit uncap crawler\nlimit uncap /crawler/ --prefix",
)
@click.argument("name", metavar="USER|PREFIX")
@click.option("--prefix", is_flag=True, help="Remove the cap of a prefix")
@click.pass_context
def uncap(context: click.Context, name: str, *, prefix: bool) -> None:
    _replace_cap(context, os.fsencode(name) if prefix else name, {})


def _replace_cap(context: click.Context, subject: str | bytes, maxima: dict[str, int]) -> None:
    """`subject` is a user's name, or the bytes of a prefix."""
    session = get_session(context)
    with needing_extension("has no caps"), session.admin() as client:
        before = [_cap_line(held) for held in client.cap_list() if _subject_of(held) == subject]
        if not before and not maxima:
            hint = "see `kvstorectl limit list`, and name a prefix with --prefix"
            raise Stop(Exit.ERROR, f"{_shown(subject)} has no cap: {hint}")
        if isinstance(subject, bytes):
            client.cap_prefix(subject, **maxima)
        else:
            client.cap_user(subject, **maxima)
        response = client.response
        if maxima and isinstance(subject, str) and not client.auth_status().is_enabled:
            click.echo("Warning: this cap has no effect until `kvstorectl auth enable`", err=True)
        lines = [_cap_line(held) for held in client.cap_list() if _subject_of(held) == subject]
    if before and maxima:
        click.echo(f"Replaced {before[0]}", err=True)
    session.show_lines(response, lines or [f"{_shown(subject)}: no cap"])


@limit.command("list", help="List the limits, and the caps with their usage", epilog="limit list")
@click.pass_context
def list_(context: click.Context) -> None:
    session = get_session(context)
    with needing_extension(_LACK), session.admin() as client:
        limits, caps = client.rate_limit_list(), client.cap_list()
    lines = [_line(rate.user, rate.requests_per_s, rate.bytes_per_s) for rate in limits]
    session.show_lines(client.response, [*lines, *map(_cap_line, caps)])


def _line(user: str, requests_per_s: int, bytes_per_s: int) -> str:
    rates = [f"{requests_per_s} requests/s"] if requests_per_s else []
    if bytes_per_s:
        rates.append(f"{go_text.size(bytes_per_s)}/s")
    return f"{_shown(user)}: {' and '.join(rates)} on each member"


def _cap_line(held: UserCap | PrefixCap) -> str:
    if isinstance(held, UserCap):
        parts = [
            (held.leases_max, f"{held.leases} of {held.leases_max} leases"),
            (held.watchers_max, f"{held.watchers} of {held.watchers_max} watchers on this member"),
        ]
    else:
        parts = [
            (held.keys_max, f"{held.keys} of {held.keys_max} keys"),
            (held.bytes_max, f"{go_text.size(held.size_bytes)} of {go_text.size(held.bytes_max)}"),
            (held.is_counting, "still counting"),
        ]
    return f"{_shown(_subject_of(held))}: {', '.join(text for is_set, text in parts if is_set)}"


def _subject_of(held: UserCap | PrefixCap) -> str | bytes:
    return held.user if isinstance(held, UserCap) else held.prefix


def _shown(subject: str | bytes) -> str:
    if isinstance(subject, bytes):
        return f"prefix {go_text.quoted(subject)}"
    return subject if subject.isprintable() else ascii(subject)
