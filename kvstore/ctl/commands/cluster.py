"""The `member list`, `endpoint`, `alarm` and `version` commands."""

import contextlib
import time
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Protocol, TypeVar

import click
from google.protobuf.message import Message

from kvstore.base.go_values import format_duration
from kvstore.base.version import ETCD_SERIES, ETCD_VERSION
from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.framework import GoCommand, GoGroup, get_session, integer_option
from kvstore.ctl.go_text import quoted, size
from kvstore.ctl.output.fields_format import header_lines
from kvstore.ctl.output.json_format import Json, as_struct, dumped
from kvstore.ctl.output.simple_format import member_rows
from kvstore.ctl.output.table_format import table_lines
from kvstore.ctl.session import Session, write
from kvstore.wire.pb import rpc_pb2

if TYPE_CHECKING:
    from kvstore.client.calls import Call
    from kvstore.client.sync_connection import Connection

Reply = TypeVar("Reply", bound=Message)
Result = TypeVar("Result")
Reply_contra = TypeVar("Reply_contra", bound=Message, contravariant=True)

_ID_BITS = 64


class Fields(Protocol[Reply_contra]):
    """Formats one endpoint's response for `-w fields`."""

    def __call__(self, name: str, reply: Reply_contra, /, *, is_hex: bool) -> list[str]: ...


@click.group(cls=GoGroup, help="List and change the cluster's members")
def member() -> None: ...


@member.command("list", help="List the members", epilog="member list -w table")
@click.argument("words", nargs=-1, metavar="")
@click.option("--consistency", default="l", help="l (linearizable) or s (serializable)")
@click.pass_context
def list_members(context: click.Context, words: tuple[str, ...], consistency: str) -> None:
    from kvstore.client import calls

    del words  # etcdctl ignores them
    session = get_session(context)
    with contextlib.closing(session.connection()) as connection:
        listing = calls.member_list(linearizable=consistency != "s")
        reply = session.exchange_over(connection, listing)
        for joining in _joining(session, connection):  # stdout stays as etcdctl's
            note = f"member {joining:x} is joining: it has no vote until it has caught up"
            click.echo(note, err=True)
    if session.settings.write_out != "table":
        session.show(reply)
        return
    titles = ("ID", "Status", "Name", "Peer Addrs", "Client Addrs", "Is Learner")
    has_replicas = any(member.isReadReplica for member in reply.members)
    _print_table((*titles, "Role") if has_replicas else titles, member_rows(reply))


def _joining(session: Session, connection: "Connection") -> list[int]:
    from kvstore.client import calls

    try:
        versions = session.exchange_over(connection, calls.cluster_version())
    except Stop:  # etcd has neither this RPC nor such members
        return []
    return [member.ID for member in versions.members if member.is_joining]


_CLUSTER_HELP = "Use the endpoints of all members"
_of_cluster = click.option("--cluster", is_flag=True, help=_CLUSTER_HELP)


@click.group(cls=GoGroup, help="Inspect the health, status and hash of endpoints")
@click.option("--cluster", is_flag=True, expose_value=False, help=_CLUSTER_HELP)
def endpoint() -> None:
    """Accept --cluster before the subcommand, which then parses it."""


@endpoint.command(
    help="Print the status of each endpoint", epilog="endpoint status --cluster -w table"
)
@click.argument("words", nargs=-1, metavar="")
@_of_cluster
@click.pass_context
def status(context: click.Context, words: tuple[str, ...], *, cluster: bool) -> None:
    from kvstore.client import calls

    del words
    session = get_session(context)
    replies, failure = _call_each(
        session, endpoints_of(session, cluster=cluster), calls.status, "status"
    )
    titles = (
        "endpoint",
        "ID",
        "version",
        "storage version",
        "db size",
        "in use",
        "percentage not in use",
        "quota",
        "is leader",
        "is learner",
        "raft term",
        "raft index",
        "raft applied index",
        "errors",
        "downgrade target version",
        "downgrade enabled",
    )
    _show_each(
        session, "Status", replies=replies, titles=titles, row=_status_row, fields=_status_fields
    )
    if failure is not None:
        raise Stop(Exit.ERROR)


def _status_row(name: str, reply: rpc_pb2.StatusResponse) -> list[str]:
    unused = 100 - reply.dbSizeInUse * 100 // reply.dbSize if reply.dbSize else 0
    return [
        name,
        f"{reply.header.member_id:x}",
        reply.version,
        reply.storageVersion,
        size(reply.dbSize),
        size(reply.dbSizeInUse),
        f"{unused}%",
        size(reply.dbSizeQuota),
        _boolean(on=reply.leader == reply.header.member_id),
        _boolean(on=reply.isLearner),
        str(reply.raftTerm),
        str(reply.raftIndex),
        str(reply.raftAppliedIndex),
        ", ".join(reply.errors),
        reply.downgradeInfo.targetVersion,
        _boolean(on=reply.downgradeInfo.enabled),
    ]


def _status_fields(name: str, reply: rpc_pb2.StatusResponse, *, is_hex: bool) -> list[str]:
    return [
        *header_lines(reply.header, is_hex=is_hex),
        f'"Version" : {quoted(reply.version)}',
        f'"StorageVersion" : {quoted(reply.storageVersion)}',
        f'"DBSize" : {reply.dbSize}',
        f'"DBSizeInUse" : {reply.dbSizeInUse}',
        f'"DBSizeQuota" : {reply.dbSizeQuota}',
        f'"Leader" : {reply.leader}',
        f'"IsLearner" : {_boolean(on=reply.isLearner)}',
        f'"RaftIndex" : {reply.raftIndex}',
        f'"RaftAppliedIndex" : {reply.raftAppliedIndex}',
        f'"Errors" : [{" ".join(map(quoted, reply.errors))}]',
        f'"Endpoint" : {quoted(name)}',
        f'"DowngradeTargetVersion" : {quoted(reply.downgradeInfo.targetVersion)}',
        f'"DowngradeEnabled" : {_boolean(on=reply.downgradeInfo.enabled)}',
        "",
    ]


@endpoint.command(
    help="Print a hash of each endpoint's keyspace", epilog="endpoint hashkv --cluster"
)
@click.argument("words", nargs=-1, metavar="")
@integer_option("--rev", "Hash the history up to this revision (default: the latest)")
@_of_cluster
@click.pass_context
def hashkv(context: click.Context, words: tuple[str, ...], rev: int, *, cluster: bool) -> None:
    from kvstore.client import calls

    del words
    session = get_session(context)
    names = endpoints_of(session, cluster=cluster)
    replies, failure = _call_each(session, names, lambda: calls.hash_kv(rev), "hash")

    def row(name: str, reply: rpc_pb2.HashKVResponse) -> list[str]:
        return [name, str(reply.hash), str(reply.hash_revision)]

    def fields(name: str, reply: rpc_pb2.HashKVResponse, *, is_hex: bool) -> list[str]:
        return [
            *header_lines(reply.header, is_hex=is_hex),
            f'"Endpoint" : {quoted(name)}',
            f'"Hash" : {reply.hash}',
            f'"HashRevision" : {reply.hash_revision}',
            "",
        ]

    titles = ("endpoint", "hash", "hash_revision")
    _show_each(session, "HashKV", replies=replies, titles=titles, row=row, fields=fields)
    if failure is not None:
        raise failure


@endpoint.command(
    help="Check that each endpoint can serve linearizable reads and has no alarms",
    epilog="endpoint health --cluster",
)
@click.argument("words", nargs=-1, metavar="")
@_of_cluster
@click.pass_context
def health(context: click.Context, words: tuple[str, ...], *, cluster: bool) -> None:
    del words
    session = get_session(context)
    results = [_health(session, name) for name in endpoints_of(session, cluster=cluster)]
    match session.settings.write_out:
        case "simple":
            for name, took, error in results:
                if error:
                    click.echo(f"{name} is unhealthy: failed to commit proposal: {error}", err=True)
                else:
                    write(f"{name} is healthy: successfully committed proposal: took = {took}")
        case "json":
            write(dumped([_health_json(*result) for result in results]))
        case "fields":
            for name, took, error in results:
                for line in (
                    f'"Endpoint" : {quoted(name)}',
                    f'"Health" : {_boolean(on=not error)}',
                    f'"Took" : {took}',
                    f'"Error" : {error}',
                    "",
                ):
                    write(line)
        case "table":
            rows = [[name, _boolean(on=not error), took, error] for name, took, error in results]
            _print_table(("endpoint", "health", "took", "error"), rows)
        case _:
            raise Stop(Exit.BAD_FEATURE, "protobuf not supported as output format")
    if any(error for _, _, error in results):
        raise Stop(Exit.ERROR, "unhealthy cluster")


def _health(session: Session, name: str) -> tuple[str, str, str]:
    """Probe an endpoint. Return its name, the latency, and an error message or an empty string."""
    with contextlib.closing(session.connection(name)) as connection:
        return name, *_probe(session, connection)


def _probe(session: Session, connection: "Connection") -> tuple[str, str]:
    from kvstore.client import Get, calls
    from kvstore.client.errors import AttemptFailed

    with contextlib.suppress(AttemptFailed):  # the request below reports the failure
        connection.metadata(connection.rotation.current)  # keep the slow login out of the latency
    started = time.monotonic()
    error = ""
    try:
        session.exchange_over(connection, calls.range_call(calls.range_request(Get("health"))))
    except Stop as stop:
        # This rejection also needed a quorum, so the member is healthy.
        if stop.message != "etcdserver: permission denied":
            error = stop.message
    took = format_duration(time.monotonic() - started)
    if not error:
        try:
            alarms = session.exchange_over(connection, calls.alarms()).alarms
        except Stop:
            error = "Unable to fetch the alarm list"
        else:
            kinds = [rpc_pb2.AlarmType.Name(alarm.alarm) for alarm in alarms]
            error = f"Active Alarm(s): {', '.join(kinds)}" if kinds else ""
    return took, error


def _health_json(name: str, took: str, error: str) -> Json:
    shown: dict[str, Json] = {"endpoint": name, "health": not error, "took": took}
    return {**shown, "error": error} if error else shown


@click.group(cls=GoGroup, help="List and clear alarms")
def alarm() -> None: ...


@alarm.command("list", help="List the active alarms", epilog="alarm list")
@click.argument("words", nargs=-1, metavar="")
@click.pass_context
def list_alarms(context: click.Context, words: tuple[str, ...]) -> None:
    from kvstore.client import calls

    if words:
        raise Stop(Exit.BAD_ARGS, "alarm list command accepts no arguments")
    session = get_session(context)
    session.show(session.exchange(calls.alarms()))


@alarm.command("disarm", help="Clear all alarms", epilog="alarm disarm")
@click.argument("words", nargs=-1, metavar="")
@click.pass_context
def disarm_alarms(context: click.Context, words: tuple[str, ...]) -> None:
    from kvstore.client import calls

    if words:
        raise Stop(Exit.BAD_ARGS, "alarm disarm command accepts no arguments")
    session = get_session(context)
    raised = session.exchange(calls.alarms())
    disarmed = rpc_pb2.AlarmResponse(header=raised.header)
    for active in calls.alarms().decode(raised):
        reply = session.exchange(calls.disarm(active))
        disarmed.header.CopyFrom(reply.header)
        disarmed.alarms.extend(reply.alarms)
    session.show(disarmed)


@click.command(
    cls=GoCommand,
    help="Print the etcdctl version that kvstorectl is compatible with",
    epilog="version",
)
@click.argument("words", nargs=-1, metavar="")
def version(words: tuple[str, ...]) -> None:
    del words
    write(f"etcdctl version: {ETCD_VERSION}")
    write(f"API version: {ETCD_SERIES}")


def endpoints_of(session: Session, *, cluster: bool) -> Sequence[str]:
    """Return the configured endpoints or, with `cluster`, the client URLs of all members."""
    if not cluster:
        return session.settings.endpoints
    with session.admin() as client:
        return [url for member in client.member_list() for url in member.client_urls]


def member_id_of(text: str) -> int:
    """Parse a hexadecimal member ID.

    Raises:
        ValueError: it is not one. The message is that of Go's `strconv.ParseUint`.
    """
    try:
        member_id = int(text, 16)
    except ValueError:
        member_id = -1
    if member_id < 0 or member_id.bit_length() > _ID_BITS:
        reason = "invalid syntax" if member_id < 0 else "value out of range"
        raise ValueError(f"strconv.ParseUint: parsing {quoted(text)}: {reason}")
    return member_id


def _call_each(
    session: Session,
    names: Sequence[str],
    call: "Callable[[], Call[Reply, Result]]",
    what: str,
) -> tuple[list[tuple[str, Reply]], Stop | None]:
    """Call each endpoint. Return the responses, and the last failure if there was one."""
    replies: list[tuple[str, Reply]] = []
    failure: Stop | None = None
    for name in names:
        try:
            replies.append((name, session.exchange(call(), name)))
        except Stop as stop:
            click.echo(f"Failed to get the {what} of endpoint {name} ({stop.message})", err=True)
            failure = stop
    return replies, failure


def _show_each(  # noqa: PLR0913  # one argument per output format
    session: Session,
    kind: str,
    *,
    replies: Sequence[tuple[str, Reply]],
    titles: Sequence[str],
    row: Callable[[str, Reply], list[str]],
    fields: "Fields[Reply]",
) -> None:
    match session.settings.write_out:
        case "simple":
            for name, reply in replies:
                write(", ".join(row(name, reply)))
        case "json":
            write(dumped([{"Endpoint": name, kind: as_struct(reply)} for name, reply in replies]))
        case "fields":
            for name, reply in replies:
                for line in fields(name, reply, is_hex=session.settings.is_hex):
                    write(line)
        case "table":
            _print_table(titles, [row(name, reply) for name, reply in replies])
        case _:
            raise Stop(Exit.BAD_FEATURE, "protobuf not supported as output format")


def _print_table(titles: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    for line in table_lines(titles, rows):
        write(line)


def _boolean(*, on: bool) -> str:
    return "true" if on else "false"
