"""Makes any gRPC client take a call to another member, while this one is not ready.

Every gRPC library retries a call once, even a write, if a GOAWAY says that the server has not seen
it. The listener delays the handshake of the client's next connection, so that the retry goes to a
member that is ready.

A client that knows only this member gains nothing from that. So while the member may be ready at
any moment, a call is first held for as long as its deadline leaves time for the retry. If
the retry comes back here, it is not declined, which would fail it, but waits for the cluster.
"""

import math
from collections.abc import Callable
from functools import partial
from typing import Final, TypeGuard

from kvstore.base.errors import MemberNotReady, RpcError
from kvstore.member import Member
from kvstore.rpc.call import DeclinableCall
from kvstore.rpc.held_requests import Ended, HeldRequests
from kvstore.rpc.steps import step_later

_READY_TIMEOUT_S: Final = 5.0
"""How long after its start, or after a new link to a peer, a member expects to become ready."""
_DEADLINE_SHARE: Final = 0.5
_BODIES_ARRIVE_S: Final = 0.05
_RETRY_ARRIVES_S: Final = 2.0
_REMEMBERED_MAX: Final = 4096
_SAME_DEADLINE_S: Final = 0.25
"""Less than the delay of a handshake, by which the deadline of a client's next call is later."""
_TIMEOUT_ROUNDING: Final = 0.01
"""gRPC libraries may round a timeout up to three digits."""


class Declining:
    """Holds the calls of plain gRPC clients, and declines them unless the member becomes ready."""

    def __init__(self, member: Member, on_decline: Callable[[], None]) -> None:
        self._member = member
        self._on_decline = on_decline
        self._started_at = member.clock.monotonic()
        self.held = HeldRequests(member.scheduler, MemberNotReady)
        self._declined: dict[int, tuple[float, float]] = {}
        """By the hash of a request: when it was last declined, and its deadline. Oldest first."""

    @property
    def is_useful(self) -> bool:
        """Whether another member could be ready while this one is not."""
        member = self._member
        return bool(member.cluster.peers) and not member.is_leader

    def applies_to(self, call: object, path: str, raw: bytes) -> TypeGuard[DeclinableCall]:
        """Whether the client would retry `call`. Our own says itself if it can fail over."""
        return (
            isinstance(call, DeclinableCall)
            and call.is_from_library
            and not self._is_retry(call, path, raw)
        )

    def _is_retry(self, call: DeclinableCall, path: str, raw: bytes) -> bool:
        """Whether `call` has the request and the deadline of one that was just declined.

        Nothing else marks a retry. A call that is mistaken for one only waits for the cluster.
        """
        declined_at, deadline = self._declined.get(hash((path, raw)), (-math.inf, 0.0))
        if self._member.clock.monotonic() - declined_at > _RETRY_ARRIVES_S:
            return False
        margin_s = max(_SAME_DEADLINE_S, _TIMEOUT_ROUNDING * (call.timeout_s or 0.0))
        return self._deadline_of(call) <= deadline + margin_s

    def hold(self, call: DeclinableCall, path: str, raw: bytes, ended: Ended) -> None:
        """Decline `call`. If the member becomes ready or cannot decline it, call `ended`."""
        member = self._member
        changed_at = max((self._started_at, *member.cluster.linked_since.values()))
        wait_s = max(changed_at + _READY_TIMEOUT_S - member.clock.monotonic(), 0.0)
        if call.timeout_s is not None:
            wait_s = min(wait_s, _DEADLINE_SHARE * call.timeout_s)
        call.defer()
        waited = partial(self._waited, call, hash((path, raw)), self._deadline_of(call), ended)
        self.held.hold(waited, wait_s=wait_s, size_bytes=len(raw))

    def _deadline_of(self, call: DeclinableCall) -> float:
        timeout_s = call.timeout_s
        return math.inf if timeout_s is None else self._member.clock.monotonic() + timeout_s

    def _remember(self, request: int, deadline: float) -> None:
        declined = self._declined
        declined.pop(request, None)
        declined[request] = (self._member.clock.monotonic(), deadline)
        if len(declined) > _REMEMBERED_MAX:
            del declined[next(iter(declined))]

    def _waited(
        self,
        call: DeclinableCall,
        request: int,
        deadline: float,
        ended: Ended,
        error: RpcError | None,
    ) -> None:
        if not isinstance(error, MemberNotReady):
            call.resume()
            ended(error)
            return
        self._on_decline()
        self._remember(request, deadline)
        if not call.decline(error.message):  # a later request is in the way, and may be incomplete
            retry = partial(_decline_or_serve, call, ended)
            step_later(self._member.scheduler, _BODIES_ARRIVE_S, retry, ended)


def _decline_or_serve(call: DeclinableCall, ended: Ended) -> None:
    if not call.decline(MemberNotReady.message):
        call.resume()
        ended(None)
