"""Lock service clients that contend for one lock, verified by `kvstore.check`."""

from kvstore.base.errors import Code
from kvstore.check import History, Outcome
from kvstore.check import Operation as CheckedOperation
from kvstore.check.json_value import Fields
from kvstore.check.locks import check_locks
from kvstore.check.verdict import Verdict
from kvstore.simulation.oracle import Oracle
from kvstore.wire.pb import rpc_pb2, v3lock_pb2
from tests.simulation.members.calls import REFUSED_CONNECTION, CallResult, Status
from tests.simulation.members.clients import Recorder

LOCK_PREFIX = b"q/"
_NAME = LOCK_PREFIX + b"mutex"


class LockRecords:
    """The operations of all lock clients, in the checker's format."""

    def __init__(self) -> None:
        self._operations: list[CheckedOperation] = []

    def record(  # noqa: PLR0913
        self,
        client: str,
        kind: str,
        arguments: Fields,
        *,
        invoked: float,
        returned: float,
        reply: CallResult,
        result: Fields,
    ) -> None:
        """Record one operation. `result` is used only if it succeeded."""
        outcome = Outcome.OK
        if isinstance(reply, Status):
            # Like etcd's, the service reports a failure partway through with code Unknown.
            is_refused = reply.text == REFUSED_CONNECTION
            outcome = Outcome.REFUSED if is_refused else Outcome.UNKNOWN
        self._operations.append(
            CheckedOperation(
                index=len(self._operations),
                client=client,
                kind=kind,
                arguments=arguments,
                invoked=invoked,
                returned=returned,
                outcome=outcome,
                result=result if outcome is Outcome.OK else None,
            )
        )

    def verify(self, oracle: Oracle) -> None:
        """Fail if two clients held the lock concurrently, or a fencing token decreased."""
        finding = check_locks(History(operations=tuple(self._operations)))
        if finding.verdict is not Verdict.HOLDS:
            oracle.fail("lock_safety", finding.summary)


class LockClient:
    """Takes the lock, holds it for a while, then releases it or lets its lease expire."""

    def __init__(self, name: str, recorder: Recorder, records: LockRecords) -> None:
        self._name = name
        self._recorder = recorder
        self._records = records
        self._cluster = recorder.cluster
        self._sim = recorder.sim
        self._rng = recorder.sim.rng
        self._lease = 0
        self._again_soon()

    def _again_soon(self) -> None:
        self._sim.after(self._rng.uniform(0.1, 2.0), self._grant)

    def _grant(self) -> None:
        if self._cluster.is_quiet:
            return
        self._lease = self._rng.getrandbits(40) + 1
        request = rpc_pb2.LeaseGrantRequest(ID=self._lease, TTL=self._rng.choice((2, 5)))
        invoked = self._sim.now

        def granted(reply: CallResult) -> None:
            ttl = 0.0
            if not isinstance(reply, Status):
                # The member's clock may run fast.
                drift = self._cluster.profile.drift
                ttl = rpc_pb2.LeaseGrantResponse.FromString(reply).TTL / (1 + drift)
            self._record("grant", {"id": self._lease}, invoked, reply, {"ttl": ttl})
            if isinstance(reply, Status):
                self._again_soon()
            else:
                self._lock()

        self._recorder.send(self._name, "/etcdserverpb.Lease/LeaseGrant", request, granted)

    def _lock(self) -> None:
        request = v3lock_pb2.LockRequest(name=_NAME, lease=self._lease)
        arguments = {"name": _NAME.decode(), "lease": self._lease}
        invoked = self._sim.now

        def locked(reply: CallResult) -> None:
            if isinstance(reply, Status):
                is_over = reply.code is Code.UNKNOWN  # the lease expired during the wait
                self._record("lock", arguments, invoked, reply, {})
                self._cluster.oracle.record("lock not taken" if is_over else "lock outcome unknown")
                self._again_soon()
                return
            response = v3lock_pb2.LockResponse.FromString(reply)
            key = response.key.decode()
            result = {"key": key, "revision": response.header.revision}
            self._record("lock", arguments, invoked, reply, result)
            self._cluster.oracle.record("lock taken")
            self._sim.after(self._rng.choice((0.0, 0.5, 4.0)), self._let_go, key)

        self._recorder.send(self._name, "/v3lockpb.Lock/Lock", request, locked)

    def _let_go(self, key: str) -> None:
        if self._cluster.is_quiet or self._rng.random() < 0.3:
            self._again_soon()  # like a crashed client: the lease must expire
            return
        invoked = self._sim.now

        def unlocked(reply: CallResult) -> None:
            self._record("unlock", {"key": key}, invoked, reply, {})
            self._again_soon()

        request = v3lock_pb2.UnlockRequest(key=key.encode())
        self._recorder.send(self._name, "/v3lockpb.Lock/Unlock", request, unlocked)

    def _record(
        self, kind: str, arguments: Fields, invoked: float, reply: CallResult, result: Fields
    ) -> None:
        self._records.record(
            self._name,
            kind,
            arguments,
            invoked=invoked,
            returned=self._sim.now,
            reply=reply,
            result=result,
        )
