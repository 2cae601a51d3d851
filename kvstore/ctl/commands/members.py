"""The `member` commands that change the membership: add, remove, update and promote."""

import click
from google.protobuf.message import Message

from kvstore.ctl.commands.cluster import member
from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.framework import get_session
from kvstore.ctl.go_text import quoted
from kvstore.ctl.session import Session, write
from kvstore.wire.pb import rpc_pb2

_peer_urls = click.option("--peer-urls", default="", help="The member's peer URLs, comma-separated")


@member.command(
    help="Add a member",
    epilog="member add node4 --peer-urls http://node4.example:2380",
)
@click.argument("words", nargs=-1, metavar="NAME")
@_peer_urls
@click.option("--learner", is_flag=True, help="Add it as a non-voting learner")
@click.pass_context
def add(context: click.Context, words: tuple[str, ...], peer_urls: str, *, learner: bool) -> None:
    from kvstore.client import admin_calls

    if not words:
        raise Stop(Exit.BAD_ARGS, "member name not provided")
    if len(words) > 1:
        suggestions = [f", did you mean --peer-urls={word}" for word in words if word[:4] == "http"]
        raise Stop(Exit.BAD_ARGS, "too many arguments" + "".join(suggestions))
    if not peer_urls:
        raise Stop(Exit.BAD_ARGS, "member peer urls not provided")
    session = get_session(context)
    reply = session.exchange(admin_calls.member_add(peer_urls.split(","), is_learner=learner))
    if session.settings.write_out != "simple":
        session.show(reply)
        return
    how = " as learner " if reply.member.isLearner else " "
    write(f"Member {reply.member.ID:16x} added{how}to cluster {reply.header.cluster_id:16x}")
    for line in environment_lines(words[0], reply):
        write(line)


def environment_lines(name: str, reply: rpc_pb2.MemberAddResponse) -> list[str]:
    """Return the environment variables to start the new member with."""
    cluster = [
        f"{name if each.ID == reply.member.ID else each.name}={url}"
        for each in reply.members
        for url in each.peerURLs
    ]
    return [
        "",
        f"ETCD_NAME={quoted(name)}",
        f"ETCD_INITIAL_CLUSTER={quoted(','.join(cluster))}",
        f"ETCD_INITIAL_ADVERTISE_PEER_URLS={quoted(','.join(reply.member.peerURLs))}",
        'ETCD_INITIAL_CLUSTER_STATE="existing"',
    ]


@member.command(help="Remove a member", epilog="member remove 8211f1d0f64f3269")
@click.argument("words", nargs=-1, metavar="MEMBER_ID")
@click.pass_context
def remove(context: click.Context, words: tuple[str, ...]) -> None:
    from kvstore.client import admin_calls

    member_id = _member_id(words)
    session = get_session(context)
    reply = session.exchange(admin_calls.member_remove(member_id))
    _show(session, reply, f"Member {member_id:16x} removed from cluster")


@member.command(
    help="Change a member's peer URLs",
    epilog="member update 8211f1d0f64f3269 --peer-urls http://node2.example:2380",
)
@click.argument("words", nargs=-1, metavar="MEMBER_ID")
@_peer_urls
@click.pass_context
def update(context: click.Context, words: tuple[str, ...], peer_urls: str) -> None:
    from kvstore.client import admin_calls

    member_id = _member_id(words)
    if not peer_urls:
        raise Stop(Exit.BAD_ARGS, "member peer urls not provided")
    session = get_session(context)
    reply = session.exchange(admin_calls.member_update(member_id, peer_urls.split(",")))
    _show(session, reply, f"Member {member_id:16x} updated in cluster")


@member.command(
    help="Promote a learner to a voting member", epilog="member promote 8211f1d0f64f3269"
)
@click.argument("words", nargs=-1, metavar="MEMBER_ID")
@click.pass_context
def promote(context: click.Context, words: tuple[str, ...]) -> None:
    from kvstore.client import admin_calls

    member_id = _member_id(words)
    session = get_session(context)
    reply = session.exchange(admin_calls.member_promote(member_id))
    _show(session, reply, f"Member {member_id:16x} promoted in cluster")


def _member_id(words: tuple[str, ...]) -> int:
    if len(words) != 1:
        raise Stop(Exit.BAD_ARGS, "member ID is not provided")
    try:
        return int(words[0], 16)
    except ValueError:
        problem = f"bad member ID arg (strconv.ParseUint: parsing {quoted(words[0])}: "
        raise Stop(Exit.BAD_ARGS, problem + "invalid syntax), expecting ID in Hex") from None


def _show(session: Session, reply: Message, sentence: str) -> None:
    if session.settings.write_out != "simple":
        session.show(reply)
        return
    header = getattr(reply, "header", rpc_pb2.ResponseHeader())
    write(f"{sentence} {header.cluster_id:16x}")
