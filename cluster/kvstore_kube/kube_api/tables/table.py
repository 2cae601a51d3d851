"""Builds Table responses, and maps each resource to its printer."""

from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.accessors import name_of
from kvstore_kube.kube_api.objects import (
    JsonObject,
    JsonValue,
    compact,
    integer_at,
    object_at,
    string_at,
)
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.kube_api.tables import devices, metrics, network, pods, policy, storage, workloads
from kvstore_kube.kube_api.tables.cells import (
    UNKNOWN,
    Cells,
    Column,
    Printer,
    columns,
    instant,
    since,
)
from kvstore_kube.kube_api.tables.json_path import (
    PathFailed,
    PathSyntaxError,
    Step,
    found_at,
    parse_path,
)


def _default_cells(obj: JsonObject, _: datetime) -> Cells:
    return [name_of(obj), object_at(obj, "metadata").get("creationTimestamp")]


_AGE_ONLY = ({"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"},)
_DEFAULT_PRINTER = Printer(columns("Name, Created At date"), _default_cells)
_PRINTERS: Mapping[tuple[str, str], Printer] = {
    ("", "Pod"): pods.PODS,
    **workloads.PRINTERS,
    **network.PRINTERS,
    **storage.PRINTERS,
    **policy.PRINTERS,
    **devices.PRINTERS,
    **metrics.PRINTERS,
}


def printer_of(resource: Resource) -> Printer:
    """Return the printer of a built-in kind."""
    if resource.kind == "ServiceAccount" and release.since(35):
        return policy.NAME_AND_AGE
    if resource.kind == "CustomResourceDefinition" and release.since(37):
        return policy.DEFINITIONS
    return _PRINTERS.get((resource.group, resource.kind), _DEFAULT_PRINTER)


def custom_printer(definitions: Sequence[JsonObject]) -> Printer:
    """Return the printer of a custom kind, from its `additionalPrinterColumns`.

    The table ends before the first column whose path is malformed.
    """
    shown, paths = [], []
    for definition in definitions or _AGE_ONLY:
        text = string_at(definition, "jsonPath")
        try:
            paths.append(parse_path(text))
        except PathSyntaxError:
            break
        shown.append(
            Column(
                string_at(definition, "name"),
                string_at(definition, "type"),
                string_at(definition, "format"),
                string_at(definition, "description")
                or f"Custom resource definition column (in JSONPath format): {text}",
                integer_at(definition, "priority"),
            )
        )

    def cells(obj: JsonObject, now: datetime) -> Cells:
        sources = zip(shown, paths, strict=True)
        return [
            name_of(obj),
            *(custom_cell(obj, path, column.type, now) for column, path in sources),
        ]

    return Printer((*columns("Name"), *shown), cells)


def table(
    printer: Printer,
    objects: Iterable[JsonObject],
    now: datetime,
    *,
    include: str = "Metadata",
    with_columns: bool = True,
) -> JsonObject:
    """Return the Table of `objects`.

    `include` is the query's includeObject: `Metadata`, `None` or `Object`. In a watch only the
    first table has columns.
    """
    rows = []
    for obj in objects if printer.order is None else sorted(objects, key=printer.order):
        row: JsonObject = {"cells": printer.cells(obj, now)}
        marks = printer.conditions(obj) if printer.conditions is not None else []
        if marks:
            row["conditions"] = marks
        if include != "None":
            row["object"] = obj if include == "Object" else partial_object(obj)
        rows.append(row)
    return {
        "kind": "Table",
        "apiVersion": "meta.k8s.io/v1",
        "metadata": {},
        "columnDefinitions": [column.to_json() for column in printer.columns]
        if with_columns
        else None,
        "rows": rows,
    }


def partial_object(obj: JsonObject) -> JsonObject:
    """Return an object's PartialObjectMetadata."""
    return {
        "kind": "PartialObjectMetadata",
        "apiVersion": "meta.k8s.io/v1",
        "metadata": object_at(obj, "metadata"),
    }


def custom_cell(obj: JsonObject, path: Sequence[Step], kind: str, now: datetime) -> JsonValue:
    """Return the cell of a printer column; None if the path has no value of type `kind`."""
    try:
        values = found_at(obj, path)
    except PathFailed:
        return None
    return _shown(values[0], kind, now) if values else None  # the first of several values counts


def _shown(value: JsonValue, kind: str, now: datetime) -> JsonValue:
    if kind == "string":
        return _text(value)
    if kind == "date":
        return _age(value, now) if isinstance(value, str) else None
    if isinstance(value, bool):
        return value if kind == "boolean" else None
    if isinstance(value, int | float) and kind != "boolean":
        return int(value) if kind == "integer" else value
    return None


def _text(value: JsonValue) -> str:
    if value is None:
        return "<no value>"
    if isinstance(value, float):
        return repr(value).removesuffix(".0")
    return value if isinstance(value, str) else compact(value)


def _age(text: str, now: datetime) -> str:
    if text in ("", "null"):
        return UNKNOWN
    return "<invalid>" if instant(text) is None else since(text, now)
