"""Observes the workers' requests, and begins the planned faults that they trigger."""

import asyncio
import math
from collections import Counter
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import ExitStack, asynccontextmanager
from dataclasses import replace
from functools import partial
from typing import Any

from kvstore.base.errors import Code, RequestRefused
from kvstore.base.ids import LeaseId
from kvstore.rpc.call import Method, StreamCall, StreamHandler, StreamMethod, UnaryCall, UnaryMethod
from kvstore.simulation.busy_polling import BusyPolling
from kvstore.simulation.call_sites import CallSite, CallSites
from kvstore.simulation.cluster import Cluster, DetachedCall, Undo
from kvstore.simulation.dozing import DOZING_SEED_MIN, Dozing
from kvstore.simulation.endings import Endings
from kvstore.simulation.errors import NotSimulated
from kvstore.simulation.fakes.loop import Process
from kvstore.simulation.fakes.simulator import START
from kvstore.simulation.fakes.sockets import NetworkLoop
from kvstore.simulation.faults import OF_A_WORKER, SIMULATED, Cue, Fault, Plan, PlannedFault
from kvstore.simulation.machine import Machine
from kvstore.simulation.observer import Observer
from kvstore.simulation.timeline import Entry, Kind
from kvstore.simulation.triggers import RENEWAL, Trigger
from kvstore.simulation.workers import Worker
from kvstore.wire.pb import rpc_pb2

_TIMED_OUT = (Code.UNAVAILABLE, "etcdserver: request timed out")
_COMPACTION_INTERVAL_S = 0.5
_POLL_S = 0.05
_OUTAGES = Fault.MEMBERS | Fault.POWER_CUT | Fault.KILL_API_SERVER
_READS = frozenset({"Range", "Watch", "LeaseTimeToLive", "LeaseLeases", "MemberList", "Status"})
_FATES = {
    Fault.LOSE_RESPONSE: "the response is lost",
    Fault.LOSE_REQUEST: "the request is lost",
    Fault.DELAY_REQUEST: "the request is delayed",
}

Hit = Callable[[Worker[Any] | None, str], tuple[str, str, Undo]]
"""Begins a fault, given its trigger's worker and subject. Returns the actor and text to log."""


class Injector:
    """Owns the cluster, the timeline and the faults in progress."""

    def __init__(self, loop: NetworkLoop, members: int, plan: Plan) -> None:
        self.timeline: list[Entry] = []
        self.workers: list[Worker[Any]] = []
        self.services: list[Worker[Any]] = []
        """Programs beside the members, such as an API server. Their requests trigger no faults."""
        self.hits: dict[Fault, Hit] = {}
        """The faults of `Fault.KUBERNETES`, once something that can suffer them is running."""
        self.cleanup = ExitStack()
        """Closed after the last task of the run has ended."""
        self.triggers: list[Trigger] = []
        """Every request at which a fault could have begun."""
        self.renewals: list[Trigger] = []
        """The same for lease renewals."""
        self.call_sites = CallSites(loop)
        self.fired: list[PlannedFault] = []
        self.healed_at_s = math.inf
        """When `heal` ended the faults, unless more have been possible since."""
        self.lease_ttls_s: set[int] = set()
        self.fate_of: Callable[[str, bytes], PlannedFault | None] = lambda method, request: None
        """Sees every unary request, and may choose a fault for it or raise `RequestRefused`."""
        self.cluster = Cluster(loop, members, self.log, self._intercept)
        self._observer = Observer(self.cluster.oracle, self.log, lambda: loop.time() - START)
        if plan.seed >= DOZING_SEED_MIN:
            Dozing(loop.sim, self.cluster, is_disturbed=lambda: self._outages > 0)
        self._loop = loop
        self._seed = plan.seed
        self._polling = BusyPolling()
        self._planned: dict[tuple[int, bool, int], list[PlannedFault]] = {}
        for fault in plan.faults:
            self.plan(fault)
        self._requests: Counter[tuple[int, bool]] = Counter()
        self._aimed = plan.aimed
        self._requests_at: Counter[tuple[int, CallSite]] = Counter()
        self._clock_steps: list[Undo] = []
        self._leases: dict[Worker[Any], dict[int, None]] = {}
        self._endings = Endings(loop.sim)
        self._lasting: list[Entry] = []
        """The faults with a duration, since the last `heal`."""
        self._member_faults: dict[tuple[Fault, Machine | None], list[float]] = {}
        """When each fault in progress ends."""
        self._outages = 0
        """The faults in progress that can fail anyone's request."""
        self._shields = 0
        self._heals = 0
        self._is_armed = False
        """Whether workers trigger faults, as they do from the start of one until `heal`."""

    def log(self, actor: str, text: str, *, is_fault: bool = False) -> Entry:
        """Add an entry to the timeline."""
        entry = Entry(self._loop.time() - START, actor, text, is_fault=is_fault)
        self.timeline.append(entry)
        return entry

    def heal(self) -> None:
        """End the faults in progress. No more are triggered until another worker starts."""
        self._heals += 1
        self.healed_at_s = min(self.healed_at_s, self._loop.time() - START)
        self._is_armed = False
        if any(fault.until_s is None for fault in self._lasting):
            self.log("test", "heals, which ends the faults early")
        self._lasting.clear()
        while self._clock_steps:
            self._clock_steps.pop()()
        self._endings.end_all()

    @property
    def kinds(self) -> Fault:
        """The kinds of faults that can occur in this world."""
        return SIMULATED if self.hits else SIMULATED & ~Fault.KUBERNETES

    def after_excused_time(self, action: Callable[[], None], waited_s: float = 0.0) -> None:
        """Call `action` after the planned faults, their backoff, and the leases they orphan."""
        ttl_s = max(self.lease_ttls_s, default=0)
        excused_s = sum(fault.duration_s + ttl_s for fault in self.fired) + self.backoff_s
        if excused_s > waited_s:
            self._loop.sim.after(excused_s - waited_s, self.after_excused_time, action, excused_s)
        else:
            action()

    @property
    def backoff_s(self) -> float:
        """How long a correct program may wait after the planned faults, before it retries.

        A backoff that doubles is as long as the time for which the attempts have failed.
        """
        return sum(fault.duration_s for fault in self.fired)

    @property
    def has_faults(self) -> bool:
        """Whether a fault is in progress."""
        return bool(self._endings)

    @asynccontextmanager
    async def shielded(self) -> AsyncIterator[None]:
        """Wait until no server is down or cut off, and postpone such faults during the block."""
        while self._outages:  # noqa: ASYNC110  # polling virtual time costs nothing
            await asyncio.sleep(_POLL_S)
        self._shields += 1
        try:
            yield
        finally:
            self._shields -= 1

    # --- triggers

    def plan(self, fault: PlannedFault) -> None:
        """Add a fault to the plan."""
        self._planned.setdefault((fault.worker, fault.at_renewal, fault.request), []).append(fault)

    def arm(self) -> None:
        """Let the requests of all workers trigger faults."""
        self._is_armed = True
        self.healed_at_s = math.inf

    def add_worker(self, worker: Worker[Any]) -> None:
        """Number a new worker, and `arm`."""
        self.workers.append(worker)
        self.arm()
        for fault in self._planned.get((len(self.workers), False, 0), ()):
            if fault.kind not in Fault.REQUESTS:
                self._loop.sim.after(fault.delay_s, self._fire, fault, None, "", self._heals)

    def request_arrived(  # noqa: PLR0913  # keyword-only options
        self,
        sender: Process,
        text: str,
        *,
        is_write: bool,
        member: Machine | None = None,
        subject: str = "",
        request: bytes | None = None,
    ) -> tuple[Entry, PlannedFault | None]:
        """Count a request. Return its entry, and the fault that the request itself suffers.

        `subject` is what the request is about, for the `hits` that it triggers.
        """
        site = self.call_sites.of(sender, text.partition(" ")[0], request)
        if not (number := self._armed_number(sender)):
            entry = self.log(sender.name, text)
            entry.site = site
            entry.is_background = any(sender in each.incarnations for each in self.services)
            return entry, None
        count = self._count(number, is_renewal=False)
        entry = self.log(f"{sender.name}.{count}", text)
        entry.site = site
        self.triggers.append(Trigger(number, count, is_write, entry.at_s, site, entry))
        if request is not None:
            self._end_if_polling(sender, self.triggers[-1], request)
        return entry, self._trigger(self.triggers[-1], entry.actor, member, subject)

    def _end_if_polling(self, sender: Process, trigger: Trigger, request: bytes) -> None:
        if self.has_faults:
            self._polling.reset()
        # It may be waiting for a lease to expire, or for another worker to wake up.
        timeouts_s = (max(worker.process.timeouts_s, default=0) for worker in self.workers)
        wait_s = max(*timeouts_s, *self.lease_ttls_s, 0)
        revision = self.cluster.oracle.last_revision
        if complaint := self._polling.complaint(trigger, request, revision, wait_s):
            plan = Plan(self._seed, tuple(self.fired))
            self._loop.failed(NotSimulated(f"with the plan '{plan}', {sender.name} {complaint}"))

    def requests_of(self, worker: int) -> int:
        """Return the number of a worker's latest request."""
        return self._requests[worker, False]

    def _armed_number(self, sender: Process) -> int:
        """Return the number of the worker that a process is, or 0 if it triggers no faults."""
        workers = self.workers if self._is_armed else ()
        return next((n for n, worker in enumerate(workers, 1) if sender in worker.incarnations), 0)

    def _count(self, worker: int, *, is_renewal: bool) -> int:
        self._requests[worker, is_renewal] += 1
        return self._requests[worker, is_renewal]

    def _trigger(
        self, trigger: Trigger, actor: str, member: Machine | None, subject: str
    ) -> PlannedFault | None:
        """Begin the faults that are planned at a request. Return the one that it suffers itself."""
        self._endings.request_arrived(trigger)
        self._requests_at[trigger.worker, trigger.site] += 1
        for site, fault in self._aimed:
            count = self._requests_at[fault.worker, trigger.site]
            if (site, fault.worker, fault.request) == (trigger.site, trigger.worker, count):
                self.plan(replace(fault, request=trigger.request))
        fate = None
        for fault in self._planned.get((trigger.worker, trigger.is_renewal, trigger.request), ()):
            if fault.kind not in Fault.REQUESTS:
                self._loop.sim.after(fault.delay_s, self._fire, fault, member, subject, self._heals)
            elif fate is None:
                fate = fault
                self.fired.append(fault)
                is_late = fault.kind is Fault.DELAY_REQUEST
                late = f" by {fault.duration_s:g} s past its timeout" if is_late else ""
                if fault.until:
                    late = ("" if is_late else ", with no error") + _lasting(
                        fault.duration_s, fault.until
                    )
                what = "in a lease renewal, " if trigger.is_renewal else ""
                self.log(actor, what + _FATES[fault.kind] + late, is_fault=True)
        return fate

    def _fire(self, fault: PlannedFault, member: Machine | None, subject: str, heals: int) -> None:
        if self._shields and fault.kind in _OUTAGES:
            self._loop.sim.after(_POLL_S, self._fire, fault, member, subject, heals)
        elif (
            heals == self._heals and fault.kind in self.kinds and fault.target <= len(self.workers)
        ):
            self.fired.append(fault)
            worker = self.workers[fault.target - 1]
            member = None if fault.hits_leader else member
            self.begin(fault.kind, fault.duration_s, worker, member, subject, until=fault.until)

    # --- faults

    def begin(  # noqa: PLR0913  # a keyword-only option
        self,
        kind: Fault,
        duration_s: float,
        worker: Worker[Any] | None,
        member: Machine | None,
        subject: str = "",
        *,
        until: Cue | None = None,
    ) -> None:
        """Begin a fault of a worker or of the cluster. Without `member`, it hits the leader."""
        if kind in Fault.CLOCKS:
            assert worker is not None
            by_s = duration_s if kind is Fault.CLOCK_AHEAD else -duration_s
            self._clock_steps.append(worker.step_clock(by_s))
            actor, text, undo = worker.name, f"has its wall clock stepped by {by_s:+g} s", None
        elif kind in OF_A_WORKER:
            assert worker is not None
            actor = worker.name
            text, undo = self._hit_worker(kind, worker)
        elif kind in Fault.MEMBERS:
            member = member or self.cluster.leader or self.cluster.machines[0]
            actor = f"m{member.id}"
            ends = self._member_faults.setdefault((kind, member), [])
            longest_s = max([duration_s, *(end - self._loop.time() for end in ends)])
            text, undo = self._hit_member(kind, member, longest_s)
            if kind is not Fault.PARTITION:  # which the cluster counts itself
                undo = self._last_of(ends, duration_s, undo)
        elif kind in Fault.KUBERNETES:
            actor, text, undo = self.hits[kind](worker, subject)
        elif kind is Fault.POWER_CUT:
            ends = self._member_faults.setdefault((kind, None), [])
            actor, text = "cluster", "loses power"
            undo = self._last_of(ends, duration_s, self.cluster.cut_power())
        else:
            actor, text, undo = "cluster", "compacts its history", self._compact_repeatedly()
        if undo is not None:
            self.after(duration_s, self._outage(undo) if kind in _OUTAGES else undo, until)
            text += _lasting(duration_s, until)
        fault = self.log(actor, text, is_fault=True)
        if undo is not None:
            self._lasting.append(fault)
            self.after(duration_s, self._observer.fault_began(fault), until)
            if until is not None:
                self.after(duration_s, partial(self._log_end, fault), until)

    def after(self, delay_s: float, undo: Undo, until: Cue | None = None) -> None:
        """Call `undo` after `delay_s`, or earlier at `until` or if all faults are healed."""
        self._endings.add(delay_s, undo, until)

    def _log_end(self, fault: Entry) -> None:
        self.log(fault.actor, f"is rid of the fault from {fault.at_s:.3f}").kind = Kind.RECOVERY

    def _last_of(self, ends: list[float], duration_s: float, undo: Undo) -> Undo:
        """Return an `undo` that has an effect only if no overlapping fault remains."""
        ends.append(end_at := self._loop.time() + duration_s)

        def end() -> None:
            ends.remove(end_at)
            if not ends:
                undo()

        return end

    def _outage(self, undo: Undo) -> Undo:
        self._outages += 1

        def end() -> None:
            self._outages -= 1
            undo()

        return end

    def _hit_worker(self, kind: Fault, worker: Worker[Any]) -> tuple[str, Undo | None]:
        if kind is Fault.PAUSE_WORKER:
            return "is paused", worker.pause()
        if kind is Fault.DISCONNECT_WORKER:
            return "is disconnected", worker.disconnect()
        if kind is Fault.DROP_CONNECTIONS:
            worker.drop_connections()
            return "has its connections dropped silently", None
        if kind is Fault.KILL_WORKER:
            restart = worker.kill()
            return ("is killed", None) if worker.is_done else ("is killed, and down", restart)
        leases = self._leases.pop(worker, {})
        for lease in leases:
            self.cluster.administer("Lease/LeaseRevoke", rpc_pb2.LeaseRevokeRequest(ID=lease))
        return f"loses its leases: {', '.join(f'{each:x}' for each in leases) or 'none'}", None

    def _hit_member(self, kind: Fault, member: Machine, duration_s: float) -> tuple[str, Undo]:
        if kind is Fault.KILL_MEMBER:
            return "is killed, and down", self.cluster.kill(member)
        if kind is Fault.PARTITION:
            return "is cut off from its peers", self.cluster.partition(member)
        if kind is Fault.PAUSE_MEMBER:
            return "is paused", self.cluster.pause(member, duration_s)
        return "cannot sync its disk", self.cluster.hold_disk(member, duration_s)

    def _compact_repeatedly(self) -> Undo:
        compacted, is_over = 0, False

        def compact() -> None:
            nonlocal compacted
            if is_over:
                return
            if (revision := self.cluster.oracle.last_revision) > compacted:
                compacted = revision
                self.cluster.administer("KV/Compact", rpc_pb2.CompactionRequest(revision=revision))
            self._loop.sim.after(_COMPACTION_INTERVAL_S, compact)

        def stop() -> None:
            nonlocal is_over
            is_over = True

        compact()
        return stop

    # --- the members' methods

    def _intercept(self, sender: Process, member: Machine) -> Mapping[str, Method]:
        methods: dict[str, Method] = {}
        is_service = any(sender in each.incarnations for each in self.services)
        served = (
            member.methods if is_service else self._observer.observed(sender.name, member.methods)
        )
        for path, method in served.items():
            if isinstance(method, UnaryMethod):
                methods[path] = UnaryMethod(partial(self._handle, sender, member, path, method))
            elif path.endswith("/Watch"):
                methods[path] = StreamMethod(partial(self._open_watch, sender, member, method))
            elif path.endswith("/LeaseKeepAlive"):
                methods[path] = StreamMethod(partial(self._open_renewals, sender, member, method))
            else:
                methods[path] = method
        return methods

    def _handle(  # noqa: PLR0913, PLR0917
        self,
        sender: Process,
        member: Machine,
        path: str,
        method: UnaryMethod,
        call: UnaryCall,
        request: bytes,
    ) -> None:
        name = path.rpartition("/")[2]
        entry, fate = self.request_arrived(
            sender, name, is_write=name not in _READS, member=member, request=request
        )
        entry.request = request
        try:
            fate = self.fate_of(name, request) or fate
        except RequestRefused as refusal:
            entry.result = refusal.message
            call.fail(refusal.code, refusal.message)
            return

        def done(result: bytes | tuple[int, str]) -> None:
            entry.result = result if isinstance(result, bytes) else result[1]
            entry.until_s = self._loop.time() - START
            if isinstance(result, bytes):
                self._track_leases(sender, name, request, result)
            if fate is None:
                call.reply(result) if isinstance(result, bytes) else call.fail(*result)
            elif fate.kind is Fault.LOSE_RESPONSE:
                time_out_after(fate)

        def time_out_after(fault: PlannedFault) -> None:
            self.after(
                fault.duration_s, partial(member.post, 0.0, call.fail, *_TIMED_OUT), fault.until
            )

        def arrive() -> None:
            self.log("cluster", f"gets the delayed request {entry.actor}").kind = Kind.ARRIVAL
            self.cluster.send(path, request, observed)

        observed = DetachedCall(done, dict(call.metadata))
        observed.origin = call.origin
        if fate is None or fate.kind is Fault.LOSE_RESPONSE:
            method.handle(observed if fate else _Following(call, done), request)
        elif fate.kind is Fault.DELAY_REQUEST:
            call.fail(*_TIMED_OUT)
            self.after(fate.duration_s, arrive, fate.until)
        else:
            time_out_after(fate)

    def _track_leases(self, sender: Process, method: str, request: bytes, response: bytes) -> None:
        if method == "LeaseGrant":
            granted = rpc_pb2.LeaseGrantResponse.FromString(response)
            if not any(sender in service.incarnations for service in self.services):
                self.lease_ttls_s.add(granted.TTL)
            for worker in self.workers:
                if sender is worker.process:
                    self._leases.setdefault(worker, {})[granted.ID] = None
        elif method == "LeaseRevoke":
            for leases in self._leases.values():
                leases.pop(rpc_pb2.LeaseRevokeRequest.FromString(request).ID, None)

    def _open_watch(
        self, sender: Process, member: Machine, method: StreamMethod, call: StreamCall
    ) -> StreamHandler:
        def admits(request: bytes) -> bool:
            if not rpc_pb2.WatchRequest.FromString(request).HasField("create_request"):
                return True
            entry, fate = self.request_arrived(
                sender, "Watch", is_write=False, member=member, request=request
            )
            entry.request = request
            if fate is not None:
                self.after(fate.duration_s, partial(member.post, 0.0, end), fate.until)
            return fate is None

        def end() -> None:
            if call.is_open:
                call.finish(*_TIMED_OUT)
                handler.closed()

        handler = method.open(call)
        return _Filtered(handler, admits)

    def _open_renewals(
        self, sender: Process, member: Machine, method: StreamMethod, call: StreamCall
    ) -> StreamHandler:
        is_broken = False

        def admits(request: bytes) -> bool:
            nonlocal is_broken
            if is_broken or not (number := self._armed_number(sender)):
                return not is_broken
            site = self.call_sites.of(sender, RENEWAL, request)
            count = self._count(number, is_renewal=True)
            trigger = Trigger(number, count, False, self._loop.time() - START, site, None)  # noqa: FBT003
            self.renewals.append(trigger)
            if (fate := self._trigger(trigger, f"{sender.name}.r{count}", member, "")) is None:
                return True
            is_broken, is_delayed = True, fate.kind is Fault.DELAY_REQUEST
            if fate.kind is not Fault.LOSE_REQUEST:
                self.after(fate.duration_s * is_delayed, partial(self._renew, request), fate.until)
            self.after(
                fate.duration_s * (not is_delayed), partial(member.post, 0.0, end), fate.until
            )
            return False

        def end() -> None:
            if call.is_open:
                call.finish(*_TIMED_OUT)
                handler.closed()

        handler = method.open(call)
        return _Filtered(handler, admits, is_stuck=lambda: is_broken)

    def _renew(self, request: bytes) -> None:
        """Renew a lease without telling its holder."""
        lease = LeaseId(rpc_pb2.LeaseKeepAliveRequest.FromString(request).ID)
        if (leader := self.cluster.leader) is not None:
            leader.post(
                0.0, leader.node.keeper.renew, lease, partial(self._observer.renewed_unseen, lease)
            )


def _lasting(duration_s: float, until: Cue | None) -> str:
    if until is not None:
        return f" until request {until}, at most for {duration_s:g} s"
    return f" for {duration_s:g} s" if duration_s else " for an instant"


class _Following(DetachedCall):
    """A call that is open as long as the client's is, so that a queued lock request can end."""

    def __init__(self, call: UnaryCall, done: Callable[[bytes | tuple[int, str]], None]) -> None:
        super().__init__(done, call.metadata)
        self.origin = call.origin
        self._call = call

    @property
    def is_open(self) -> bool:  # type: ignore[override]
        return self._call.is_open


class _Filtered:
    """A stream's handler that gets only the admitted messages."""

    def __init__(
        self,
        handler: StreamHandler,
        admits: Callable[[bytes], bool],
        is_stuck: Callable[[], bool] = lambda: False,
    ) -> None:
        self._is_stuck = is_stuck
        self._handler = handler
        self._admits = admits

    def message_received(self, message: bytes) -> None:
        if self._admits(message):
            self._handler.message_received(message)

    def half_closed(self) -> None:
        if not self._is_stuck():  # or the stream would end as if all had been answered
            self._handler.half_closed()

    def drained(self) -> None:
        self._handler.drained()

    def closed(self) -> None:
        self._handler.closed()
