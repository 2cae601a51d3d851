"""Strategies for jobs, replication controllers and autoscalers."""

from kvstore_kube.apiserver.registry import autoscalers
from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.strategy import Strategy
from kvstore_kube.kube_api.defaults.setting import default, struct
from kvstore_kube.kube_api.objects import JsonObject

_CONTROLLER_UID, _JOB_NAME = "controller-uid", "job-name"
_PREFIX = "batch.kubernetes.io/"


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
    uid, name = metadata["uid"], metadata.get("name")
    own = {f"{_PREFIX}{_CONTROLLER_UID}": uid, f"{_PREFIX}{_JOB_NAME}": name}
    own |= {_CONTROLLER_UID: uid, _JOB_NAME: name}
    template = struct(struct(spec, "template"), "metadata")
    template["labels"] = own | (template.get("labels") or {})
    default(struct(struct(spec, "selector"), "matchLabels"), **{f"{_PREFIX}{_CONTROLLER_UID}": uid})


class AutoscalerStrategy(Strategy):
    """In v1, annotations carry spec and status fields, and are only writable with their part."""

    async def prepare_create(self, call: RegistryCall, obj: JsonObject) -> None:
        """Remove the status, which a create cannot set."""
        if call.resource.version == "v1":
            autoscalers.keep_annotations(obj, None, autoscalers.OF_STATUS)

    async def prepare_update(self, call: RegistryCall, new: JsonObject, old: JsonObject) -> None:
        """Preserve the annotations that this subresource cannot write."""
        if call.resource.version == "v1":
            is_status = call.subresource == "status"
            aside = autoscalers.OF_SPEC if is_status else autoscalers.OF_STATUS
            autoscalers.keep_annotations(new, old, aside)
