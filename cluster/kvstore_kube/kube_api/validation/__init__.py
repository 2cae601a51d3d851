"""Validates objects of built-in kinds, on create and on update.

Objects have already been decoded and defaulted. Metadata is validated in `metadata`. Checks that
depend on cluster state, such as whether a port is free, belong to the API server.

    pods                                    pods and pod templates
    core                                    the other kinds of the core group
    workloads, jobs, job_status             the apps and batch groups
    autoscalers, policy, rbac               autoscalers; disruption budgets, priorities; roles
    network, ingresses, addresses           NetworkPolicies, EndpointSlices; Ingresses; Service IPs
    storage, configuration                  storage.k8s.io; Leases and RuntimeClasses
    webhooks, admission, api_server         webhooks; admission policies; APIServices, flow control
    definitions                             CustomResourceDefinitions, with `kube_api.crd`
    devices, migrations                     resource.k8s.io; StorageVersionMigrations
    reviews                                 access reviews
    placement, resources, claims, signers   core types that several kinds embed
    volume_sources, rules                   storage drivers; the helpers of those types
    warnings                                what is valid but deprecated or doubtful
    fields, formats, ip_addresses           shared helpers
    embedded, admission_expressions         core types and CEL inside other groups' kinds

A module in `_MODULES` exports any of these tables, keyed by group and kind:

    WRITE_CHECKS    `(new, old)`: all rules of a create, where `old` is None, and of an update
    CHECKS          `(obj, None)`: for a kind without a write check, the rules of any object
    STATUS_CHECKS   `(new, old)`: all rules of an update through `/status`
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from kvstore_kube.kube_api.defaults import defaulted
from kvstore_kube.kube_api.field_errors import FieldError
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kube_api.resource import Kind
from kvstore_kube.kube_api.validation import (
    addresses,
    admission,
    api_server,
    autoscalers,
    configuration,
    core,
    definitions,
    devices,
    ingresses,
    job_status,
    jobs,
    migrations,
    network,
    policy,
    rbac,
    storage,
    warnings,
    webhooks,
    workloads,
)
from kvstore_kube.kube_api.validation.core import warnings as core_warnings
from kvstore_kube.kube_api.validation.fields import Field
from kvstore_kube.kube_api.validation.rules import added

Check = Callable[[JsonObject], list[FieldError]]
UpdateCheck = Callable[[JsonObject, JsonObject], list[FieldError]]
WriteCheck = Callable[[JsonObject, JsonObject | None], list[FieldError]]

_MODULES = (
    addresses,
    admission,
    api_server,
    autoscalers,
    configuration,
    core,
    definitions,
    devices,
    ingresses,
    job_status,
    jobs,
    migrations,
    network,
    policy,
    rbac,
    storage,
    webhooks,
    workloads,
)


def _merged(table: str) -> dict[tuple[str, str], Any]:
    """Return the union of the modules' tables of one name."""
    return {key: check for module in _MODULES for key, check in getattr(module, table, {}).items()}


_CHECKS: Mapping[tuple[str, str], WriteCheck] = _merged("CHECKS")
_WRITE_CHECKS: Mapping[tuple[str, str], WriteCheck] = _merged("WRITE_CHECKS")
_STATUS_CHECKS: Mapping[tuple[str, str], UpdateCheck] = _merged("STATUS_CHECKS")
_WARNINGS = {**warnings.WARNINGS, **core_warnings.WARNINGS, **definitions.WARNINGS}


def create_errors(kind: Kind, obj: JsonObject) -> list[FieldError]:
    """Validate a new object, except for its metadata."""
    key = kind.group, kind.kind
    check = _WRITE_CHECKS.get(key) or _CHECKS.get(key)
    return check(obj, None) if check else []


def update_errors(
    kind: Kind, new: JsonObject, old: JsonObject, *, subresource: str = ""
) -> list[FieldError]:
    """Validate an update of an object or a subresource, except for its metadata.

    A stored object may predate today's rules, so an error that it already has is not reported.
    """
    key = kind.group, kind.kind
    if subresource in core.PART_CHECKS:
        return core.PART_CHECKS[subresource](new, old)
    if subresource == "status" and key in _STATUS_CHECKS:
        return _STATUS_CHECKS[key](new, old)
    if key in _WRITE_CHECKS:
        check = _WRITE_CHECKS[key]
        if not check(new, old):
            return []
        stored = defaulted(kind, old)  # a default that is newer than the object is no change
        return _ratcheted(lambda obj: check(obj, stored), new, stored)
    if _body(new) == _body(old):
        return []
    return _ratcheted(partial(create_errors, kind), new, old)


def write_warnings(
    kind: Kind, new: JsonObject, old: JsonObject | None, *, subresource: str = ""
) -> list[str]:
    """Return the warnings for a valid create, where `old` is None, or a valid update."""
    warn = _WARNINGS.get((kind.group, kind.kind, subresource))
    return [] if warn is None else list(warn(Field(new), Field(old)))


def _ratcheted(check: Check, new: JsonObject, old: JsonObject) -> list[FieldError]:
    errors = check(new)
    return added(errors, check(old)) if errors else []


def _body(obj: JsonObject) -> JsonObject:
    return {name: value for name, value in obj.items() if name not in ("metadata", "status")}


__all__ = ["create_errors", "update_errors", "write_warnings"]
