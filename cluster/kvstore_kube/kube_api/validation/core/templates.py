"""Validates PodTemplates and ReplicationControllers."""

from kvstore_kube.kube_api.validation.fields import Field
from kvstore_kube.kube_api.validation.pods import template_errors
from kvstore_kube.kube_api.validation.rules import shown

_PARTS_OF_REPLICAS = ("fullyLabeledReplicas", "readyReplicas", "availableReplicas")


def pod_template(new: Field, _: Field) -> None:
    """Check a PodTemplate."""
    new.add(template_errors(new["template"].value or {}, "template"))


def replication_controller(new: Field, _: Field) -> None:
    """Check a ReplicationController."""
    spec, template = new["spec"], new["spec"]["template"]
    spec.non_negative("minReadySeconds")
    spec["selector"].require()
    spec.non_negative("replicas")
    if not template.require_set():
        return
    labels = template["metadata"]["labels"]
    if any(labels[key.text].value != value.value for key, value in spec["selector"].entries()):
        labels.invalid("`selector` does not match template `labels`", shown(labels.value))
    new.add(template_errors(template.value, template.path))
    template["spec"]["restartPolicy"].one_of(("Always",))
    if (deadline := template["spec"]["activeDeadlineSeconds"]).is_set:
        deadline.forbidden("activeDeadlineSeconds in ReplicationController is not Supported")


def controller_status(new: Field, _: Field) -> None:
    """Check the status of a ReplicationController."""
    status = new["status"]
    status.non_negative("replicas", *_PARTS_OF_REPLICAS, "observedGeneration")
    for part in (status[name] for name in _PARTS_OF_REPLICAS):
        if part.number > status["replicas"].number:
            part.invalid("cannot be greater than status.replicas", part.number)
    if (available := status["availableReplicas"]).number > status["readyReplicas"].number:
        available.invalid("cannot be greater than readyReplicas", available.number)
