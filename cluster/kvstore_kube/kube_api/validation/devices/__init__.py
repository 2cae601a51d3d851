"""Validates the kinds of resource.k8s.io: Dynamic Resource Allocation (DRA).

claims, claim_status   ResourceClaims, their templates, and DeviceClasses
slices, capacities     ResourceSlices and DeviceTaintRules
parts, selectors       what they share: names, lists, taints; CEL expressions
"""

from kvstore_kube.kube_api.validation.devices import claim_status, claims, slices
from kvstore_kube.kube_api.validation.fields import checker

_GROUP = "resource.k8s.io"

WRITE_CHECKS = {
    (_GROUP, "DeviceClass"): checker(claims.check_class),
    (_GROUP, "DeviceTaintRule"): checker(slices.check_taint_rule),
    (_GROUP, "ResourceClaim"): checker(claims.check_claim),
    (_GROUP, "ResourceClaimTemplate"): checker(claims.check_template),
    (_GROUP, "ResourceSlice"): checker(slices.check_slice),
}
STATUS_CHECKS = {
    (_GROUP, "DeviceTaintRule"): checker(slices.check_taint_rule_status),
    (_GROUP, "ResourceClaim"): checker(claim_status.check_status),
}
