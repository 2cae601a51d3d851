"""What a member passes on before it stops: its vote, with `--peers`, and its leadership."""

import asyncio
import contextlib
import logging

from kvstore.member import Member
from kvstore.member.node import Node

logger = logging.getLogger(__name__)


async def hand_over(node: Node) -> None:
    """Return once the cluster does not need this member, or that has taken too long."""
    over = asyncio.Event()
    node.voters.before_stopping(over.set)
    while not over.is_set() and node.member.failure is None:  # a failed member has no timers
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(node.member.config.heartbeat_s):
                await over.wait()
    await _transfer_leadership(node.member)


async def _transfer_leadership(member: Member) -> None:
    others = member.consensus.membership.voters - {member.id}
    if (
        member.failure is not None
        or not member.is_leader
        or not any(map(member.links.is_linked, others))
    ):
        return
    logger.info("transferring leadership")
    deposed = asyncio.Event()
    member.register(on_leader_change=lambda is_leader: None if is_leader else deposed.set())
    member.consensus.transfer_leadership()
    member.schedule_iteration()
    with contextlib.suppress(TimeoutError):  # no successor: the others will hold an election
        async with asyncio.timeout(member.config.election_timeout_s):
            await deposed.wait()
