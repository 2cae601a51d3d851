"""The `cluster-version` commands."""

from contextlib import suppress

import click

from kvstore.base.go_values import format_duration
from kvstore.ctl.failure import Exit, Stop, needing_extension
from kvstore.ctl.framework import GoGroup, get_session
from kvstore.ctl.session import Session
from kvstore.wire.pb import versions_pb2

_VERSION_MAX = (1 << 32) - 1


@click.group("cluster-version", cls=GoGroup, help="Show or raise the cluster version")
def cluster_version() -> None: ...


@cluster_version.command(
    help="Show the cluster version, and the newest that each member supports",
    epilog="cluster-version status",
)
@click.pass_context
def status(context: click.Context) -> None:
    session = get_session(context)
    _show(session, read_versions(session))


@cluster_version.command(
    "raise",
    help="Raise the cluster version; older releases can then no longer be members",
    epilog="cluster-version raise",
)
@click.argument("version", required=False, type=click.IntRange(1, _VERSION_MAX))
@click.pass_context
def raise_(context: click.Context, version: int | None) -> None:
    from kvstore.client import admin_calls

    session = get_session(context)
    leader = _leader_endpoints(session)
    read_versions(session, *leader)
    _show(session, session.exchange(admin_calls.raise_cluster_version(version or 0), *leader))


def read_versions(session: Session, *endpoints: str) -> versions_pb2.ClusterVersionResponse:
    """Return a member's view of the cluster version.

    Raises:
        Stop: the member does not respond, or knows of no cluster version.
    """
    from kvstore.client import calls

    with needing_extension("has no cluster version"):
        return session.exchange(calls.cluster_version(), *endpoints)


def _leader_endpoints(session: Session) -> list[str]:
    """Return the leader's endpoint among the given ones, or else its advertised client URLs."""
    from kvstore.client import calls

    leader = session.exchange(calls.status()).leader
    for name in session.settings.endpoints:
        with suppress(Stop):  # if a member is down, the leader says so when it is asked to raise
            if session.exchange(calls.status(), name).header.member_id == leader:
                return [name]
    # A linearizable list would time out without a leader.
    for member in session.exchange(calls.member_list(linearizable=False)).members:
        if leader == member.ID:
            return list(member.clientURLs)
    raise Stop(Exit.ERROR, "the cluster has no leader: start a quorum of its members")


def _show(session: Session, reply: versions_pb2.ClusterVersionResponse) -> None:
    lines = [f"cluster version {reply.version}"]
    lines += [
        f"{member.ID:x}, {member.name}, supports {member.version_max}"
        if member.version_max
        else f"{member.ID:x}, not started"
        for member in reply.members
    ]
    common = min((member.version_max for member in reply.members), default=0)
    if common > reply.version:
        timer = f" in {format_duration(reply.rises_in)}, or" if reply.rises_in >= 0 else ""
        lines.append(f"rises to {common}{timer} with `kvstorectl cluster-version raise`")
    session.show_lines(reply, lines)
