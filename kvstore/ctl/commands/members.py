"""The `member` commands that change the membership: add, remove, update, promote and demote."""

from collections.abc import Callable
from typing import TYPE_CHECKING

import click

from kvstore.ctl.commands.cluster import member, member_id_of
from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.framework import get_session
from kvstore.ctl.go_text import quoted

if TYPE_CHECKING:
    from kvstore.client.admin_values import Membership
    from kvstore.client.sync_admin import Admin

_peer_urls = click.option("--peer-urls", default="", help="The member's peer URLs, comma-separated")


@member.command(
    help="Add a member",
    epilog="member add node4 --peer-urls http://node4.example:2380",
)
@click.argument("words", nargs=-1, metavar="NAME")
@_peer_urls
@click.option("--learner", is_flag=True, help="Add it as a non-voting learner")
@click.option(
    "--read-replica", is_flag=True, help="Add it as a non-voting member that serves all requests"
)
@click.pass_context
def add(
    context: click.Context,
    words: tuple[str, ...],
    peer_urls: str,
    *,
    learner: bool,
    read_replica: bool,
) -> None:
    if not words:
        raise Stop(Exit.BAD_ARGS, "member name not provided")
    if len(words) > 1:
        suggestions = [f", did you mean --peer-urls={word}" for word in words if word[:4] == "http"]
        raise Stop(Exit.BAD_ARGS, "too many arguments" + "".join(suggestions))
    if not peer_urls:
        raise Stop(Exit.BAD_ARGS, "member peer urls not provided")
    if learner and read_replica:
        raise Stop(Exit.BAD_ARGS, "--learner and --read-replica exclude each other")
    session = get_session(context)
    with session.admin() as client:
        urls = peer_urls.split(",")
        membership = client.member_add(urls, learner=learner, read_replica=read_replica)
    session.show_lines(client.response, _added_lines(words[0], membership))


def _added_lines(name: str, membership: "Membership") -> list[str]:
    """Return the confirmation, and the environment variables to start the new member with."""
    added = membership.added
    assert added is not None
    how = " as learner " if added.is_learner else " "
    if added.is_read_replica:
        how = " as read replica "
    cluster = [
        f"{name if each.member_id == added.member_id else each.name}={url}"
        for each in membership.members
        if not each.is_read_replica or each.member_id == added.member_id
        for url in each.peer_urls
    ]
    return [
        f"Member {added.member_id:16x} added{how}to cluster {membership.header.cluster_id:16x}",
        "",
        f"ETCD_NAME={quoted(name)}",
        f"ETCD_INITIAL_CLUSTER={quoted(','.join(cluster))}",
        f"ETCD_INITIAL_ADVERTISE_PEER_URLS={quoted(','.join(added.peer_urls))}",
        'ETCD_INITIAL_CLUSTER_STATE="existing"',
    ]


@member.command(help="Remove a member", epilog="member remove 8211f1d0f64f3269")
@click.argument("words", nargs=-1, metavar="MEMBER_ID")
@click.pass_context
def remove(context: click.Context, words: tuple[str, ...]) -> None:
    member_id = _member_id(words)
    _change(
        context,
        f"Member {member_id:16x} removed from",
        lambda client: client.member_remove(member_id),
    )


@member.command(
    help="Change a member's peer URLs",
    epilog="member update 8211f1d0f64f3269 --peer-urls http://node2.example:2380",
)
@click.argument("words", nargs=-1, metavar="MEMBER_ID")
@_peer_urls
@click.pass_context
def update(context: click.Context, words: tuple[str, ...], peer_urls: str) -> None:
    member_id = _member_id(words)
    if not peer_urls:
        raise Stop(Exit.BAD_ARGS, "member peer urls not provided")
    _change(
        context,
        f"Member {member_id:16x} updated in",
        lambda client: client.member_update(member_id, peer_urls.split(",")),
    )


@member.command(
    help="Promote a learner or a read replica to a voting member",
    epilog="member promote 8211f1d0f64f3269",
)
@click.argument("words", nargs=-1, metavar="MEMBER_ID")
@click.pass_context
def promote(context: click.Context, words: tuple[str, ...]) -> None:
    member_id = _member_id(words)
    _change(
        context,
        f"Member {member_id:16x} promoted in",
        lambda client: client.member_promote(member_id),
    )


@member.command(help="Make a voting member a read replica", epilog="member demote 8211f1d0f64f3269")
@click.argument("words", nargs=-1, metavar="MEMBER_ID")
@click.pass_context
def demote(context: click.Context, words: tuple[str, ...]) -> None:
    member_id = _member_id(words)
    _change(
        context,
        f"Member {member_id:16x} demoted in",
        lambda client: client.member_demote(member_id),
    )


def _member_id(words: tuple[str, ...]) -> int:
    if len(words) != 1:
        raise Stop(Exit.BAD_ARGS, "member ID is not provided")
    try:
        return member_id_of(words[0])
    except ValueError as error:
        raise Stop(Exit.BAD_ARGS, f"bad member ID arg ({error}), expecting ID in Hex") from None


def _change(context: click.Context, done: str, change: "Callable[[Admin], Membership]") -> None:
    session = get_session(context)
    with session.admin() as client:
        cluster_id = change(client).header.cluster_id
    session.show_lines(client.response, [f"{done} cluster {cluster_id:16x}"])
