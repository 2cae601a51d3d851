"""Valid objects of built-in kinds, and their validation after a change."""

import copy
import json
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Any

import yaml

from kvstore_kube.kube_api import validation
from kvstore_kube.kube_api.catalogue import BUILT_IN
from kvstore_kube.kube_api.decoding import decoded
from kvstore_kube.kube_api.defaults import defaulted
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.kube_api.schema import definition

EXAMPLES = Path(__file__).parents[2] / "unit" / "kube_api" / "examples"
Changes = Mapping[str, Any]
"""New values by path, such as `spec.rules.0.host`. None removes a field."""


@cache
def examples() -> JsonObject:
    """Return the examples by name."""
    found = yaml.load((EXAMPLES / "valid.yaml").read_text(), yaml.CSafeLoader)
    unshared: JsonObject = json.loads(json.dumps(found))
    return unshared


def resource_of(name: str) -> Resource:
    version = examples()[name].get("version")
    return next(
        resource
        for resource in BUILT_IN
        if resource.plural == name.partition("-")[0] and version in (None, resource.version)
    )


def example(name: str, *changes: Changes, with_status: bool = False) -> JsonObject:
    """Return an example with some changes, decoded and defaulted."""
    resource = resource_of(name)
    obj = {"metadata": {"name": name}} | copy.deepcopy(examples()[name])
    obj.pop("version", None)
    if not with_status:
        obj.pop("status", None)
    for path, value in (change for group in changes for change in group.items()):
        *parents, last = (int(step) if step.isdecimal() else step for step in path.split("."))
        owner: Any = obj
        for step in parents:
            owner = owner[int(step)] if isinstance(owner, list) else owner.setdefault(step, {})
        owner[last] = copy.deepcopy(value)
        if value is None:
            del owner[last]
    if resource.kind == "Job" and "spec" in obj:  # the server generates other selectors
        obj["spec"] = {"manualSelector": True, "selector": {}} | obj["spec"]
    obj |= {"apiVersion": resource.api_version, "kind": resource.kind}
    return defaulted(resource.gvk, decoded(obj, definition(resource.definition), resource.gvk)[0])


def errors_of(
    name: str, operation: str, changes: Changes, stored: Changes | None = None
) -> list[str]:
    """Return the errors of a changed example. `stored` are changes that the old object has, too.

    `operation` is `create`, `update`, `status` for the first status, or `progress` for a later one.
    """
    kind, is_status = resource_of(name).gvk, operation in ("status", "progress")
    stored = stored or {}
    new = example(name, stored, changes, with_status=is_status)
    if operation == "create":
        errors = validation.create_errors(kind, new)
    else:
        old = example(name, stored, with_status=operation == "progress")
        errors = validation.update_errors(kind, new, old, subresource="status" * is_status)
    return sorted({str(error) for error in errors})
