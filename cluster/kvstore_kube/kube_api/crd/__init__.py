"""Custom resources: validates CustomResourceDefinitions (CRDs) and the objects that they define.

definition   CRD validation and status, and the resources that a CRD defines
structural   checks that schemas are structural, and that CEL rules name existing fields
shaping      pruning and defaulting
validation   validates custom objects
values       validates values against their OpenAPI schema
rules        CEL rules (x-kubernetes-validations)
rule_values  converts objects to CEL values
former       finds a field's old value, for ratcheting and transition rules
embedded     embedded resources (x-kubernetes-embedded-resource)
conversion   conversion webhooks
"""

from kvstore_kube.kube_api.crd.definition import (
    CustomResource,
    custom_resources,
    definition_errors,
    definition_update_errors,
    established,
)
from kvstore_kube.kube_api.crd.shaping import custom_decoded, custom_defaulted
from kvstore_kube.kube_api.crd.validation import custom_errors

__all__ = [
    "CustomResource",
    "custom_decoded",
    "custom_defaulted",
    "custom_errors",
    "custom_resources",
    "definition_errors",
    "definition_update_errors",
    "established",
]
