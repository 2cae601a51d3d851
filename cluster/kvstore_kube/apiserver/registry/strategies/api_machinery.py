"""Strategies for the objects that configure the API itself.

They set the status that kube-apiserver's built-in controllers would set.
"""

from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.strategy import Strategy
from kvstore_kube.kube_api import default_levels
from kvstore_kube.kube_api.accessors import conditions_of, name_of
from kvstore_kube.kube_api.apply.managers import APPLY, Manager, Owned, written
from kvstore_kube.kube_api.apply.ownership import readable
from kvstore_kube.kube_api.apply.paths import paths_of
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.crd.status import CLEANUP_FINALIZER, stored_versions
from kvstore_kube.kube_api.crd.validation import finalizer_warnings
from kvstore_kube.kube_api.field_errors import FieldError, invalid
from kvstore_kube.kube_api.objects import (
    JsonObject,
    compact,
    list_at,
    member,
    object_at,
    quoted,
    same,
    string_at,
    without_member,
)

_DANGLING = "Dangling"
_LEVELS = BY_PLURAL["flowcontrol.apiserver.k8s.io", "v1", "prioritylevelconfigurations"]


class ApiServiceStrategy(Strategy):
    """Local APIServices are always available; `proxy.aggregation` probes the others."""

    async def prepare_create(self, call: RegistryCall, obj: JsonObject) -> None:
        """Mark a local APIService as available."""
        if member(obj, "spec", "service") is None:
            why = "Local APIServices are always available"
            condition = _condition(call, "Available", "True", "Local", why)
            obj["status"] = {"conditions": [condition]}


class FlowControlStrategy(Strategy):
    """Keeps the specs of `exempt` and `catch-all`, without which a request could match nothing."""

    async def create_errors(self, call: RegistryCall, obj: JsonObject) -> list[FieldError]:
        """Compare a mandatory object with its fixed spec."""
        name, spec = name_of(obj), obj["spec"]
        if name not in ("exempt", "catch-all"):
            return []
        fixed = next(
            default["spec"]
            for default in default_levels.objects()
            if (default["kind"], default["metadata"]["name"]) == (call.resource.kind, name)
        )
        if same(without_member(spec, ("exempt",)), without_member(fixed, ("exempt",))):
            return []
        aside = " except the 'spec.exempt' field" if "exempt" in fixed else ""
        return [invalid("spec", spec, f"spec of '{name}'{aside} must equal the fixed value")]

    async def update_errors(
        self, call: RegistryCall, new: JsonObject, old: JsonObject
    ) -> list[FieldError]:
        """Compare a mandatory object with its fixed spec, if the spec changes."""
        return [] if same(new["spec"], old["spec"]) else await self.create_errors(call, new)


class FlowSchemaStrategy(FlowControlStrategy):
    """Maintains the Dangling condition, which reports a missing priority level."""

    async def prepare_create(self, call: RegistryCall, obj: JsonObject) -> None:
        """Set the Dangling condition, except in a dry run, where Kubernetes would not have it."""
        if call.options.is_dry_run:
            return
        context = call.context
        level = string_at(obj, "spec", "priorityLevelConfiguration", "name")
        what = (
            "This FlowSchema references the PriorityLevelConfiguration object named"
            f" {quoted(level)}"
        )
        if await context.store.get(context.key(_LEVELS, "", level)) is None:
            found = ("True", "NotFound", f"{what} but there is no such object")
        else:
            found = ("False", "Found", f"{what} and it exists")
        others = conditions_of(obj)
        for condition in others:
            if condition.get("type") == _DANGLING:
                if tuple(condition.get(part) for part in ("status", "reason", "message")) == found:
                    return
                others = [other for other in others if other is not condition]
        conditions = [*others, _condition(call, _DANGLING, *found)]
        obj["status"] = object_at(obj, "status") | {"conditions": conditions}
        _own_condition(call, obj, _DANGLING, "api-priority-and-fairness-config-consumer-v1")

    async def prepare_update(self, call: RegistryCall, new: JsonObject, old: JsonObject) -> None:
        """Recompute the Dangling condition."""
        await self.prepare_create(call, new)


class ServiceRangeStrategy(Strategy):
    """The ServiceCIDR of the server's own service IP range is ready from the start."""

    async def prepare_create(self, call: RegistryCall, obj: JsonObject) -> None:
        """Set the Ready condition if the CIDR is the server's range."""
        if list_at(obj, "spec", "cidrs") == [str(call.context.service_network)]:
            why = "Kubernetes default Service CIDR is ready"
            obj["status"] = {"conditions": [_condition(call, "Ready", "True", "", why)]}
            _own_condition(call, obj, "Ready", "kubernetes-service-cidr-controller")


def _own_condition(call: RegistryCall, obj: JsonObject, kind: str, manager: str) -> None:
    """Record a condition in managedFields, as if `manager` had applied it to the status."""
    owners = readable(obj["metadata"].get("managedFields"))
    if not owners:
        return
    condition = next(
        condition for condition in obj["status"]["conditions"] if condition.get("type") == kind
    )
    fields: JsonObject = {".": {}} | {f"f:{name}": {} for name, value in condition.items() if value}
    paths = paths_of({"f:status": {"f:conditions": {f"k:{compact({'type': kind})}": fields}}})
    owned = Owned(paths, call.context.now(), call.resource.api_version)
    owners[Manager(manager, APPLY, "", "status")] = owned
    obj["metadata"]["managedFields"] = written(owners)


def _condition(call: RegistryCall, kind: str, status: str, reason: str, message: str) -> JsonObject:
    return {
        "type": kind,
        "status": status,
        "lastTransitionTime": call.context.now(),
        "reason": reason,
        "message": message,
    }


class CustomStrategy(Strategy):
    """The strategy of all custom resources."""

    async def prepare_create(self, call: RegistryCall, obj: JsonObject) -> None:
        """Warn of finalizers without a domain."""
        call.warnings += finalizer_warnings(obj, None)

    async def prepare_update(self, call: RegistryCall, new: JsonObject, old: JsonObject) -> None:
        """Warn of new finalizers without a domain."""
        call.warnings += finalizer_warnings(new, old)


class DefinitionStrategy(Strategy):
    """Records a CRD's storage versions and begins its deletion; `crd_controller` does the rest."""

    async def prepare_update(self, call: RegistryCall, new: JsonObject, old: JsonObject) -> None:
        """Add the storage version to the status, in the write that makes it so."""
        if not call.subresource:
            new["status"] = object_at(new, "status") | {"storedVersions": stored_versions(new)}

    def begin_deletion(self, call: RegistryCall, obj: JsonObject) -> None:
        """Add the cleanup finalizer and the Terminating condition."""
        metadata = obj["metadata"]
        finalizers = list_at(metadata, "finalizers")
        metadata["finalizers"] = list(dict.fromkeys([*finalizers, CLEANUP_FINALIZER]))
        del metadata["deletionGracePeriodSeconds"]
        metadata["generation"] -= 1
        status = obj["status"] = dict(object_at(obj, "status"))
        status["conditions"] = [*list_at(status, "conditions"), _terminating(call.context.now())]


def _terminating(now: str) -> JsonObject:
    return {
        "type": "Terminating",
        "status": "True",
        "lastTransitionTime": now,
        "reason": "InstanceDeletionPending",
        "message": "CustomResourceDefinition marked for deletion; CustomResource deletion will"
        " begin soon",
    }
