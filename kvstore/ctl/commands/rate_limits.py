"""The `limit` commands."""

import re
from decimal import Decimal

import click

from kvstore.ctl import go_text
from kvstore.ctl.failure import Exit, Stop, needing_extension
from kvstore.ctl.framework import GoGroup, get_session

_LACK = "has no rate limits"
_RATE_MAX = (1 << 64) - 1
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


@click.group(cls=GoGroup, help="Limit the requests and bytes per second of users")
def limit() -> None: ...


@limit.command(
    "set",
    help="Replace a user's limit, which each member enforces separately",
    epilog="limit set crawler --requests 100 --bytes 10MB",
)
@click.argument("name", metavar="USER")
@click.option("--requests", type=click.IntRange(1, _RATE_MAX), help="Requests per second")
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


@limit.command(help="Remove a user's limit", epilog="limit remove crawler")
@click.argument("name", metavar="USER")
@click.pass_context
def remove(context: click.Context, name: str) -> None:
    session = get_session(context)
    with needing_extension(_LACK), session.admin() as client:
        client.rate_limit_remove(name)
    session.show_lines(client.response, [f"{_shown(name)}: no limit"])


@limit.command("list", help="List the limits", epilog="limit list")
@click.pass_context
def list_(context: click.Context) -> None:
    session = get_session(context)
    with needing_extension(_LACK), session.admin() as client:
        limits = client.rate_limit_list()
    lines = [_line(rate.user, rate.requests_per_s, rate.bytes_per_s) for rate in limits]
    session.show_lines(client.response, lines)


def _line(user: str, requests_per_s: int, bytes_per_s: int) -> str:
    rates = [f"{requests_per_s} requests/s"] if requests_per_s else []
    if bytes_per_s:
        rates.append(f"{go_text.size(bytes_per_s)}/s")
    return f"{_shown(user)}: {' and '.join(rates)} on each member"


def _shown(user: str) -> str:
    return user if user.isprintable() else ascii(user)
