"""Batches calls that arrive on different connections at about the same time.

The wire layer delivers the calls of one connection as a batch (`UnaryCalls`), but those of
different connections separately. Gathering them here makes them equally cheap.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

from kvstore.apply.command import OperationKind
from kvstore.base.errors import RpcError
from kvstore.member import Member
from kvstore.member.failures import request_failed
from kvstore.rpc.call import UnaryCall, UnaryCalls

_NO_METADATA: Mapping[str, str] = {}
_AS_USER: Final = int(OperationKind.AS_USER)


class GatheredCalls:
    """A `UnaryCalls` made of individual calls whose metadata has already been checked."""

    __slots__ = ("_calls",)

    def __init__(self, calls: list[UnaryCall]) -> None:
        self._calls = calls

    @property
    def metadata(self) -> Mapping[str, str]:
        """Empty, because the metadata of each call has already been checked."""
        return _NO_METADATA

    def one(self, index: int) -> UnaryCall:
        """Return one call of the batch."""
        return self._calls[index]

    def charge_each(self, first: int, seconds: list[float]) -> None:
        """Count loop time for consecutive calls, starting at index `first`."""
        for index, own_s in enumerate(seconds):
            self._calls[first + index].charge(own_s)

    def reply_each(self, first: int, messages: list[bytes]) -> None:
        """Complete consecutive calls with status OK, starting at index `first`."""
        for index, message in enumerate(messages):
            self._calls[first + index].reply(message)

    def fail(self, code: int, text: str) -> None:
        """Fail every call that has no response yet."""
        for call in self._calls:
            call.fail(code, text)


Propose = Callable[[UnaryCalls, int, list[bytes], int, list[str] | None], None]
"""Proposes writes, given their calls, kind, payloads, the most keys they change, and addresses."""


class _Writes:
    """Consecutive writes of one operation kind, of which all or none add data.

    A full disk refuses only writes that add data, so the others need a group of their own.
    """

    __slots__ = ("adds_data", "calls", "changes", "kind", "payloads")

    def __init__(self, kind: int, *, adds_data: bool) -> None:
        self.kind = kind
        self.adds_data = adds_data
        self.calls: list[UnaryCall] = []
        self.payloads: list[bytes] = []
        self.changes = 0


class GatheredWrites:
    """Collects writes until the member's next loop iteration, in the order of their arrival."""

    __slots__ = ("_groups", "_member", "_propose")

    def __init__(self, member: Member, propose: Propose) -> None:
        self._member = member
        self._propose = propose
        self._groups: list[_Writes] = []

    def add(
        self, call: UnaryCall, kind: int, payload: bytes, changes: int, *, adds_data: bool
    ) -> None:
        """Add a validated write that changes at most `changes` keys."""
        groups = self._groups
        is_first = not groups
        if is_first or groups[-1].kind != kind or groups[-1].adds_data != adds_data:
            groups.append(_Writes(kind, adds_data=adds_data))
        group = groups[-1]
        group.calls.append(call)
        group.payloads.append(payload)
        group.changes += changes
        if is_first:
            self._member.before_iteration(self.flush)

    def flush(self) -> None:
        """Propose the collected writes. Call it before any write that must not overtake them."""
        groups, self._groups = self._groups, []
        for group in groups:
            calls = GatheredCalls(group.calls)
            has_users = group.kind == _AS_USER
            addresses = None if has_users else [call.origin.address for call in group.calls]
            try:
                self._propose(calls, group.kind, group.payloads, group.changes, addresses)
            except Exception as cause:  # an error fails these calls, not the member
                failure = request_failed(cause)
                calls.fail(failure.code, failure.message)


ReplyKeys = Callable[[UnaryCalls, list[bytes], RpcError | None], None]
"""Responds to single-key reads once ReadIndex has succeeded or failed."""


class GatheredReads:
    """Lets many single-key reads join a ReadIndex round as one read."""

    __slots__ = ("_calls", "_keys", "_member", "_read", "_reads", "_reply")

    def __init__(self, member: Member, reply: ReplyKeys) -> None:
        self._member = member
        self._reply = reply
        self._reads = member.reads
        self._read: Callable[[RpcError | None], None] | None = None
        self._calls: list[UnaryCall] = []
        self._keys: list[bytes] = []

    def add(self, call: UnaryCall, key: bytes) -> None:
        """Add a validated read of `key`."""
        if self._read is not None and self._read is self._reads.newest:
            self._calls.append(call)
            self._keys.append(key)
            return
        self._calls, self._keys = [call], [key]
        self._read = partial(self._reply, GatheredCalls(self._calls), self._keys)
        self._member.read(self._read)
