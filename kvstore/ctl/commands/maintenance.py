"""The `defrag`, `move-leader` and `downgrade` commands."""

import time

import click

from kvstore.base.go_values import format_duration
from kvstore.ctl.commands.cluster import endpoints_of, member_id_of
from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.framework import GoCommand, GoGroup, get_session
from kvstore.ctl.session import write
from kvstore.wire.pb import rpc_pb2


@click.command(
    cls=GoCommand,
    help="Defragment the storage of each endpoint",
    epilog="defrag --cluster",
)
@click.argument("words", nargs=-1, metavar="")
@click.option("--cluster", is_flag=True, help="Use the endpoints of all members")
@click.pass_context
def defrag(context: click.Context, words: tuple[str, ...], *, cluster: bool) -> None:
    del words
    session = get_session(context)
    failures = 0
    for name in endpoints_of(session, cluster=cluster):
        started = time.monotonic()
        try:
            with session.admin(name) as client:
                client.defragment(name)
        except Stop as stop:
            took = format_duration(time.monotonic() - started)
            click.echo(
                f"Failed to defragment etcd member[{name}]. took {took}. ({stop.message})", err=True
            )
            failures += 1
        else:
            took = format_duration(time.monotonic() - started)
            write(f"Finished defragmenting etcd member[{name}]. took {took}")
    if failures:
        raise Stop(Exit.ERROR)


@click.command(
    "move-leader",
    cls=GoCommand,
    help="Transfer leadership to another member",
    epilog="move-leader 8211f1d0f64f3269",
)
@click.argument("words", nargs=-1, metavar="MEMBER_ID")
@click.pass_context
def move_leader(context: click.Context, words: tuple[str, ...]) -> None:
    if len(words) != 1:
        raise Stop(Exit.BAD_ARGS, "move-leader command needs 1 argument")
    try:
        target = member_id_of(words[0])
    except ValueError as error:
        raise Stop(Exit.BAD_ARGS, str(error)) from None
    session = get_session(context)
    for name in session.settings.endpoints:
        with session.admin(name) as client:
            status = client.status()
            if status.header.member_id == status.leader:
                client.move_leader(target)
                done = f"Leadership transferred from {status.leader:x} to {target:x}"
                session.show_lines(client.response, [done])
                return
    listed = " ".join(session.settings.endpoints)
    raise Stop(Exit.BAD_ARGS, f"no leader endpoint given at [{listed}]")


@click.group(
    cls=GoGroup,
    help="Manage a downgrade of an etcd cluster (etcd only).\n\n"
    "kvstore's cluster version never falls. Until it rises, members can return to their former "
    "release without this command; see `kvstorectl cluster-version status`.",
)
def downgrade() -> None: ...


@downgrade.command(help="Check a target version (etcd only)", epilog="downgrade validate 3.5")
@click.argument("words", nargs=-1, metavar="TARGET_VERSION")
@click.pass_context
def validate(context: click.Context, words: tuple[str, ...]) -> None:
    _downgrade(context, rpc_pb2.DowngradeRequest.VALIDATE, _target(words), "validate")


@downgrade.command(help="Start a downgrade (etcd only)", epilog="downgrade enable 3.5")
@click.argument("words", nargs=-1, metavar="TARGET_VERSION")
@click.pass_context
def enable(context: click.Context, words: tuple[str, ...]) -> None:
    _downgrade(context, rpc_pb2.DowngradeRequest.ENABLE, _target(words), "enable")


@downgrade.command(help="Cancel a downgrade (etcd only)", epilog="downgrade cancel")
@click.argument("words", nargs=-1, metavar="")
@click.pass_context
def cancel(context: click.Context, words: tuple[str, ...]) -> None:
    del words
    _downgrade(context, rpc_pb2.DowngradeRequest.CANCEL, "", "cancel")


def _target(words: tuple[str, ...]) -> str:
    if not words:
        raise Stop(Exit.BAD_ARGS, "TARGET_VERSION not provided")
    if len(words) > 1:
        raise Stop(Exit.BAD_ARGS, "too many arguments")
    return words[0]


def _downgrade(
    context: click.Context,
    action: rpc_pb2.DowngradeRequest.DowngradeAction.ValueType,
    version: str,
    what: str,
) -> None:
    from kvstore.client import admin_calls

    session = get_session(context)
    reply = session.exchange(admin_calls.downgrade(action, version))
    session.show_lines(reply, [f"Downgrade {what} success, cluster version {reply.version}"])
