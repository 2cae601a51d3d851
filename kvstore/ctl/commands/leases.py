"""The `lease` commands: grant, revoke, timetolive, list and keep-alive."""

import threading
import time
from collections.abc import Iterator
from typing import TYPE_CHECKING

import click

from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.framework import GoGroup, get_session
from kvstore.ctl.go_text import integer
from kvstore.ctl.output.simple_format import lease as shown
from kvstore.ctl.session import write

if TYPE_CHECKING:
    from kvstore.client import Client
    from kvstore.wire.pb import rpc_pb2


@click.group(cls=GoGroup, help="Grant, renew, inspect and revoke leases")
def lease() -> None: ...


@lease.command(help="Create a lease with a TTL in seconds", epilog="lease grant 60")
@click.argument("words", nargs=-1, metavar="TTL")
@click.pass_context
def grant(context: click.Context, words: tuple[str, ...]) -> None:
    from kvstore.client import calls

    if len(words) != 1:
        raise Stop(Exit.BAD_ARGS, "lease grant command needs TTL argument")
    try:
        ttl_s = integer(words[0])
    except ValueError as error:
        raise Stop(Exit.BAD_ARGS, f"bad TTL ({error})") from error
    session = get_session(context)
    try:
        reply = session.exchange(calls.grant(ttl_s, lease_id=0))
    except Stop as stop:
        raise _named("failed to grant lease", stop) from stop
    session.show(reply)


@lease.command(help="Revoke a lease and delete its keys", epilog="lease revoke 32695410dcc0ca06")
@click.argument("words", nargs=-1, metavar="LEASE_ID")
@click.pass_context
def revoke(context: click.Context, words: tuple[str, ...]) -> None:
    from kvstore.client import calls

    lease_id = _lease_id(words, "lease revoke command needs 1 argument")
    session = get_session(context)
    try:
        reply = session.exchange(calls.revoke(lease_id))
    except Stop as stop:
        raise _named("failed to revoke lease", stop) from stop
    session.show_lines(reply, [f"lease {shown(lease_id)} revoked"])


@lease.command(
    help="Print a lease's granted and remaining TTL",
    epilog="lease timetolive 32695410dcc0ca06 --keys",
)
@click.argument("words", nargs=-1, metavar="LEASE_ID")
@click.option("--keys", is_flag=True, help="Also list the attached keys")
@click.pass_context
def timetolive(context: click.Context, words: tuple[str, ...], *, keys: bool) -> None:
    from kvstore.client import calls

    lease_id = _lease_id(words, "lease timetolive command needs lease ID as argument")
    session = get_session(context)
    session.show(session.exchange(calls.time_to_live(lease_id, keys=keys)))


@lease.command("list", help="List the IDs of all leases", epilog="lease list")
@click.argument("words", nargs=-1, metavar="")
@click.pass_context
def list_leases(context: click.Context, words: tuple[str, ...]) -> None:
    from kvstore.client import calls

    del words  # etcdctl ignores them
    session = get_session(context)
    session.show(session.exchange(calls.leases()))


@lease.command(
    "keep-alive", help="Renew a lease until interrupted", epilog="lease keep-alive 32695410dcc0ca06"
)
@click.argument("words", nargs=-1, metavar="LEASE_ID")
@click.option("--once", is_flag=True, help="Renew once and exit")
@click.pass_context
def keep_alive(context: click.Context, words: tuple[str, ...], *, once: bool) -> None:
    lease_id = _lease_id(words, "lease keep-alive command needs lease ID as argument")
    session = get_session(context)
    with session.client() as client:
        for reply in _renewals(client, lease_id):
            session.show(reply)
            if once:
                return
    if once:
        raise Stop(Exit.BAD_CONNECTION, "etcdserver: requested lease not found")
    if session.settings.write_out == "simple":
        write(f"lease {shown(lease_id)} expired or revoked.")


def _renewals(client: "Client", lease_id: int) -> "Iterator[rpc_pb2.LeaseKeepAliveResponse]":
    """Renew a lease until it expires or is revoked, retrying while servers are unavailable."""
    from kvstore.client import OutcomeUnknown, Unavailable, calls
    from kvstore.client.leasing import Renewal

    call = calls.keep_alive(lease_id)
    sent_at = time.monotonic()
    reply = client.exchange(call)
    renewal = Renewal(reply.TTL, granted_at=sent_at)
    while reply.TTL > 0:
        yield reply
        while True:
            threading.Event().wait(renewal.wait_s(time.monotonic()))
            sent_at = time.monotonic()
            try:
                reply = client.within(renewal.attempt_timeout_s).exchange(call)
            except (Unavailable, OutcomeUnknown):
                renewal.failed(time.monotonic())
                if renewal.is_lost:
                    return
            else:
                renewal.renewed(reply.TTL, sent_at=sent_at)
                break


def _lease_id(words: tuple[str, ...], error_message: str) -> int:
    if len(words) != 1:
        raise Stop(Exit.BAD_ARGS, error_message)
    try:
        return integer(words[0], 16)
    except ValueError as error:
        raise Stop(Exit.BAD_ARGS, f"bad lease ID arg ({error}), expecting ID in Hex") from error


def _named(what: str, stop: Stop) -> Stop:
    return Stop(stop.code, f"{what} ({stop.message})", why=stop.why)
