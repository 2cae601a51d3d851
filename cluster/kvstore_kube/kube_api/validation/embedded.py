"""Checks of the core group's types where kinds of other groups embed them."""

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.validation import pods
from kvstore_kube.kube_api.validation.fields import Field
from kvstore_kube.kube_api.validation.placement import toleration_errors


def check_pod_template(template: Field, old: Field) -> None:
    """Check a controller's pod template. `old` is the stored one, if any."""
    template.add(pods.template_errors(template.value or {}, template.path))


def check_pod_metadata(template: Field) -> None:
    """Check only the labels and annotations of a pod template."""
    template.add(pods.metadata_errors(template["metadata"].value or {}, template.path))


def check_claim_spec(spec: Field) -> None:
    """Check the spec in a template of PersistentVolumeClaims."""
    spec["accessModes"].require("at least 1 access mode is required")
    spec["resources"]["requests"]["storage"].at(f"{spec.path}.resources[storage]").require()


def check_inline_volume(spec: Field) -> None:
    """Check the spec of a PersistentVolume that a VolumeAttachment has inline."""
    spec["accessModes"].require()
    spec["csi"].require_set("has to be specified in the context of inline volumes")


def check_tolerations(tolerations: Field) -> None:
    """Check a list of tolerations."""
    tolerations.add(toleration_errors(tolerations.items, tolerations.path))


def check_node_selector(selector: Field) -> None:
    """Check an optional NodeSelector."""
    if selector.is_set:
        selector["nodeSelectorTerms"].require("must have at least one node selector term")


def check_container_resource_name(name: Field) -> None:
    """Check the name of a resource that a container can request."""
    name.follows(names.qualified_name)


def check_limits(limits: Field) -> None:
    """Check amounts as the limits of a container, whose `resources` have the path of `limits`."""
    for name, amount in limits.at(f"{limits.path}.limits").entries():
        check_container_resource_name(name)
        amount.non_negative_quantity()
