"""Applies a user's limit to both directions of a stream, including one that was opened before."""

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final

from kvstore.base.errors import RateLimited, RpcError
from kvstore.base.limits import MIB
from kvstore.member.keyspace import Keyspace
from kvstore.rpc.call import IGNORED_STREAM, StreamCall, StreamHandler
from kvstore.rpc.load.accounting import Accounting
from kvstore.rpc.table import RPCS, Scope
from kvstore.rpc.throttle.budget import Budget, Waiter
from kvstore.rpc.throttle.response_sizes import RANGE_STREAM, expected_bytes

_FULL_BYTES: Final = 8 * MIB
"""With this much unsent, every handler stops sending until `drained`."""


class ThrottledStream:
    """The `StreamCall` of a handler, and the `StreamHandler` of its call.

    Each message from the client is a request. While its user owes bytes, the stream looks like one
    whose client is slow to read. So watchers fall behind and catch up, and nothing is buffered.
    """

    def __init__(  # noqa: PLR0913  # the call and injected dependencies
        self,
        call: StreamCall,
        path: str,
        user: str,
        budgets: dict[str, Budget],
        accounting: Accounting,
        *,
        keyspace: Keyspace,
    ) -> None:
        self._call = call
        self.metadata, self.client_name, self.origin = call.metadata, call.client_name, call.origin
        self._user = user
        self._budgets = budgets
        self._accounting = accounting
        self._is_patient = RPCS[path].scope is Scope.RESUMED
        """Whether messages wait for any length of time: an error would end all its watchers."""
        self._is_range = path == RANGE_STREAM
        """Paid for like a range, and never paused: its view keeps LMDB from reusing pages."""
        self._keyspace = keyspace
        self._handler: StreamHandler = IGNORED_STREAM
        self._held: deque[bytes] | None = None
        """The messages that wait. Only the first has a place in the budget's queue."""
        self._is_half_close_held = False
        self._is_blocked = False
        self._sent_bytes = 0
        self._last_sent_bytes = 0
        self._prepaid_bytes = 0
        """Taken when the stream's turn came, so that it may send even if others have since."""

    def open(self, open_: Callable[[StreamCall], StreamHandler]) -> None:
        """Start the handler."""
        self._handler = open_(self)

    # --- `StreamCall`

    @property
    def is_open(self) -> bool:
        """Whether a message can still reach the client."""
        return self._call.is_open

    @property
    def unsent_bytes(self) -> int:
        """The call's unsent bytes, or more than any handler allows; `drained` follows then."""
        unsent = self._call.unsent_bytes
        budget = self._budgets.get(self._user)
        if budget is None or self._prepaid_bytes or self._is_range:
            return unsent
        owed = budget.owed_bytes
        if not owed and not self._is_blocked:
            return unsent
        if not self._is_blocked:
            self._is_blocked = True
            self._accounting.count_slowed(self._user, self.origin)
            budget.wait(Waiter(lambda: self._unblock(budget), self._fail, is_patient=True))
        return unsent + _FULL_BYTES + owed  # it must change, or the client would seem stalled

    def charge(self, seconds: float) -> None:
        """Count loop time that was spent on this call outside its handler."""
        self._call.charge(seconds)

    def send(self, *heads: bytes, body: bytes = b"") -> None:
        """Queue messages, and charge them."""
        budget = self._budgets.get(self._user)
        if budget is not None:
            self._last_sent_bytes = size = sum(map(len, heads)) + len(heads) * len(body)
            self._sent_bytes += size
            prepaid = min(size, self._prepaid_bytes)
            self._prepaid_bytes -= prepaid
            budget.take(0, size - prepaid)
        self._call.send(*heads, body=body)

    def finish(self, code: int = 0, text: str = "") -> None:
        """Close the stream with a status."""
        self._handler = IGNORED_STREAM  # breaks the reference cycle
        self._settle()
        self._call.finish(code, text)

    def pause_reading(self) -> None:
        """Apply back-pressure to the client."""
        self._call.pause_reading()

    def resume_reading(self) -> None:
        """Undo `pause_reading`."""
        self._call.resume_reading()

    # --- `StreamHandler`

    def message_received(self, message: bytes) -> None:
        """Pass a message on, now or when the budget allows."""
        budget = self._budgets.get(self._user)
        if budget is None or (self._held is None and budget.is_available):
            self._deliver(budget, message)
            return
        try:
            budget.hold(len(message))
        except RateLimited as refusal:
            self._fail(refusal)
            return
        self._accounting.count_slowed(self._user, self.origin)
        if self._held is None:
            self._held = deque()
            self._wait(budget)
        self._held.append(message)

    def half_closed(self) -> None:
        """Pass the end of the messages on, after the last."""
        if self._held is None:
            self._handler.half_closed()
        else:
            self._is_half_close_held = True

    def drained(self) -> None:
        """Let the handler resume."""
        self._handler.drained()

    def closed(self) -> None:
        """Close the handler, and drop the messages that wait."""
        held, self._held = self._held, None
        for message in held or ():
            self._budgets[self._user].drop(len(message))
        self._settle()
        handler, self._handler = self._handler, IGNORED_STREAM
        handler.closed()

    # --- internals

    def _deliver(self, budget: Budget | None, message: bytes) -> None:
        if budget is not None:
            budget.take(1, len(message))
            if self._is_range:
                expected = partial(expected_bytes, self._keyspace, RANGE_STREAM, message)
                self._prepaid_bytes += budget.take_advance(expected)
        self._handler.message_received(message)

    def _settle(self) -> None:
        """Refund what is left of a range's advance."""
        budget = self._budgets.get(self._user)
        if budget is not None and self._is_range:
            budget.settle(self._sent_bytes + self._prepaid_bytes, self._sent_bytes)
            self._sent_bytes = self._prepaid_bytes = 0

    def _wait(self, budget: Budget) -> None:
        budget.wait(Waiter(lambda: self._deliver_held(budget), self._fail, self._is_patient))

    def _deliver_held(self, budget: Budget) -> None:
        held = self._held
        if held is None or not self._call.is_open:
            self.closed()
            return
        message = held.popleft()
        budget.drop(len(message))
        if held:
            self._wait(budget)
        else:
            self._held = None
        self._deliver(budget, message)
        if self._held is None and self._is_half_close_held:
            self._handler.half_closed()

    def _unblock(self, budget: Budget) -> None:
        self._is_blocked = False
        if self._call.is_open:
            self._prepaid_bytes = max(self._last_sent_bytes, 1)
            budget.take(0, self._prepaid_bytes)
            self._handler.drained()

    def _fail(self, error: RpcError) -> None:
        self.closed()
        if self._call.is_open:
            if isinstance(error, RateLimited):
                self._accounting.count_refused(self._user, self.origin)
            self._call.finish(error.code, error.message)
