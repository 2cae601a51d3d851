"""What a server can be told to refuse everywhere: external IPs, and privileged containers."""

from kvstore_kube.apiserver.admission.pod_security import CHECKED_SUBRESOURCES, TEMPLATES
from kvstore_kube.apiserver.admission_interface import Attributes, Plugin
from kvstore_kube.kube_api import field_errors
from kvstore_kube.kube_api.errors import forbidden, invalid
from kvstore_kube.kube_api.objects import list_at, member

_POD_HOLDERS = {("", "pods"): (), **TEMPLATES}


class DenyServiceExternalIPs(Plugin):
    """Lets a Service keep or lose its `externalIPs`, but gain none."""

    async def validate(self, attributes: Attributes) -> None:
        """Reject a new address."""
        resource = attributes.resource
        if (resource.group, resource.plural, attributes.subresource) != ("", "services", ""):
            return
        before = list_at(attributes.old, "spec", "externalIPs")
        if any(ip not in before for ip in list_at(attributes.obj, "spec", "externalIPs")):
            why = "Use of external IPs is denied by admission control"
            raise forbidden("services", "", attributes.name, why)


class DenyPrivileged(Plugin):
    """`--allow-privileged=false`, which in kube-apiserver is a part of validation."""

    async def validate(self, attributes: Attributes) -> None:
        """Reject a pod or a template with a privileged container."""
        resource = attributes.resource
        holder = _POD_HOLDERS.get((resource.group, resource.plural))
        if holder is None or attributes.subresource not in CHECKED_SUBRESOURCES:
            return
        errors = [
            field_errors.forbidden(
                f"{'.'.join((*holder, 'spec', kind))}[{index}].securityContext.privileged",
                "disallowed by cluster policy",
            )
            for kind in ("containers", "initContainers", "ephemeralContainers")
            for index, container in enumerate(list_at(attributes.obj, *holder, "spec", kind))
            if member(container, "securityContext", "privileged")
        ]
        if errors:
            raise invalid(resource.kind, resource.group, attributes.name, errors)
