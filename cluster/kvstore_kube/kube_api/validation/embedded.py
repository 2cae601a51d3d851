"""Checks of the core group's types where kinds of other groups embed them."""

from kvstore_kube.kube_api.validation import pods
from kvstore_kube.kube_api.validation.claims import claim_spec_errors
from kvstore_kube.kube_api.validation.fields import Field
from kvstore_kube.kube_api.validation.placement import node_selector_errors, toleration_errors
from kvstore_kube.kube_api.validation.resources import container_name_errors, requirement_errors


def check_pod_template(template: Field) -> None:
    """Check a controller's pod template."""
    template.add(pods.template_errors(template.value or {}, template.path))


def check_pod_metadata(template: Field) -> None:
    """Check only the labels and annotations of a pod template."""
    template.add(pods.metadata_errors(template["metadata"].value or {}, template.path))


def check_claim_spec(spec: Field) -> None:
    """Check the spec in a template of PersistentVolumeClaims."""
    spec.add(claim_spec_errors(spec.value or {}, spec.path))


def check_tolerations(tolerations: Field) -> None:
    """Check a list of tolerations."""
    tolerations.add(toleration_errors(tolerations.items, tolerations.path))


def check_node_selector(selector: Field) -> None:
    """Check an optional NodeSelector."""
    if selector.is_set:
        selector.add(node_selector_errors(selector.value, selector.path))


def check_container_resource_name(name: Field) -> None:
    """Check the name of a resource that a container can request."""
    name.add(container_name_errors(name.path, name.text))


def check_limits(limits: Field) -> None:
    """Check amounts as the limits of a container, whose `resources` have the path of `limits`."""
    limits.add(requirement_errors({"limits": limits.value}, limits.path))
