"""The text of `/metrics/resource`."""

from prometheus_client import generate_latest

from kvstore_kube.kubelet.runtime.interface import ContainerId, Phase, Run, Usage
from kvstore_kube.kubelet.server.resource_metrics import ResourceMetrics


def test_a_pod_uses_what_its_containers_use() -> None:
    pod = {"metadata": {"uid": "u", "namespace": "n", "name": "p"}}
    runs = {
        Run(ContainerId(uid, name, 0), Phase.RUNNING, 5.0): Usage(1.5, 100)
        for uid, name in (("u", "a"), ("u", "b"), ("deleted", "c"))
    }
    text = generate_latest(ResourceMetrics(Usage(9.0, 900), [pod], runs, 7.0)).decode()
    assert [line for line in text.splitlines() if line[0] != "#" and '"b"' not in line] == [
        'container_start_time_seconds{container="a",namespace="n",pod="p"} 5.0',
        'container_cpu_usage_seconds_total{container="a",namespace="n",pod="p"} 1.5 7000',
        'container_memory_working_set_bytes{container="a",namespace="n",pod="p"} 100.0 7000',
        'pod_cpu_usage_seconds_total{namespace="n",pod="p"} 3.0 7000',
        'pod_memory_working_set_bytes{namespace="n",pod="p"} 200.0 7000',
        "node_cpu_usage_seconds_total 9.0 7000",
        "node_memory_working_set_bytes 900.0 7000",
    ]
