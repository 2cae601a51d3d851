"""Validates pods and pod templates.

spec                               the spec as a whole, and the annotations
containers, environment, mounts    containers; their variables; their use of volumes
probes                             probes and lifecycle hooks
security, profiles                 security contexts; seccomp and AppArmor
volumes, projections               volumes; those that the kubelet fills from API objects
updates, resizing, status          what may change, directly and through subresources
warnings                           what is valid but deprecated or doubtful
"""

from kvstore_kube.kube_api.validation.pods.containers import PROTOCOLS
from kvstore_kube.kube_api.validation.pods.spec import metadata_errors, template_errors

__all__ = ["PROTOCOLS", "metadata_errors", "template_errors"]
