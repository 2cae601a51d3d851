"""Binding: assigns a pod to a node, once."""

from kvstore_kube.apiserver.registry import writing
from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.built_in import PODS
from kvstore_kube.kube_api.errors import ApiError, conflict
from kvstore_kube.kube_api.field_errors import FieldError, aggregate
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, string_at
from kvstore_kube.kube_api.validation.fields import Field
from kvstore_kube.kube_api.validation.pods import metadata_errors


async def bind(call: RegistryCall, name: str, wanted: JsonObject) -> None:
    """Assign a pod to the target node of the Binding `wanted`.

    Raises:
        ApiError: 404, 409; 500, the Binding is invalid.
    """
    call.resource, call.name, call.subresource = PODS, name, "binding"
    node, metadata = string_at(wanted, "target", "name"), object_at(wanted, "metadata")
    if errors := _errors(wanted):  # Kubernetes does not make them a 422
        raise ApiError(500, "", aggregate(errors))

    async def change(live: JsonObject) -> JsonObject:
        _check(call, live, metadata)
        has_labels = release.enabled("PodTopologyLabelsAdmission")
        for part in ("annotations", "labels") if has_labels else ("annotations",):
            if metadata.get(part):
                live["metadata"][part] = object_at(live, "metadata", part) | metadata[part]
        live["spec"]["nodeName"] = node
        _set_scheduled(live, call.context.now())
        return live

    await writing.modify(call, change)


def _errors(wanted: JsonObject) -> list[FieldError]:
    binding = Field(wanted)
    kind, name = binding["target"]["kind"], binding["target"]["name"]
    if kind.text not in ("", "Node"):
        kind.unsupported(("Node", "<empty>"))
    if name.require() and not binding.errors and release.since(37):
        name.follows(names.dns_subdomain)
    if release.since(35) and not release.since(37):
        binding.add(metadata_errors(object_at(wanted, "metadata"), "metadata"))
    return binding.errors


def _check(call: RegistryCall, live: JsonObject, preconditions: JsonObject) -> None:
    for field, what in (("uid", "UID"), ("resourceVersion", "ResourceVersion")):
        wanted, stored = string_at(preconditions, field), string_at(live, "metadata", field)
        if wanted and wanted != stored:
            raise call.conflict(
                f"StorageError: invalid object, Code: 4, Key: {call.key}, ResourceVersion: 0,"
                f" AdditionalErrorMsg: Precondition failed: {what} in precondition: {wanted},"
                f" {what} in object meta: {stored}"
            )
    if member(live, "metadata", "deletionTimestamp") is not None:
        raise _refused(call, f"pod {call.name} is being deleted, cannot be assigned to a host")
    if node := string_at(live, "spec", "nodeName"):
        raise _refused(call, f'pod {call.name} is already assigned to node "{node}"')
    if list_at(live, "spec", "schedulingGates"):
        raise _refused(call, f"pod {call.name} has non-empty .spec.schedulingGates")


def _refused(call: RegistryCall, why: str) -> Exception:
    return conflict("pods/binding", "", call.name, why)


def _set_scheduled(pod: JsonObject, now: str) -> None:
    status = pod.setdefault("status", {})
    if release.enabled("ClearingNominatedNodeNameAfterBinding"):
        status.pop("nominatedNodeName", None)
    conditions = status.setdefault("conditions", [])
    scheduled = {"type": "PodScheduled", "status": "True", "lastProbeTime": None}
    for index, condition in enumerate(conditions):
        if condition.get("type") == "PodScheduled":
            since = condition.get("lastTransitionTime") if condition["status"] == "True" else now
            conditions[index] = scheduled | {"lastTransitionTime": since}
            return
    conditions.append(scheduled | {"lastTransitionTime": now})
