"""In some seeds, a tenant writes against its cap, while another cap on all keys comes and goes."""

from random import Random

from kvstore.base.errors import CapExceeded
from kvstore.mvcc import decode_key_value
from kvstore.simulation.machine import Machine
from kvstore.wire.pb import rpc_pb2
from kvstore.wire.pb.rate_limits_pb2 import Cap
from tests.simulation.members.calls import CallResult
from tests.simulation.members.clients import Recorder
from tests.simulation.members.records import Operation

_SHARE_OF_SEEDS = 1 / 3
_SET = "/kvstorepb.RateLimits/SetCap"
_TENANT = Cap(prefix=b"tenant/", keys=2)
_NEVER_REACHED = 1 << 40


class CappedTenant:
    """It begins to write once the cluster version has allowed its cap."""

    def __init__(self, seed: int, recorder: Recorder) -> None:
        self._random = Random(f"caps {seed}")
        self._recorder = recorder
        self._oracle = recorder.cluster.oracle
        self._is_capped = False
        self._puts = 0
        if self._random.random() < _SHARE_OF_SEEDS:
            self._later()

    def verify(self, machines: list[Machine]) -> None:
        """Check every revision against the cap, and the members' usage against the last one."""
        if not self._is_capped:
            return
        oracle = self._oracle
        sizes: dict[bytes, int] = {}
        for revision in range(2, oracle.last_revision + 1):
            for event in oracle.history[revision].events:
                sizes[event.key] = len(event.key) + len(decode_key_value(event.key_value).value)
                if event.is_delete:
                    del sizes[event.key]
            if sum(key.startswith(_TENANT.prefix) for key in sizes) > _TENANT.keys:
                oracle.fail("caps_hold", f"revision {revision} is above the cap")
        for machine in machines:
            caps = machine.node.member.machine.caps.prefixes.by_prefix
            for prefix in sorted({_TENANT.prefix, *caps}):
                under = [size for key, size in sizes.items() if key.startswith(prefix)]
                usage = caps[prefix].keys, caps[prefix].size_bytes
                if usage != (len(under), sum(under)):
                    oracle.fail("caps_hold", f"{machine.id} counts {usage} under {prefix!r}")

    def _later(self, _: object = None) -> None:
        self._recorder.sim.after(self._random.uniform(0.1, 1.0), self._next)

    def _next(self) -> None:
        recorder, random = self._recorder, self._random
        if recorder.cluster.is_quiet:
            return
        key, draw = _TENANT.prefix + b"%d" % random.randrange(5), random.random()
        if not self._is_capped:
            recorder.send("tenant", _SET, _TENANT, self._capped)
        elif draw < 0.15:
            keys = random.choice((0, _NEVER_REACHED, _NEVER_REACHED))
            recorder.send("tenant", _SET, Cap(prefix=b"", keys=keys), self._later)
        elif draw < 0.4:
            recorder.submit("tenant", rpc_pb2.DeleteRangeRequest(key=key), self._later)
        else:
            self._puts += 1
            put = rpc_pb2.PutRequest(key=key, value=b"tenant.%d" % self._puts)
            recorder.submit("tenant", put, self._written)

    def _capped(self, result: CallResult) -> None:
        """A member that is cut off may respond before the first count step: see `_is_counted`."""
        self._is_capped = isinstance(result, bytes) and self._is_counted()
        self._later()

    def _is_counted(self) -> bool:
        caps = (
            machine.node.member.machine.caps.prefixes.by_prefix.get(_TENANT.prefix)
            for machine in self._recorder.cluster.machines.values()
            if machine.is_alive
        )
        return any(cap is not None and cap.cursor is None for cap in caps)

    def _written(self, operation: Operation) -> None:
        if operation.why.startswith(CapExceeded.message):
            self._oracle.record("put refused by a cap")
        self._later()
