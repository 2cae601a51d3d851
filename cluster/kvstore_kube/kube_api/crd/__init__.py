"""Custom resources: validates CustomResourceDefinitions (CRDs) and the objects that they define.

definition         validates CRDs
schema_checks      validates their schemas: keywords, defaults, selectable fields
structural         checks that schemas are structural
rule_checks        checks the CEL rules in schemas
conversion_checks  validates `spec.conversion`
status             accepted names and conditions
resources          the resources that a CRD defines
nodes              compiled schemas
shaping            pruning and defaulting
validation         validates custom objects
values             validates values against their OpenAPI schema
rules              evaluates CEL rules (x-kubernetes-validations)
rule_tree          the rules of a schema, and their compilation
rule_types         the CEL types and sizes of schemas
rule_values        converts objects to CEL values
former             finds a field's old value, for ratcheting and transition rules
embedded           embedded resources (x-kubernetes-embedded-resource)
conversion         conversion webhooks
"""

from kvstore_kube.kube_api.crd.definition import definition_errors, definition_status_errors
from kvstore_kube.kube_api.crd.resources import CustomResource, custom_resources
from kvstore_kube.kube_api.crd.shaping import custom_decoded, custom_defaulted
from kvstore_kube.kube_api.crd.status import established
from kvstore_kube.kube_api.crd.validation import custom_errors

__all__ = [
    "CustomResource",
    "custom_decoded",
    "custom_defaulted",
    "custom_errors",
    "custom_resources",
    "definition_errors",
    "definition_status_errors",
    "established",
]
