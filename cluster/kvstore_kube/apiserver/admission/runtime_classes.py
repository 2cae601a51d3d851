"""RuntimeClass: applies a runtime class's overhead and scheduling constraints to its pods."""

from kvstore_kube.apiserver.admission.pods import PodPlugin
from kvstore_kube.apiserver.admission_interface import Attributes
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.errors import ApiError, forbidden
from kvstore_kube.kube_api.node_selection import merged_tolerations
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, same, string_at

_CLASSES = BY_PLURAL["node.k8s.io", "v1", "runtimeclasses"]


class RuntimeClass(PodPlugin):
    """Sets a pod's overhead, node selector and tolerations from its RuntimeClass."""

    async def mutate_pod(self, attributes: Attributes, pod: JsonObject, spec: JsonObject) -> None:
        """Copy the fields of the class; reject a pod that conflicts with them."""
        found = await self._class(attributes, spec)
        overhead = member(found, "overhead", "podFixed")
        if overhead is not None:
            if spec.get("overhead") and not same(spec["overhead"], overhead):
                raise _differs(attributes)
            spec["overhead"] = overhead
        if scheduling := object_at(found, "scheduling"):
            selector = object_at(spec, "nodeSelector")
            for key, value in object_at(scheduling, "nodeSelector").items():
                if selector.get(key, value) != value:
                    raise _forbidden(
                        attributes,
                        f"conflict: runtimeClass.scheduling.nodeSelector[{key}] = {value};"
                        f" pod.spec.nodeSelector[{key}] = {selector[key]}",
                    )
                selector = selector | {key: value}
            spec["nodeSelector"] = selector
            wanted = [*list_at(spec, "tolerations"), *list_at(scheduling, "tolerations")]
            spec["tolerations"] = merged_tolerations(wanted)

    async def validate(self, attributes: Attributes) -> None:
        """Reject an overhead that differs from the class's: a webhook may have changed it."""
        if not self.is_pod_create(attributes):
            return
        spec = object_at(attributes.obj, "spec")
        overhead = member(await self._class(attributes, spec), "overhead", "podFixed")
        is_set = spec.get("overhead") is not None or ("spec", "overhead") in attributes.empties
        if overhead is None and is_set:
            why = "Pod Overhead set without corresponding RuntimeClass defined Overhead"
            raise _forbidden(attributes, f"pod rejected: {why}")
        if overhead is not None and not same(spec.get("overhead"), overhead):
            raise _differs(attributes)

    async def _class(self, attributes: Attributes, spec: JsonObject) -> JsonObject | None:
        name = string_at(spec, "runtimeClassName")
        if not name:
            return None
        found = await self.find(_CLASSES, name)
        if found is None:
            raise _forbidden(attributes, f'pod rejected: RuntimeClass "{name}" not found')
        return found


def _differs(attributes: Attributes) -> ApiError:
    why = "Pod's Overhead doesn't match RuntimeClass's defined Overhead"
    return _forbidden(attributes, f"pod rejected: {why}")


def _forbidden(attributes: Attributes, why: str) -> ApiError:
    return forbidden("pods", "", attributes.name, why)
