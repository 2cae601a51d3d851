"""Strategies for workloads and autoscalers."""

from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.strategy import Strategy, begin_generation
from kvstore_kube.kube_api import autoscalers, release
from kvstore_kube.kube_api.defaults.setting import default, struct
from kvstore_kube.kube_api.defaults.workloads import TEMPLATE_GENERATION
from kvstore_kube.kube_api.objects import JsonObject, object_at, same, string_at

_CONTROLLER_UID, _JOB_NAME = "controller-uid", "job-name"
_PREFIX = "batch.kubernetes.io/"


class DeploymentStrategy(Strategy):
    """Annotations count as a new generation, because the controller copies them to ReplicaSets."""

    def complete_update(self, call: RegistryCall, new: JsonObject, old: JsonObject) -> None:
        """Raise the generation if the annotations change."""
        wanted, had = (object_at(obj, "metadata", "annotations") for obj in (new, old))
        if wanted != had and not call.subresource:
            begin_generation(new, old)


class DaemonSetStrategy(Strategy):
    """Counts the changes of the template in an annotation."""

    async def prepare_create(self, call: RegistryCall, obj: JsonObject) -> None:
        """Start counting at 1, or at a higher number that the client gives."""
        _set_template_generation(obj, max(_template_generation(obj), 1))

    def complete_update(self, call: RegistryCall, new: JsonObject, old: JsonObject) -> None:
        """Count a new template, whatever annotation the client has sent."""
        wanted, had = (object_at(obj, "spec", "template") for obj in (new, old))
        _set_template_generation(new, _template_generation(old) + (not same(wanted, had)))


def _template_generation(daemon_set: JsonObject) -> int:
    text = string_at(daemon_set, "metadata", "annotations", TEMPLATE_GENERATION)
    return int(text[:18]) if text.isdecimal() else 0


def _set_template_generation(daemon_set: JsonObject, number: int) -> None:
    metadata = daemon_set["metadata"]
    metadata["annotations"] = object_at(metadata, "annotations") | {
        TEMPLATE_GENERATION: str(number)
    }


class OrphaningStrategy(Strategy):
    """For the oldest workload kinds, whose dependents are orphaned by default on deletion."""

    default_propagation = "Orphan"


class JobStrategy(OrphaningStrategy):
    """Generates a job's selector, and warns that a default delete orphans its pods."""

    deletion_warnings = (
        "child pods are preserved by default when jobs are deleted; set"
        " propagationPolicy=Background to remove them or set propagationPolicy=Orphan to suppress"
        " this warning",
    )

    async def prepare_create(self, call: RegistryCall, obj: JsonObject) -> None:
        """Set the job's selector."""
        select_own_pods(obj)


def select_own_pods(job: JsonObject) -> None:
    """Make a job select its pods by its UID, unless `manualSelector` is set."""
    spec, metadata = job["spec"], job["metadata"]
    if spec["manualSelector"]:
        return
    uid, name = metadata["uid"], string_at(metadata, "name")
    own = {f"{_PREFIX}{_CONTROLLER_UID}": uid, f"{_PREFIX}{_JOB_NAME}": name}
    own |= {_CONTROLLER_UID: uid, _JOB_NAME: name}
    template = struct(struct(spec, "template"), "metadata")
    # In place: a Job without labels of its own shares these since it was defaulted.
    default(struct(template, "labels"), **own)
    default(struct(struct(spec, "selector"), "matchLabels"), **{f"{_PREFIX}{_CONTROLLER_UID}": uid})


class AutoscalerStrategy(Strategy):
    """In v1, annotations carry spec and status fields, and are only writable with their part."""

    def set_defaults(self, call: RegistryCall, obj: JsonObject) -> None:
        """Derive the annotations of a v1 status, which its writer then owns."""
        if call.resource.version == "v1" and call.subresource == "status":
            obj.update(autoscalers.to_served(autoscalers.to_stored(obj)))

    async def prepare_create(self, call: RegistryCall, obj: JsonObject) -> None:
        """Remove the status, which a create cannot set, and begin the first generation."""
        if call.resource.version == "v1":
            autoscalers.keep_annotations(obj, None, autoscalers.OF_STATUS)
        if release.enabled("HPAGeneration"):
            obj["metadata"]["generation"] = 1

    async def prepare_update(self, call: RegistryCall, new: JsonObject, old: JsonObject) -> None:
        """Preserve the annotations that this subresource cannot write."""
        if call.resource.version == "v1":
            is_status = call.subresource == "status"
            aside = autoscalers.OF_SPEC if is_status else autoscalers.OF_STATUS
            autoscalers.keep_annotations(new, old, aside)

    def complete_update(self, call: RegistryCall, new: JsonObject, old: JsonObject) -> None:
        """Raise the generation if the spec changes, in fields or in annotations."""
        is_v1 = call.resource.version == "v1"
        wanted, had = (autoscalers.to_stored(obj) if is_v1 else obj for obj in (new, old))
        if release.enabled("HPAGeneration") and not same(wanted["spec"], had["spec"]):
            begin_generation(new, old)
