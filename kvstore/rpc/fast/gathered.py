"""Calls of many connections that came at about the same time, to be answered together.

The wire hands over many calls of one client at once (`UnaryCalls`), but calls of many clients one
by one. Gathered here, each of these costs as little.
"""

from collections.abc import Callable, Mapping
from functools import partial

from kvstore.base.errors import RpcError
from kvstore.member import Member
from kvstore.member.guarded import request_failed
from kvstore.rpc.call import UnaryCall, UnaryCalls

_NO_METADATA: Mapping[str, str] = {}


class GatheredCalls:
    """`UnaryCalls` made of single calls, whose metadata has been checked."""

    __slots__ = ("_calls",)

    def __init__(self, calls: list[UnaryCall]) -> None:
        self._calls = calls

    @property
    def metadata(self) -> Mapping[str, str]:
        """Nothing: it has been checked."""
        return _NO_METADATA

    def one(self, index: int) -> UnaryCall:
        """Return one of them."""
        return self._calls[index]

    def reply_each(self, first: int, messages: list[bytes]) -> None:
        """End the calls from `first` on with OK, each with its message."""
        for index, message in enumerate(messages):
            self._calls[first + index].reply(message)

    def fail(self, code: int, text: str) -> None:
        """End all that have not been answered with a status other than OK."""
        for call in self._calls:
            call.fail(code, text)


Handle = Callable[[UnaryCalls, list[bytes]], None]
"""Serves calls of one kind together; an error that it raises is the answer of all of them."""


class Gathering:
    """Gathers calls until the member's next turn, in the order in which they came."""

    __slots__ = ("_asked", "_calls", "_groups", "_handle", "_member")

    def __init__(self, member: Member) -> None:
        self._member = member
        self._groups: list[tuple[Handle, list[UnaryCall], list[bytes]]] = []
        self._handle: Handle | None = None
        """The handler of the last group; None without groups."""
        self._calls: list[UnaryCall] = []
        self._asked: list[bytes] = []

    def add(self, handle: Handle, call: UnaryCall, asked: bytes) -> None:
        """Take a call that has passed its own checks."""
        is_first = self._handle is None
        if handle is not self._handle:
            self._handle, self._calls, self._asked = handle, [], []
            self._groups.append((handle, self._calls, self._asked))
        self._calls.append(call)
        self._asked.append(asked)
        if is_first:
            self._member.before_turn(self.hand_over)

    def hand_over(self) -> None:
        """Serve the gathered calls. Called before any work that must not overtake them."""
        if self._handle is None:
            return
        groups, self._groups, self._handle = self._groups, [], None
        for handle, calls, asked in groups:
            gathered = GatheredCalls(calls)
            try:
                handle(gathered, asked)
            except Exception as cause:  # any error ends these calls, not the turn
                failure = request_failed(cause)
                gathered.fail(failure.code, failure.message)


ReplyKeys = Callable[[UnaryCalls, list[bytes], RpcError | None], None]
"""Answers calls that each ask for a key, once the keyspace may be read or cannot be."""


class GatheredReads:
    """Lets many reads of a key each join a ReadIndex round as one read."""

    __slots__ = ("_calls", "_keys", "_member", "_read", "_reads", "_reply")

    def __init__(self, member: Member, reply: ReplyKeys) -> None:
        self._member = member
        self._reply = reply
        self._reads = member.reads
        self._read: Callable[[RpcError | None], None] | None = None
        self._calls: list[UnaryCall] = []
        self._keys: list[bytes] = []

    def add(self, call: UnaryCall, key: bytes) -> None:
        """Take a call that has passed its own checks."""
        if self._read is not None and self._read is self._reads.newest:
            self._calls.append(call)
            self._keys.append(key)
            return
        self._calls, self._keys = [call], [key]
        self._read = partial(self._reply, GatheredCalls(self._calls), self._keys)
        self._member.read(self._read)
