"""Renders `/metrics` and `/metrics/resource`, with upstream's names and labels. Pure."""

from collections.abc import Iterable, Iterator, Mapping, Sequence

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from kvstore_kube.kube_api.accessors import name_of, namespace_of, uid_of
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kubelet.runtime.interface import Phase, Run, Usage

_Samples = Mapping[tuple[str, ...], Usage]
_LABELS = ("container", "namespace", "pod")
_STATES = {Phase.STARTING: "created", Phase.RUNNING: "running", Phase.EXITED: "exited"}


class KubeletMetrics(Collector):
    """What runs on a node; `runs` has the latest run of each container."""

    def __init__(self, node: str, runs: Sequence[Run]) -> None:
        self._node = node
        self._runs = runs

    def collect(self) -> Iterator[Metric]:
        """Yield the node's name, and the numbers of pods and containers."""
        name = GaugeMetricFamily("kubelet_node_name", "The node's name.", labels=["node"])
        name.add_metric([self._node], 1)
        yield name
        pods = {run.id.pod_uid for run in self._runs if run.phase is not Phase.EXITED}
        yield GaugeMetricFamily("kubelet_running_pods", "Pods with a live container.", len(pods))
        containers = GaugeMetricFamily(
            "kubelet_running_containers", "Containers, by state.", labels=["container_state"]
        )
        for phase, state in _STATES.items():
            containers.add_metric([state], sum(run.phase is phase for run in self._runs))
        yield containers


class ResourceMetrics(Collector):
    """The usage of a node at the Unix time `now`. A pod's is that of its running containers."""

    def __init__(
        self, node: Usage, pods: Iterable[JsonObject], runs: Mapping[Run, Usage], now: float
    ) -> None:
        self._node = node
        self._pods = {uid_of(pod): pod for pod in pods}
        self._runs = runs
        self._now = now

    def collect(self) -> Iterator[Metric]:
        """Yield the metrics of containers, pods and the node."""
        containers: dict[tuple[str, ...], Usage] = {}
        pods: dict[tuple[str, ...], Usage] = {}
        starts = GaugeMetricFamily(
            "container_start_time_seconds", "When the container started.", labels=_LABELS
        )
        for run, usage in self._runs.items():
            if pod := self._pods.get(run.id.pod_uid):
                key = namespace_of(pod), name_of(pod)
                containers[run.id.name, *key] = usage
                starts.add_metric((run.id.name, *key), run.started_at)
                cpu_s, memory = pods.get(key, (0.0, 0))
                pods[key] = Usage(cpu_s + usage.cpu_s, memory + usage.working_set_bytes)
        yield starts
        yield from self._families("container", _LABELS, containers)
        yield from self._families("pod", _LABELS[1:], pods)
        yield from self._families("node", (), {(): self._node})

    def _families(self, kind: str, labels: tuple[str, ...], samples: _Samples) -> list[Metric]:
        cpu = CounterMetricFamily(
            f"{kind}_cpu_usage_seconds", f"CPU time that the {kind} has used.", labels=labels
        )
        memory = GaugeMetricFamily(
            f"{kind}_memory_working_set_bytes", f"Memory that the {kind} uses.", labels=labels
        )
        for values, usage in samples.items():
            cpu.add_metric(values, usage.cpu_s, timestamp=self._now)
            memory.add_metric(values, usage.working_set_bytes, timestamp=self._now)
        return [cpu, memory]
