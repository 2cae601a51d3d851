"""Table printers for the kinds of dynamic resource allocation."""

from datetime import datetime

from kvstore_kube.kube_api.accessors import name_of
from kvstore_kube.kube_api.objects import JsonObject, member, object_at, string_at
from kvstore_kube.kube_api.tables.cells import Cells, Printer, age, columns, since
from kvstore_kube.kube_api.tables.policy import NAME_AND_AGE


def _claim(obj: JsonObject, now: datetime) -> Cells:
    is_allocated = member(obj, "status", "allocation") is not None
    states = {
        "deleted": member(obj, "metadata", "deletionTimestamp") is not None,
        "allocated": is_allocated,
        "reserved": is_allocated and member(obj, "status", "reservedFor"),
    }
    shown = ",".join(state for state, holds in states.items() if holds)
    return [name_of(obj), shown or "pending", age(obj, now)]


def _slice(obj: JsonObject, now: datetime) -> Cells:
    paths = (("nodeName",), ("driver",), ("pool", "name"))
    return [name_of(obj), *(string_at(obj, "spec", *path) for path in paths), age(obj, now)]


def _taint_rule(obj: JsonObject, now: datetime) -> Cells:
    taint = object_at(obj, "spec", "taint")
    return [
        name_of(obj),
        *(string_at(taint, name) for name in ("key", "value", "effect")),
        since(taint["timeAdded"], now) if "timeAdded" in taint else "",
        age(obj, now),
    ]


_GROUP = "resource.k8s.io"
PRINTERS = {
    (_GROUP, "DeviceClass"): NAME_AND_AGE,
    (_GROUP, "DeviceTaintRule"): Printer(
        columns("Name, Key, Value, Effect, TimeAdded, Age"), _taint_rule
    ),
    (_GROUP, "ResourceClaim"): Printer(columns("Name, State, Age"), _claim),
    (_GROUP, "ResourceClaimTemplate"): NAME_AND_AGE,
    (_GROUP, "ResourceSlice"): Printer(columns("Name, Node, Driver, Pool, Age"), _slice),
}
