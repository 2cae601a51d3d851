"""Binding: assigns a pod to a node, once."""

from kvstore_kube.apiserver.registry import writing
from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.kube_api import field_errors
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.errors import conflict, invalid
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, string_at

PODS = BY_PLURAL["", "v1", "pods"]


async def bind(call: RegistryCall, name: str, wanted: JsonObject) -> None:
    """Assign a pod to the target node of the Binding `wanted`.

    Raises:
        ApiError: 404, 409, 422.
    """
    call.resource, call.name, call.subresource = PODS, name, "binding"
    node = string_at(wanted, "target", "name")
    kind = string_at(wanted, "target", "kind")
    problems = []
    if kind not in ("", "Node"):
        problems.append(field_errors.not_supported("target.kind", kind, ["Node", ""]))
    if not node:
        problems.append(field_errors.required("target.name"))
    if problems:
        raise invalid("Binding", "", name, problems)
    uid = string_at(wanted, "metadata", "uid")
    annotations = object_at(wanted, "metadata", "annotations")

    async def change(live: JsonObject) -> JsonObject:
        _check(call, live, uid)
        metadata = live["metadata"]
        if annotations:
            metadata["annotations"] = object_at(metadata, "annotations") | annotations
        live["spec"]["nodeName"] = node
        _set_scheduled(live, call.context.now())
        return live

    await writing.modify(call, change)


def _check(call: RegistryCall, live: JsonObject, uid: str) -> None:
    stored_uid = string_at(live, "metadata", "uid")
    if uid and uid != stored_uid:
        raise call.conflict(
            f"Precondition failed: UID in precondition: {uid}, UID in object meta: {stored_uid}"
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
    others = [c for c in list_at(status, "conditions") if c.get("type") != "PodScheduled"]
    scheduled = {"type": "PodScheduled", "status": "True", "lastProbeTime": None}
    status["conditions"] = [*others, scheduled | {"lastTransitionTime": now}]
