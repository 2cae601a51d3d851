"""The printers of NodeMetrics and PodMetrics."""

from datetime import datetime

from kvstore_kube.kube_api.accessors import name_of
from kvstore_kube.kube_api.objects import JsonObject, list_at
from kvstore_kube.kube_api.pod_resources import COMPUTE, ZERO
from kvstore_kube.kube_api.quantity import parse_quantity
from kvstore_kube.kube_api.resource_metrics import GROUP
from kvstore_kube.kube_api.tables.cells import Cells, Printer, columns


def _cells(obj: JsonObject, _: datetime) -> Cells:
    parts = list_at(obj, "containers") or [obj]
    totals = (
        sum((parse_quantity(part["usage"][name]) for part in parts), ZERO) for name in COMPUTE
    )
    return [name_of(obj), *map(str, totals), obj["window"]]


_USAGE = Printer(columns("Name, cpu, memory, Window"), _cells)
PRINTERS = {(GROUP, "NodeMetrics"): _USAGE, (GROUP, "PodMetrics"): _USAGE}
