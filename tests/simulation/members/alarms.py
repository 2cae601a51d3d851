"""Raises and disarms NOSPACE between writes, in some seeds.

The disarm is sent between a put and a range delete, and all three commit together. So the alarm
changes in the middle of a transaction that is applied in slices.
"""

from collections.abc import Callable
from random import Random

from kvstore.base.errors import SpaceExceeded
from kvstore.base.ids import MemberId
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import CallResult, Status
from tests.simulation.members.clients import Recorder
from tests.simulation.members.records import Fate

_SHARE_OF_SEEDS = 1 / 3
_RAISE = rpc_pb2.AlarmRequest(
    action=rpc_pb2.AlarmRequest.ACTIVATE, memberID=1, alarm=rpc_pb2.NOSPACE
)
_DISARM = rpc_pb2.AlarmRequest(
    action=rpc_pb2.AlarmRequest.DEACTIVATE, memberID=1, alarm=rpc_pb2.NOSPACE
)
_RETRY_S = 0.3
_LAST_ATTEMPTS = 5
_ATTEMPT_S = 10.0


class Alarms:
    """An operator who raises and disarms the alarm, one request at a time."""

    def __init__(self, seed: int, recorder: Recorder) -> None:
        self._random = Random(f"alarms {seed}")
        self._recorder = recorder
        self._cluster = recorder.cluster
        self._sim = recorder.sim
        self._rounds = 0
        self._raised: list[tuple[float, float]] = []
        """The intervals during which the alarm was certainly active."""
        self._is_certain = True
        """False once a disarm has an unknown outcome: it may take effect at any time."""
        # A cluster restored from a backup with an active alarm would refuse its puts.
        self._is_enabled = (
            self._random.random() < _SHARE_OF_SEEDS and not self._cluster.profile.has_backups
        )
        if self._is_enabled:
            self._raise_later()

    def disarm_finally(self) -> None:
        """Disarm the alarm once the cluster has healed."""
        if not self._is_enabled:
            return
        sim, machines = self._sim, self._cluster.machines.values()
        while any(machine.is_paused for machine in machines):  # it may still raise the alarm
            sim.run(sim.now + 1.0)
        sim.run(sim.now + _ATTEMPT_S)
        results: list[CallResult] = []
        for _ in range(_LAST_ATTEMPTS):
            # Prefer the leader: a learner refuses the request.
            leader = next(
                (machine.id for machine in machines if machine.is_alive and machine.leads), None
            )
            self._send(_DISARM, results.append, leader)
            sim.run(sim.now + _ATTEMPT_S)
            if isinstance(results[-1], bytes):
                return
        self._cluster.oracle.fail("convergence", f"the alarm cannot be disarmed: {results}")

    def verify(self) -> None:
        """Fail if a put succeeded while the alarm was certainly active."""
        oracle = self._cluster.oracle
        for put in self._recorder.records.operations:
            if isinstance(put.request, rpc_pb2.PutRequest) and any(
                since < put.invoked and put.returned < until for since, until in self._raised
            ):
                if put.fate is Fate.OK:
                    oracle.fail("alarm_refuses_puts", f"{put}, though NOSPACE was raised")
                if put.why == SpaceExceeded.message:
                    oracle.record("put refused by the alarm")

    def _raise_later(self) -> None:
        self._sim.after(self._random.uniform(1.0, 6.0), self._raise)

    def _raise(self) -> None:
        def done(result: CallResult) -> None:
            if isinstance(result, Status):
                self._disarm()
            else:
                self._cluster.oracle.record("alarm raised")
                self._sim.after(self._random.uniform(0.0, 1.0), self._burst, self._sim.now)

        if not self._cluster.is_quiet:
            self._send(_RAISE, done)

    def _burst(self, raised_at: float) -> None:
        """Send a put, a disarm and a delete to the leader while its followers are paused."""
        sim, profile = self._sim, self._cluster.profile
        if self._is_certain:
            self._raised.append((raised_at, sim.now))
        alive = [machine for machine in self._cluster.machines.values() if machine.is_alive]
        leader = next((machine for machine in alive if machine.leads), None)
        if leader is None or self._cluster.is_quiet:
            self._disarm()
            return
        gap_s = profile.client_delay_s[1] + profile.disk_s[1] + 2 * profile.iteration_s
        for machine in alive:
            if machine is not leader:
                machine.pause(4 * gap_s)
        self._rounds += 1
        put = rpc_pb2.PutRequest(key=b"n/put", value=b"alarm.%d" % self._rounds)
        self._recorder.submit("alarm", put, lambda _: None, member=leader.id)
        sim.after(gap_s, self._disarm, leader.id)
        sim.after(2 * gap_s, self._delete, leader.id)

    def _delete(self, member: MemberId) -> None:
        delete = rpc_pb2.DeleteRangeRequest(key=b"k/", range_end=b"k0")
        self._recorder.submit("alarm", delete, lambda _: None, member=member)

    def _disarm(self, member: MemberId | None = None) -> None:
        def done(result: CallResult) -> None:
            if isinstance(result, Status):
                self._is_certain = self._is_certain and not result.is_ambiguous
                self._sim.after(_RETRY_S, self._disarm)
            else:
                self._raise_later()

        if not self._cluster.is_quiet:
            self._send(_DISARM, done, member)

    def _send(
        self,
        request: rpc_pb2.AlarmRequest,
        done: Callable[[CallResult], None],
        member: MemberId | None = None,
    ) -> None:
        path = "/etcdserverpb.Maintenance/Alarm"
        self._recorder.send("alarm", path, request, done, member=member)
