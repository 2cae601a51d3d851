"""The HorizontalPodAutoscaler controller, on a fake API server with fake metrics APIs."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import pytest

from kvstore_kube.controllers.autoscaling.autoscaler import SYNC_PERIOD_S, AutoscalerController
from kvstore_kube.controllers.autoscaling.behavior import History
from kvstore_kube.informer.api import Ref
from kvstore_kube.informer.discovery import Kinds
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import AUTOSCALERS, DEPLOYMENTS, NAMESPACES, PODS
from kvstore_kube.kube_api import errors
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.kube_api.times import timestamp
from tests.support.controllers.world import World

HALF = {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}}
CPU = {"type": "Resource", "resource": HALF}
TEN_EACH, TEN = {"type": "AverageValue", "averageValue": "10"}, {"type": "Value", "value": "10"}
QUEUE = {"type": "External", "external": {"metric": {"name": "queue"}, "target": TEN_EACH}}
TARGET = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
USAGE = "pods?labelSelector=app%3Dweb"


def rules(*policies: tuple[str, int], window_s: int = 0, **more: str) -> JsonObject:
    listed = [{"type": kind, "value": value, "periodSeconds": 60} for kind, value in policies]
    return {"stabilizationWindowSeconds": window_s, "policies": listed, **more}


FREE = {"scaleUp": rules(("Pods", 100)), "scaleDown": rules(("Pods", 100))}


class Lab(World):
    """One Deployment, of which only the scale exists. It is also the controller's API client."""

    def __init__(self) -> None:
        self.replicas = 1
        self.metrics: dict[str, list[JsonObject]] = {USAGE: []}
        self.failures: dict[str, list[errors.ApiError]] = {"scale": [], "status": []}
        super().__init__(self._controllers)

    def _controllers(self, environment: Environment) -> list[AutoscalerController]:
        async def discover() -> list[Resource]:
            return [DEPLOYMENTS, NAMESPACES]

        api: Any = self
        return [AutoscalerController(replace(environment, api=api), Kinds(discover), self.read)]

    async def read(self, path: str) -> JsonObject:
        if not (rest := path.partition("/v9/namespaces/default/")[2].rstrip("?")):
            return {"preferredVersion": {"version": "v9"}}
        if rest not in self.metrics:
            raise errors.resource_not_found()
        return {"items": self.metrics[rest]}

    async def get(self, ref: Ref, _: str) -> JsonObject:
        if ref.name != "web":
            raise errors.not_found("deployments", "apps", ref.name)
        count = {"replicas": self.replicas}
        return {"spec": count, "status": count | {"selector": "app=web"}}

    async def update(self, resource: Resource, body: JsonObject, *, subresource: str) -> None:
        if self.failures[subresource]:
            raise self.failures[subresource].pop()
        if subresource == "scale":
            self.replicas = body["spec"]["replicas"]
        else:
            await self.api.update(resource, body, subresource=subresource)

    def pods(self, text: str, *, requests: str = "cpu") -> None:
        """Add pods that request 100m: each word is a usage or `-`, and optionally `:STATE`."""
        now, self.replicas = self.clock.unix(), len(text.split())
        for number, word in enumerate(text.split()):
            used, _, state = word.partition(":")
            since = timestamp(now - (5 if state == "new" else 1000))
            ready = {
                "type": "Ready",
                "status": str(state != "unready"),
                "lastTransitionTime": since,
            }
            phase = state if state.istitle() else "Running"
            metadata = {"name": f"p{number}", "namespace": "default", "labels": {"app": "web"}}
            spec = {"containers": [{"name": "c", "resources": {"requests": {requests: "100m"}}}]}
            status = {"phase": phase, "startTime": since, "conditions": [ready]}
            self.api.put(PODS, {"metadata": metadata, "spec": spec, "status": status})
            usage = [] if used == "-" else [{"name": "c", "usage": {"cpu": f"{used}m"}}]
            window = {"timestamp": timestamp(now), "window": "15s"}
            self.metrics[USAGE].append({"metadata": metadata, "containers": usage} | window)

    def autoscale(self, *metrics: JsonObject, name: str = "a", **spec: Any) -> int:
        usual = {"scaleTargetRef": TARGET, "maxReplicas": 20, "behavior": FREE}
        spec = usual | {"metrics": list(metrics or [CPU])} | spec
        self.api.put(
            AUTOSCALERS, {"metadata": {"name": name, "namespace": "default"}, "spec": spec}
        )
        return self.after(0)

    def after(self, seconds: float = SYNC_PERIOD_S) -> int:
        self.elapse(seconds)
        self.settle(within_s=1)
        return self.replicas

    @property
    def status(self) -> Any:
        return self.api.objects(AUTOSCALERS)[0]["status"]

    @property
    def reasons(self) -> dict[str, str]:
        return {
            condition["reason"]: condition["message"] for condition in self.status["conditions"]
        }


@pytest.fixture
def lab() -> Iterator[Lab]:
    with Lab() as made:
        yield made


@pytest.mark.parametrize(
    ("pods", "replicas"),
    [
        ("100 100", 4),
        ("10 10 10 10", 1),
        ("55 55", 2),  # within the tolerance
        ("56 56", 3),
        ("200 -", 4),  # an unmeasured pod counts as idle on the way up
        ("70 - -", 3),  # which must not turn into scaling down
        ("5 5 5 -", 3),  # and as using its request on the way down
        ("100 900:new", 2),
        ("100 900:unready", 2),
        ("100 -:Pending", 2),
        ("10 10 900:new", 1),
        ("100 100 900:Failed", 4),
    ],
)
def test_the_count_follows_the_usage_of_ready_pods(lab: Lab, pods: str, replicas: int) -> None:
    lab.pods(pods)
    assert lab.autoscale() == replicas


def test_a_change_is_reported_and_the_next_waits_for_the_period(lab: Lab) -> None:
    lab.pods("500")
    assert lab.autoscale(behavior=None) == 4
    assert {"SucceededRescale", "ValidMetricFound", "ScaleUpLimit"} <= lab.reasons.keys()
    current = {"averageUtilization": 500, "averageValue": "500m"}
    assert lab.status["currentMetrics"] == [CPU | {"resource": {"name": "cpu", "current": current}}]
    why = "New size: 4; reason: cpu resource utilization (percentage of request) above target"
    assert lab.recorder.events == [("a", "SuccessfulRescale", why)]
    assert [lab.after(), lab.after(), lab.after()] == [8, 10, 10]
    version = lab.api.version
    lab.after()
    assert lab.api.version == version, "an unchanged status is not written"


def test_scaling_down_waits_five_minutes_from_the_controllers_start(lab: Lab) -> None:
    lab.pods("1 1 1")
    assert [lab.autoscale(behavior=None), lab.after(200)] == [3, 3]
    assert "ScaleDownStabilized" in lab.reasons
    lab.restart()
    assert [lab.after(0), lab.after(290), lab.after()] == [3, 3, 1]


def test_the_tolerance_can_be_set(lab: Lab) -> None:
    lab.pods("53 53")
    assert lab.autoscale(behavior=FREE | {"scaleUp": rules(("Pods", 9), tolerance="10m")}) == 3


@pytest.mark.parametrize(
    ("kind", "source", "path", "replicas"),
    [
        ("Pods", {"target": TEN_EACH}, "pods/*/m?labelSelector=app%3Dweb&metricLabelSelector", 5),
        (
            "Object",
            {"target": TEN, "describedObject": TARGET},
            "deployments.apps/web/m?metricLabelSelector",
            6,
        ),
        (
            "Object",
            {"target": TEN_EACH, "describedObject": {"kind": "Namespace", "name": "other"}},
            "metrics/m?metricLabelSelector",
            3,
        ),
        ("External", {"target": TEN}, "m?labelSelector", 10),
        ("External", {"target": TEN_EACH}, "m?labelSelector", 5),
    ],
)
def test_metrics_come_from_adapters(
    lab: Lab, kind: str, source: JsonObject, path: str, replicas: int
) -> None:
    lab.pods("0 0")
    lab.metrics[f"{path}=a%3Db"] = [
        {"describedObject": {"name": name}, "value": value}
        for name, value in (("p0", "30"), ("p1", "20"))
    ]
    metric = {"name": "m", "selector": {"matchLabels": {"a": "b"}}}
    assert lab.autoscale({"type": kind, kind.lower(): source | {"metric": metric}}) == replicas


def test_a_container_metric_ignores_other_containers(lab: Lab) -> None:
    lab.pods("100")
    lab.metrics[USAGE][0]["containers"].append({"name": "other", "usage": {"cpu": "9"}})
    metric = {"type": "ContainerResource", "containerResource": HALF | {"container": "c"}}
    assert lab.autoscale(metric) == 2


@pytest.mark.parametrize("items", [[], [{"value": "much"}], [{}], [7]])
@pytest.mark.parametrize(("pods", "replicas"), [("1 1", 2), ("100 100", 4)])
def test_a_failing_metric_lets_the_others_scale_only_up(
    lab: Lab, items: Any, pods: str, replicas: int
) -> None:
    lab.pods(pods)
    lab.metrics["queue"] = items
    assert lab.autoscale(QUEUE, CPU) == replicas
    assert lab.recorder.events[0][1] == "FailedGetExternalMetric"
    assert [metric["type"] for metric in lab.status["currentMetrics"]] == ["", "Resource"]


def test_a_missing_request_is_named(lab: Lab) -> None:
    lab.pods("100", requests="memory")
    lab.autoscale()
    assert "request for cpu in container c of Pod p0" in lab.reasons["FailedGetResourceMetric"]


@pytest.mark.parametrize(
    "wrong", [{"name": "gone"}, {"kind": "Unknown"}, {"apiVersion": "v1", "kind": "Namespace"}]
)
def test_a_wrong_target_is_reported(lab: Lab, wrong: JsonObject) -> None:
    lab.autoscale(scaleTargetRef=TARGET | wrong)
    assert list(lab.reasons) == ["FailedGetScale"]


@pytest.mark.parametrize(("before", "after"), [(1, 2), (30, 20), (0, 0)])
def test_the_bounds_apply_without_metrics_unless_paused(lab: Lab, before: int, after: int) -> None:
    lab.replicas = before
    assert lab.autoscale(minReplicas=2) == after


def test_two_autoscalers_of_the_same_pods_stop_until_one_is_deleted(lab: Lab) -> None:
    lab.pods("50")
    lab.autoscale()
    lab.autoscale(name="b")
    lab.after()
    assert "AmbiguousSelector" in lab.reasons
    lab.delete(AUTOSCALERS, "default/b")
    lab.after()
    assert "ValidMetricFound" in lab.reasons


def test_it_returns_from_its_own_zero_despite_a_lost_status_and_a_restart(lab: Lab) -> None:
    lab.metrics["queue"] = [{"value": "0"}]
    lab.failures["status"].append(errors.internal("lost"))
    assert [lab.autoscale(QUEUE, minReplicas=0), lab.after()] == [0, 0]
    lab.restart()
    lab.metrics["queue"] = [{"value": "25"}]
    assert lab.after() == 3
    lab.replicas = 0
    assert lab.after() == 0
    assert "ScalingDisabled" in lab.reasons


def test_a_refused_scale_is_reported_and_a_conflict_is_retried(lab: Lab) -> None:
    lab.pods("100")
    lab.failures["scale"] = [errors.conflict("a", "b", "c", "d"), errors.internal("no")]
    assert lab.autoscale() == 1
    assert "FailedUpdateScale" in lab.reasons
    assert lab.after() == 2


@pytest.mark.parametrize(
    ("both", "wanted", "counts", "reason"),
    [
        (rules(("Pods", 2), ("Percent", 50)), 99, [15, 15, 23, 23], "ScaleUpLimit"),
        (
            rules(("Pods", 2), ("Percent", 50), selectPolicy="Min"),
            99,
            [12, 12, 14, 14],
            "ScaleUpLimit",
        ),
        (rules(("Pods", 2), ("Percent", 50)), 1, [5, 5, 2, 2], "ScaleDownLimit"),
        (
            rules(("Pods", 2), ("Percent", 50), selectPolicy="Min"),
            1,
            [8, 8, 6, 6],
            "ScaleDownLimit",
        ),
        (rules(("Pods", 2), selectPolicy="Disabled"), 1, [10] * 4, "ScaleDownLimit"),
        (rules(("Pods", 99), window_s=45), 99, [10, 10, 50, 50], "TooManyReplicas"),
        (rules(("Pods", 99), window_s=45), 0, [10, 10, 1, 1], "TooFewReplicas"),
    ],
)
def test_the_behavior_limits_the_changes_of_a_period(
    both: JsonObject, wanted: int, counts: list[int], reason: str
) -> None:
    spec = {"maxReplicas": 50, "behavior": {"scaleUp": both, "scaleDown": both}}
    history, seen = History(10, 0), [10]
    for now in (0, 30, 60, 90):
        decision = history.decide(spec, seen[-1], wanted, now)
        history.scaled(decision.replicas - seen[-1], now)
        seen.append(decision.replicas)
    assert (seen[1:], decision.limited) == (counts, reason)
