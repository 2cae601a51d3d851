"""The `put`, `get`, `del` and `compaction` commands."""

import os
import sys
from typing import TYPE_CHECKING

import click

from kvstore.base.key_range import ALL_KEYS_FROM, prefix_end
from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.framework import GoCommand, get_session
from kvstore.ctl.go_text import integer, quoted
from kvstore.ctl.session import write

if TYPE_CHECKING:
    from kvstore.wire.pb import rpc_pb2

WARNING_S = 2.0


@click.command(
    cls=GoCommand,
    help="Set the value of a key.\n\n"
    "Without VALUE, the value is read from standard input. Put `--` before a key or "
    "value that starts with a dash.",
    epilog="put greeting hello\nput config < config.yaml",
)
@click.argument("words", nargs=-1, metavar="KEY [VALUE]")
@click.option("--lease", default="0", help="Attach the key to this lease (hexadecimal ID)")
@click.option("--prev-kv", is_flag=True, help="Print the previous key and value")
@click.option("--ignore-value", is_flag=True, help="Keep the key's current value")
@click.option("--ignore-lease", is_flag=True, help="Keep the key's current lease")
@click.pass_context
def put(context: click.Context, /, **parameters: object) -> None:
    from kvstore.client import calls

    session = get_session(context)
    session.show(session.exchange(calls.put_call(put_request(parameters, may_read=True))))


def put_request(parameters: dict[str, object], *, may_read: bool) -> "rpc_pb2.PutRequest":
    """Return the request of a `put`; the value may come from standard input if `may_read`."""
    from kvstore.wire.pb import rpc_pb2

    words = _words(parameters)
    ignore_value = bool(parameters["ignore_value"])
    if not words:
        raise Stop(
            Exit.BAD_ARGS, "put command needs 1 argument and input from stdin or 2 arguments"
        )
    if ignore_value and len(words) > 1:
        raise Stop(Exit.BAD_ARGS, "put command needs only 1 argument when 'ignore-value' is set")
    try:
        lease = integer(str(parameters["lease"]), 16)
    except ValueError as error:
        raise Stop(Exit.BAD_ARGS, f"bad lease ID ({error}), expecting ID in Hex") from error
    value = words[1] if len(words) > 1 else b""
    if len(words) == 1 and not ignore_value:
        value = sys.stdin.buffer.read() if may_read and not sys.stdin.isatty() else b""
        if not value:
            raise Stop(
                Exit.BAD_ARGS, "put command needs 1 argument and input from stdin or 2 arguments"
            )
    return rpc_pb2.PutRequest(
        key=words[0],
        value=value,
        lease=lease,
        prev_kv=bool(parameters["prev_kv"]),
        ignore_value=ignore_value,
        ignore_lease=bool(parameters["ignore_lease"]),
    )


@click.command(
    cls=GoCommand,
    help="Read a key or a range of keys",
    epilog="get greeting\nget app/ --prefix --keys-only",
)
@click.argument("words", nargs=-1, metavar="KEY [RANGE_END]")
@click.option("--consistency", default="l", help="l (linearizable) or s (serializable)")
@click.option("--order", default="", help="Sort order: ASCEND or DESCEND")
@click.option("--sort-by", default="", help="Sort by CREATE, KEY, MODIFY, VALUE or VERSION")
@click.option("--limit", default="0", help="Return at most this many keys")
@click.option("--rev", default="0", help="Read at this revision")
@click.option(
    "--at", "moment", default="", metavar="MOMENT", help='Read at this time, such as "10 min ago"'
)
@click.option("--min-create-rev", default="0", help="Skip keys created before this revision")
@click.option("--max-create-rev", default="0", help="Skip keys created after this revision")
@click.option("--min-mod-rev", default="0", help="Skip keys last modified before this revision")
@click.option("--max-mod-rev", default="0", help="Skip keys last modified after this revision")
@click.option("--prefix", is_flag=True, help="Read all keys that start with KEY")
@click.option("--from-key", is_flag=True, help="Read all keys from KEY onward, in byte order")
@click.option("--keys-only", is_flag=True, help="Omit the values")
@click.option("--count-only", is_flag=True, help="Print only the number of keys (needs -w fields)")
@click.option("--stream", is_flag=True, help="Stream the response in chunks (needs etcd 3.7's API)")
@click.option("--print-value-only", is_flag=True, help="Omit the keys (needs -w simple)")
@click.pass_context
def get(context: click.Context, /, **parameters: object) -> None:
    from kvstore.client import calls

    session = get_session(context)
    if parameters["moment"]:
        from kvstore.ctl.past import revision_at

        if parameters["rev"] != "0":
            raise _both("--at", "--rev")
        parameters["rev"] = str(revision_at(session, str(parameters["moment"])))
    request = get_request(parameters)
    if request.count_only and session.settings.write_out != "fields":
        raise Stop(Exit.BAD_ARGS, "--count-only is only for `--write-out=fields`")
    values_only = bool(parameters["print_value_only"])
    if values_only and session.settings.write_out != "simple":
        raise Stop(Exit.BAD_ARGS, "print-value-only is only for `--write-out=simple`")
    if parameters["stream"]:
        from kvstore.ctl.commands.streamed_order import put_in_order, to_stream

        reply = session.exchange(calls.range_stream(to_stream(request))).range_response
        put_in_order(reply, request)
    else:
        reply = session.exchange(calls.range_call(request))
    session.show(reply, values_only=values_only)


def get_request(parameters: dict[str, object]) -> "rpc_pb2.RangeRequest":
    from kvstore.wire.pb import rpc_pb2

    if parameters["keys_only"] and parameters["count_only"]:
        raise _both("--keys-only", "--count-only")
    key, range_end = key_and_end("get", parameters)
    consistency, order = str(parameters["consistency"]), str(parameters["order"]).upper()
    if consistency not in {"l", "s"}:
        raise Stop(Exit.BAD_FEATURE, f'unknown consistency flag "{consistency}"')
    request = rpc_pb2.RangeRequest(
        key=key,
        range_end=range_end,
        serializable=consistency == "s",
        limit=_int_flag("limit", parameters),
        revision=_int_flag("rev", parameters),
        keys_only=bool(parameters["keys_only"]),
        count_only=bool(parameters["count_only"]),
        min_create_revision=_int_flag("min-create-rev", parameters),
        max_create_revision=_int_flag("max-create-rev", parameters),
        min_mod_revision=_int_flag("min-mod-rev", parameters),
        max_mod_revision=_int_flag("max-mod-rev", parameters),
    )
    orders = {"": request.NONE, "ASCEND": request.ASCEND, "DESCEND": request.DESCEND}
    if order not in orders:
        raise Stop(Exit.BAD_FEATURE, f"bad sort order {parameters['order']}")
    targets = {
        "": request.KEY,
        "KEY": request.KEY,
        "CREATE": request.CREATE,
        "MODIFY": request.MOD,
        "VALUE": request.VALUE,
        "VERSION": request.VERSION,
    }
    sort_by = str(parameters["sort_by"]).upper()
    if sort_by not in targets:
        raise Stop(Exit.BAD_FEATURE, f"bad sort target {parameters['sort_by']}")
    request.sort_order = orders[order]
    request.sort_target = targets[sort_by]
    if sort_by and not order:
        request.sort_order = request.ASCEND
    return request


@click.command(
    cls=GoCommand,
    help="Delete a key, or the range [KEY, RANGE_END)",
    epilog="del greeting\ndel app/ --prefix",
)
@click.argument("words", nargs=-1, metavar="KEY [RANGE_END]")
@click.option("--prefix", is_flag=True, help="Delete all keys that start with KEY")
@click.option("--from-key", is_flag=True, help="Delete all keys from KEY onward, in byte order")
@click.option("--prev-kv", is_flag=True, help="Print the deleted keys and values")
@click.option("--range", "is_range", is_flag=True, help="Confirm that RANGE_END is intended")
@click.pass_context
def delete(context: click.Context, /, **parameters: object) -> None:
    from kvstore.client import calls

    session = get_session(context)
    request = delete_request(parameters)
    if len(_words(parameters)) > 1 and not parameters["is_range"]:
        _warn_of_range(request)
    session.show(session.exchange(calls.delete_call(request)))


def delete_request(parameters: dict[str, object]) -> "rpc_pb2.DeleteRangeRequest":
    from kvstore.wire.pb import rpc_pb2

    key, range_end = key_and_end("del", parameters)
    return rpc_pb2.DeleteRangeRequest(
        key=key, range_end=range_end, prev_kv=bool(parameters["prev_kv"])
    )


def _warn_of_range(request: "rpc_pb2.DeleteRangeRequest") -> None:
    """Warn and wait before deleting a range, so the user can cancel, as etcdctl 3.6 does."""
    import threading

    click.echo(
        f"Warning: Keys between {quoted(request.key)} and {quoted(request.range_end)} will be "
        "deleted. Please interrupt the command within next 2 seconds to cancel. You can provide "
        "`--range` flag to avoid the delay.",
        err=True,
    )
    threading.Event().wait(WARNING_S)


@click.command(
    cls=GoCommand, help="Discard the history before a revision", epilog="compaction 1234"
)
@click.argument("words", nargs=-1, metavar="REVISION")
@click.option(
    "--physical", is_flag=True, help="Wait until the old revisions are removed from the backend"
)
@click.pass_context
def compaction(context: click.Context, words: tuple[str, ...], *, physical: bool) -> None:
    from kvstore.client import calls

    if len(words) != 1:
        raise Stop(Exit.BAD_ARGS, "compaction command needs 1 argument")
    try:
        revision = integer(words[0])
    except ValueError as error:
        raise Stop(Exit.ERROR, str(error)) from error
    get_session(context).exchange(calls.compact(revision, physical=physical))
    write(f"compacted revision {revision}")


def key_and_end(command: str, parameters: dict[str, object]) -> tuple[bytes, bytes]:
    """Return the request's `key` and `range_end`, applying --prefix and --from-key."""
    words = _words(parameters)
    if parameters["prefix"] and parameters["from_key"]:
        raise _both("--prefix", "--from-key")
    if not words:
        raise Stop(
            Exit.BAD_ARGS,
            f"{command} command needs one argument as key and an optional argument as range_end",
        )
    if len(words) > 1 and (parameters["prefix"] or parameters["from_key"]):
        raise Stop(
            Exit.BAD_ARGS,
            "too many arguments, only accept one argument when `--prefix` or `--from-key` is set",
        )
    key = words[0]
    if parameters["prefix"]:
        return key or b"\x00", prefix_end(key) if key else ALL_KEYS_FROM
    if parameters["from_key"]:
        return key or b"\x00", ALL_KEYS_FROM
    return key, words[1] if len(words) > 1 else b""


def _words(parameters: dict[str, object]) -> list[bytes]:
    words = parameters["words"]
    assert isinstance(words, tuple)
    return [os.fsencode(word) for word in words]


def _int_flag(name: str, parameters: dict[str, object]) -> int:
    text = str(parameters[name.replace("-", "_")])
    try:
        return integer(text)
    except ValueError as error:
        raise Stop(Exit.ERROR, f'invalid argument "{text}" for "--{name}" flag: {error}') from error


def _both(flag: str, other: str) -> Stop:
    return Stop(Exit.BAD_ARGS, f"`{flag}` and `{other}` cannot be set at the same time, choose one")
