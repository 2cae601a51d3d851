"""The control loop of HorizontalPodAutoscalers."""

from dataclasses import dataclass

from kvstore_kube.controllers.autoscaling.behavior import History
from kvstore_kube.controllers.autoscaling.metrics import Measurement, Meter, Read
from kvstore_kube.controllers.autoscaling.replicas import TOLERANCE, NoMetric, Workload
from kvstore_kube.informer.api import ApiError, Ref, Unreachable, is_conflict
from kvstore_kube.informer.conditions import observed_generation, with_conditions
from kvstore_kube.informer.controller import Controller
from kvstore_kube.informer.discovery import Kinds, UnknownKind
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import AUTOSCALERS, PODS
from kvstore_kube.informer.store import Change, key_of
from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.accessors import condition, labels_of, namespace_of, uid_of
from kvstore_kube.kube_api.objects import JsonObject, integer_at, list_at, object_at, string_at
from kvstore_kube.kube_api.quantity import NANO, parse_quantity
from kvstore_kube.kube_api.selectors import (
    LabelSelector,
    Nothing,
    SelectorSyntaxError,
    parse_label_selector,
)
from kvstore_kube.kube_api.times import timestamp

SYNC_PERIOD_S = 15.0
_ABLE, _ACTIVE, _LIMITED, _ZERO = "AbleToScale", "ScalingActive", "ScalingLimited", "ScaledToZero"
_WAS, _COUNT = "the HPA controller was", "the desired replica count is"
_RECENT = (
    "recent recommendations were {0}er than current one, applying the {0}est recent recommendation"
)
_CONDITIONS = {
    "SucceededGetScale": (_ABLE, True, f"{_WAS} able to get the target's current scale"),
    "FailedGetScale": (_ABLE, False, f"{_WAS} unable to get the target's current scale: "),
    "SucceededRescale": (_ABLE, True, f"{_WAS} able to update the target scale to "),
    "FailedUpdateScale": (_ABLE, False, f"{_WAS} unable to update the target scale: "),
    "ReadyForNewScale": (_ABLE, True, "recommended size matches current size"),
    "ScaleUpStabilized": (_ABLE, True, _RECENT.format("low")),
    "ScaleDownStabilized": (_ABLE, True, _RECENT.format("high")),
    "ValidMetricFound": (
        _ACTIVE,
        True,
        "the HPA was able to successfully calculate a replica count from ",
    ),
    "ScalingDisabled": (
        _ACTIVE,
        False,
        "scaling is disabled since the replica count of the target is zero",
    ),
    "InvalidSelector": (_ACTIVE, False, ""),
    "AmbiguousSelector": (_ACTIVE, False, ""),
    **{
        f"FailedGet{kind}Metric": (
            _ACTIVE,
            False,
            "the HPA was unable to compute the replica count: ",
        )
        for kind in ("Resource", "ContainerResource", "Pods", "Object", "External")
    },
    "DesiredWithinRange": (_LIMITED, False, "the desired count is within the acceptable range"),
    "TooManyReplicas": (_LIMITED, True, f"{_COUNT} more than the maximum replica count"),
    "TooFewReplicas": (_LIMITED, True, f"{_COUNT} less than the minimum replica count"),
    "ScaleUpLimit": (_LIMITED, True, f"{_COUNT} increasing faster than the maximum scale rate"),
    "ScaleDownLimit": (_LIMITED, True, f"{_COUNT} decreasing faster than the maximum scale rate"),
    "ScaledToZero": (_ZERO, True, "the HPA controller scaled the workload to zero"),
    "NotScaledToZero": (_ZERO, False, "the HPA controller did not scale the workload to zero"),
}
"""By reason: the condition's type, its status, and the start of its message."""


class _Stopped(Exception):
    """A sync cannot go on. The arguments are those of `_Sync.report`."""


@dataclass(slots=True)
class _Memory:
    """What is kept of an autoscaler from one sync to the next."""

    history: History
    selector: LabelSelector
    has_scaled_to_zero: bool
    """Also in a condition; but if that write fails, the zero must not look like a user's."""


class _Sync:
    """One sync of an autoscaler, and the status that it builds."""

    def __init__(self, autoscaler: JsonObject) -> None:
        self.autoscaler = autoscaler
        self.spec = object_at(autoscaler, "spec")
        self.namespace = namespace_of(autoscaler)
        self.fields = dict(object_at(autoscaler, "status"))
        self._conditions: dict[str, JsonObject] = {}

    def report(self, reason: str, detail: object = "") -> None:
        kind, is_true, start = _CONDITIONS[reason]
        head = {"type": kind, "status": str(is_true)}
        self._conditions[kind] = head | {"reason": reason, "message": f"{start}{detail}"}

    def status(self, now: float) -> JsonObject:
        before = list_at(self.fields, "conditions")
        return self.fields | {"conditions": with_conditions(before, self._conditions.values(), now)}


class AutoscalerController(Controller):
    """Syncs each autoscaler periodically, and at once when its spec changes."""

    name = "horizontalpodautoscaling"
    workers = 5

    def __init__(self, environment: Environment, kinds: Kinds, read: Read) -> None:
        super().__init__(environment.clock)
        self._api = environment.api
        self._recorder = environment.recorder
        self._kinds = kinds
        self._read = read
        self._autoscalers = environment.informers.store(AUTOSCALERS)
        self._pods = environment.informers.store(PODS)
        self._memories: dict[str, tuple[str, _Memory]] = {}
        """By key, each with the UID of its autoscaler."""
        environment.informers.subscribe(AUTOSCALERS, self._changed)

    def _changed(self, change: Change) -> None:
        # Not for the status: each sync would start the next, before its change can be measured.
        if object_at(change.old, "spec") != object_at(change.new, "spec"):
            self.enqueue(key_of(change.object))

    def reconciled(self, key: str, error: Exception | None) -> None:
        """Schedule the next sync."""
        super().reconciled(key, error)
        if self._autoscalers.get(key) is not None:
            self.enqueue_after(key, SYNC_PERIOD_S)

    async def reconcile(self, key: str) -> None:
        """Scale the target to what the metrics ask for, and write the status."""
        if (autoscaler := self._autoscalers.get(key)) is None:
            self._memories.pop(key, None)
            return
        sync = _Sync(autoscaler)
        try:
            await self._scale(sync)
        except _Stopped as stopped:
            sync.report(*stopped.args)
        if (status := sync.status(self.clock.unix())) == autoscaler.get("status"):
            return
        try:
            await self._api.update(
                AUTOSCALERS, autoscaler | {"status": status}, subresource="status"
            )
        except (ApiError, Unreachable) as error:
            # A quick retry would scale again on the same metrics, so the next period repairs it.
            self._recorder.warning(autoscaler, "FailedUpdateStatus", str(error))

    async def _scale(self, sync: _Sync) -> None:
        target = object_at(sync.spec, "scaleTargetRef")
        try:
            ref = Ref(await self._kinds.resource_of(target), sync.namespace, target["name"])
            if not ref.resource.is_namespaced:  # the autoscaler's author has no rights out there
                raise self._warned(sync, "FailedGetScale", f"{target['kind']} is not namespaced")
            scale = await self._api.get(ref, "scale")
        except (UnknownKind, ApiError, Unreachable) as error:
            self._kinds.forget(target)
            raise self._warned(sync, "FailedGetScale", error) from error
        sync.report("SucceededGetScale")
        current = integer_at(scale, "spec", "replicas")
        sync.fields.pop("currentReplicas", None)  # the server omits a zero
        sync.fields |= {"currentReplicas": current} if current else {}
        sync.fields |= {"currentMetrics": None} | observed_generation(sync.autoscaler)
        memory = self._memory_of(sync.autoscaler, current)
        try:
            desired, why = await self._desired(sync, scale, memory)
            if desired != current:
                await self._rescale(sync, ref, scale, desired, why)
                memory.history.scaled(desired - current, self.clock.monotonic())
                memory.has_scaled_to_zero = not desired
                if release.enabled("HPAScaleToZero"):
                    sync.report("NotScaledToZero")
            sync.fields["desiredReplicas"] = desired
        finally:
            if memory.has_scaled_to_zero or condition(sync.autoscaler, _ZERO):
                sync.report("ScaledToZero" if memory.has_scaled_to_zero else "NotScaledToZero")

    def _memory_of(self, autoscaler: JsonObject, current: int) -> _Memory:
        uid, memory = self._memories.get(key_of(autoscaler), ("", None))
        if memory is None or uid != uid_of(autoscaler):
            was_at_zero = condition(autoscaler, _ZERO).get("status") == "True"
            memory = _Memory(History(current, self.clock.monotonic()), Nothing(), was_at_zero)
            self._memories[key_of(autoscaler)] = uid_of(autoscaler), memory
        memory.has_scaled_to_zero &= not current
        return memory

    async def _desired(self, sync: _Sync, scale: JsonObject, memory: _Memory) -> tuple[int, str]:
        """Return the replica count, and the reason in case it is a change."""
        current = integer_at(scale, "spec", "replicas")
        if not current and not memory.has_scaled_to_zero:
            sync.report("ScalingDisabled")
            return 0, ""
        if current > (most := integer_at(sync.spec, "maxReplicas")):
            return most, "Current number of replicas above Spec.MaxReplicas"
        if current < (least := integer_at(sync.spec, "minReplicas", default=1)):
            return least, "Current number of replicas below Spec.MinReplicas"
        selector = string_at(scale, "status", "selector")
        workload = Workload(
            replicas=current,
            observed_replicas=integer_at(scale, "status", "replicas"),
            pods=self._selected(sync, selector, memory),
            now=self.clock.unix(),
            tolerance_down=_tolerance(sync.spec, "scaleDown"),
            tolerance_up=_tolerance(sync.spec, "scaleUp"),
        )
        meter = Meter(self._read, self._kinds, workload, sync.namespace, selector)
        wanted, title, _ = await self._highest(sync, meter)
        decision = memory.history.decide(sync.spec, current, wanted, self.clock.monotonic())
        sync.report("ValidMetricFound", title)
        sync.report(decision.stabilized or "ReadyForNewScale")
        sync.report(decision.limited or "DesiredWithinRange")
        is_up = decision.replicas > current
        return decision.replicas, f"{title} above target" if is_up else "All metrics below target"

    def _selected(self, sync: _Sync, selector: str, memory: _Memory) -> list[JsonObject]:
        """Return the target's pods, unless another autoscaler has any of them."""
        if not selector:
            self._recorder.warning(sync.autoscaler, "SelectorRequired", "selector is required")
            raise _Stopped("InvalidSelector", "the HPA target's scale is missing a selector")
        try:
            memory.selector = parse_label_selector(selector)
        except SelectorSyntaxError as error:
            raise self._warned(sync, "InvalidSelector", error) from error
        pods = _matching(memory.selector, self._pods.in_namespace(sync.namespace))
        owners = [
            key
            for key in map(key_of, self._autoscalers.in_namespace(sync.namespace))
            if key in self._memories and _matching(self._memories[key][1].selector, pods)
        ]
        if len(owners) > 1:
            why = f"pods by selector {selector} are controlled by more than one HPA"
            raise self._warned(sync, "AmbiguousSelector", f"{why} (e.g. [{' '.join(owners[:2])}])")
        return pods

    async def _highest(self, sync: _Sync, meter: Meter) -> Measurement:
        """Return the metric that asks for most. While any fails, none may scale down."""
        statuses: list[JsonObject] = []
        proposals, failures = [], []
        for metric in list_at(sync.spec, "metrics"):
            try:
                proposals.append(await meter.measure(metric))
                statuses.append(proposals[-1].status)
            except NoMetric as error:
                failures.append(self._warned(sync, f"FailedGet{metric['type']}Metric", error))
                statuses.append({"type": ""})  # clients match them with the spec by position
        sync.fields["currentMetrics"] = statuses
        if failures and all(proposal.replicas < meter.workload.replicas for proposal in proposals):
            count = f"{len(failures)} invalid out of {len(statuses)}"
            why = f"invalid metrics ({count}), first error is: {failures[0].args[1]}"
            self._recorder.warning(sync.autoscaler, "FailedComputeMetricsReplicas", why)
            raise failures[0]
        return max(proposals, key=lambda proposal: proposal.replicas)

    async def _rescale(
        self, sync: _Sync, ref: Ref, scale: JsonObject, count: int, why: str
    ) -> None:
        event = f"New size: {count}; reason: {why}"
        try:
            await self._write_scale(ref, scale, count)
        except (ApiError, Unreachable) as error:
            self._recorder.warning(sync.autoscaler, "FailedRescale", f"{event}; error: {error}")
            raise _Stopped("FailedUpdateScale", error) from error
        self._recorder.normal(sync.autoscaler, "SuccessfulRescale", event)
        sync.report("SucceededRescale", count)
        sync.fields["lastScaleTime"] = timestamp(self.clock.unix())

    async def _write_scale(self, ref: Ref, scale: JsonObject, count: int, retries: int = 4) -> None:
        """Set the count. A conflict is retried unless somebody else has changed the count."""
        try:
            body = scale | {"spec": {"replicas": count}}
            await self._api.update(ref.resource, body, subresource="scale")
        except ApiError as error:
            if not is_conflict(error) or not retries:
                raise
            latest = await self._api.get(ref, "scale")
            if latest.get("spec") != scale.get("spec"):
                raise
            await self._write_scale(ref, latest, count, retries - 1)

    def _warned(self, sync: _Sync, reason: str, cause: object) -> _Stopped:
        self._recorder.warning(sync.autoscaler, reason, str(cause))
        return _Stopped(reason, cause)


def _matching(selector: LabelSelector, pods: list[JsonObject]) -> list[JsonObject]:
    return [pod for pod in pods if selector.matches(labels_of(pod))]


def _tolerance(spec: JsonObject, direction: str) -> float:
    text = string_at(spec, "behavior", direction, "tolerance")
    return parse_quantity(text).nano / NANO if text else TOLERANCE
