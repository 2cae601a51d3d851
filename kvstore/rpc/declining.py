"""Makes any gRPC client take a call to another member, while this one is not ready.

Every gRPC library retries a call once, even a write, if a GOAWAY says that the server has not seen
it. The listener delays the handshake of the client's next connection, so that the retry goes to a
member that is ready.

A client that knows only this member gains nothing from that. So while the member may be ready at
any moment, a call is first held for as long as its deadline leaves time for the retry.
"""

from collections.abc import Callable
from functools import partial
from typing import Final, TypeGuard

from kvstore.base.errors import MemberNotReady, RpcError
from kvstore.member import Member
from kvstore.rpc.call import DeclinableCall
from kvstore.rpc.held_requests import Ended, HeldRequests
from kvstore.rpc.steps import step_later

_PATIENCE_S: Final = 5.0
"""How long after its start, or after a new link to a peer, a member expects to become ready."""
_DEADLINE_SHARE: Final = 0.5
_BODIES_ARRIVE_S: Final = 0.05


def is_from_library(call: object) -> TypeGuard[DeclinableCall]:
    """Whether a gRPC library sent a call. Our own transport says itself if it can fail over."""
    return isinstance(call, DeclinableCall) and call.has_user_agent


class Declining:
    """Holds the calls of plain gRPC clients, and declines them unless the member becomes ready."""

    def __init__(self, member: Member, on_decline: Callable[[], None]) -> None:
        self._member = member
        self._on_decline = on_decline
        self._started_at = member.clock.monotonic()
        self.held = HeldRequests(member.scheduler, MemberNotReady)

    @property
    def is_useful(self) -> bool:
        """Whether another member could be ready while this one is not."""
        member = self._member
        return bool(member.cluster.peers) and not member.is_leader

    def hold(self, call: DeclinableCall, ended: Ended, *, size_bytes: int = 0) -> None:
        """Decline `call`. If the member becomes ready or cannot decline it, call `ended`."""
        member = self._member
        changed_at = max((self._started_at, *member.cluster.linked_since.values()))
        wait_s = max(changed_at + _PATIENCE_S - member.clock.monotonic(), 0.0)
        if call.timeout_s is not None:
            wait_s = min(wait_s, _DEADLINE_SHARE * call.timeout_s)
        call.defer()
        self.held.hold(partial(self._waited, call, ended), wait_s=wait_s, size_bytes=size_bytes)

    def _waited(self, call: DeclinableCall, ended: Ended, error: RpcError | None) -> None:
        if not isinstance(error, MemberNotReady):
            call.resume()
            ended(error)
            return
        self._on_decline()
        if not call.decline(error.message):  # a later request is in the way, and may be incomplete
            retry = partial(_decline_or_serve, call, ended)
            step_later(self._member.scheduler, _BODIES_ARRIVE_S, retry, ended)


def _decline_or_serve(call: DeclinableCall, ended: Ended) -> None:
    if not call.decline(MemberNotReady.message):
        call.resume()
        ended(None)
