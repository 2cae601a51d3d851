"""Tracks long-lived streams, so that the member can close them when it cannot serve them."""

from collections.abc import Callable
from typing import Final

from kvstore.base.errors import MemberNotReady, NoLeader, RpcError, Stopped
from kvstore.member.failures import deliver_result
from kvstore.rpc.call import StreamCall
from kvstore.rpc.pipeline import MemberStatus

_ELECTIONS_WITHOUT_LEADER = 3
RETRYING_CLIENT: Final = "client-api-version"
"""Sent as metadata by etcd's Go client, and by our own client if it has several endpoints."""

FailStream = Callable[[RpcError], None]
"""Closes a stream with the error's status; later calls do nothing."""

RegisterStream = Callable[[StreamCall, FailStream], Callable[[], None]]
"""Registers a new stream, and returns the function that unregisters it."""


class StreamRegistry:
    """The open streams of one member; implements `RegisterStream`."""

    def __init__(self, member: MemberStatus, *, election_timeout_s: float) -> None:
        self._member = member
        self._no_leader_timeout_s = _ELECTIONS_WITHOUT_LEADER * election_timeout_s
        self._open: dict[FailStream, bool] = {}
        """Every open stream, and whether it requires a leader."""
        self._resumable: dict[FailStream, None] = {}

    def __call__(self, call: StreamCall, fail: FailStream) -> Callable[[], None]:
        """Register a new stream."""
        self._open[fail] = call.metadata.get("hasleader") == "true"
        return lambda: self._unregister(fail)

    def resumable(self, call: StreamCall, fail: FailStream) -> Callable[[], None]:
        """Register a watch or a keep-alive, which a client that retries opens again if it fails."""
        unregister = self(call, fail)
        if RETRYING_CLIENT in call.metadata:
            self._resumable[fail] = None
        return unregister

    def send_on(self) -> None:
        """Fail the streams that their clients will resume on another member."""
        for fail in list(self._resumable):
            deliver_result(fail, MemberNotReady())

    def tick(self) -> None:
        """Fail the streams that require a leader if there has been none for too long."""
        if self._member.seconds_without_leader() >= self._no_leader_timeout_s:
            for fail in [fail for fail, needs_leader in self._open.items() if needs_leader]:
                deliver_result(fail, NoLeader())

    def stop(self) -> None:
        """Fail every stream because this member is stopping."""
        for fail in list(self._open):
            deliver_result(fail, Stopped())

    def _unregister(self, fail: FailStream) -> None:
        self._open.pop(fail, None)
        self._resumable.pop(fail, None)


class StreamLifecycle:
    """Keeps a stream registered while it is open, and runs its handler's cleanup exactly once."""

    def __init__(
        self, call: StreamCall, register: RegisterStream, cleanup: Callable[[], None]
    ) -> None:
        self.is_open = True
        self._call = call
        self._cleanup: Callable[[], None] = cleanup
        self._unregister: Callable[[], None] = register(call, self.fail)

    def finish(self) -> None:
        """Close the stream with status OK."""
        if self.is_open:
            self.close()
            self._call.finish()

    def fail(self, error: RpcError) -> None:
        """Close the stream with the error's status."""
        if self.is_open:
            self.close()
            self._call.finish(error.code, error.message)

    def close(self) -> None:
        """Clean up and unregister without sending a status. Idempotent."""
        if not self.is_open:
            return
        self.is_open = False
        cleanup, unregister = self._cleanup, self._unregister
        self._cleanup = self._unregister = _nothing  # break the reference cycles
        cleanup()
        unregister()


def _nothing() -> None:
    pass
