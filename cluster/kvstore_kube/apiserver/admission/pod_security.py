"""PodSecurity: enforces the Pod Security Standards that a namespace's labels select."""

import asyncio
import logging
from collections.abc import Iterator, Mapping

from kvstore_kube.apiserver.admission_config import AdmissionConfig
from kvstore_kube.apiserver.admission_interface import Attributes, Operation, Plugin
from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.exchange import annotate
from kvstore_kube.kube_api.accessors import labels_of, name_of
from kvstore_kube.kube_api.admission.pod_security import (
    Level,
    Standard,
    Violation,
    policy_of,
    violations,
)
from kvstore_kube.kube_api.built_in import NAMESPACES, PODS
from kvstore_kube.kube_api.errors import forbidden, invalid
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, quoted

logger = logging.getLogger(__name__)

PODS_CHECKED_MAX = 3000
"""The maximum number of existing pods to check when a namespace's level changes."""
_PODS_PER_YIELD = 50
"""Yield to the event loop after checking this many pods."""
TEMPLATES: Mapping[tuple[str, str], tuple[str, ...]] = {
    ("", "podtemplates"): ("template",),
    ("", "replicationcontrollers"): ("spec", "template"),
    ("apps", "daemonsets"): ("spec", "template"),
    ("apps", "deployments"): ("spec", "template"),
    ("apps", "replicasets"): ("spec", "template"),
    ("apps", "statefulsets"): ("spec", "template"),
    ("batch", "cronjobs"): ("spec", "jobTemplate", "spec", "template"),
    ("batch", "jobs"): ("spec", "template"),
}
CHECKED_SUBRESOURCES = frozenset({"", "ephemeralcontainers", "resize"})
"""The subresources of a pod that change its spec."""
_SECCOMP = ("seccomp.security.alpha.kubernetes.io/", "container.seccomp.security.alpha.")


class PodSecurity(Plugin):
    """Rejects pods that violate the enforced level; warns about or audits pods and templates."""

    def __init__(self, context: ServerContext, settings: AdmissionConfig) -> None:
        self._defaults = settings.defaults
        self._exempt = settings.exemptions
        self._context = context

    async def validate(self, attributes: Attributes) -> None:
        """Reject violating pods, and namespaces with invalid PodSecurity labels."""
        obj, resource = attributes.obj, attributes.resource
        place = (resource.group, resource.plural)
        if obj is None or attributes.operation not in (Operation.CREATE, Operation.UPDATE):
            return
        if place == ("", "pods"):
            if attributes.subresource in CHECKED_SUBRESOURCES and _is_new(obj, attributes.old):
                await self._check(attributes, obj, is_pod=True)
        elif attributes.subresource:
            return
        elif place == ("", "namespaces"):
            await self._check_namespace(attributes, obj)
        elif template := object_at(obj, *TEMPLATES.get(place, ("",))):
            await self._check(attributes, template, is_pod=False)

    async def _check(self, attributes: Attributes, pod: JsonObject, *, is_pod: bool) -> None:
        is_exempt = attributes.user.name in self._exempt.usernames
        if is_exempt or self._is_exempt(attributes.namespace, pod):
            return
        namespace = await self._context.look_up(NAMESPACES, "", attributes.namespace)
        policy = policy_of(namespace.labels if namespace else {}, self._defaults)
        if is_pod and (broken := violations(pod, policy.enforce)):
            why = f"violates PodSecurity {_describe(policy.enforce, broken)}"
            raise forbidden("pods", "", attributes.name, why)
        if broken := violations(pod, policy.audit):
            message = f"would violate PodSecurity {_describe(policy.audit, broken)}"
            annotate("pod-security.kubernetes.io/audit-violations", message)
            about = {"resource": attributes.resource.plural, "object": attributes.name}
            logger.info("PodSecurity audit annotation: %s", message, extra=about)
        if broken := violations(pod, policy.warn):
            attributes.warnings.append(
                f"would violate PodSecurity {_describe(policy.warn, broken)}"
            )

    def _is_exempt(self, namespace: str, pod: JsonObject) -> bool:
        runtime_class = member(pod, "spec", "runtimeClassName")
        return namespace in self._exempt.namespaces or runtime_class in self._exempt.runtime_classes

    async def _check_namespace(self, attributes: Attributes, namespace: JsonObject) -> None:
        policy = policy_of(labels_of(namespace), self._defaults)
        before = policy_of(labels_of(attributes.old), self._defaults)
        if policy.errors and policy.errors != before.errors:
            raise invalid("Namespace", "", attributes.name, policy.errors)
        new, old = policy.enforce, before.enforce
        is_stricter = new.level > (old.level if new.minor == old.minor else Level.PRIVILEGED)
        if attributes.operation is Operation.UPDATE and new != old and is_stricter:
            attributes.warnings += await self._warnings(attributes.name, new)

    async def _warnings(self, namespace: str, standard: Standard) -> list[str]:
        """Return warnings for existing pods that the new level would forbid."""
        entries = list(self._context.cache.range(self._context.prefix(PODS, namespace)))
        warnings = []
        if len(entries) > PODS_CHECKED_MAX:
            warnings.append(
                "new PodSecurity enforce level only checked against the first"
                f" {PODS_CHECKED_MAX} of {len(entries)} existing pods"
            )
        by_reason: dict[str, list[str]] = {}
        for count, entry in enumerate(entries[:PODS_CHECKED_MAX], 1):
            pod = entry.decoded()
            if not self._is_exempt(namespace, pod) and (broken := violations(pod, standard)):
                reasons = ", ".join(violation.reason for violation in broken)
                by_reason.setdefault(reasons, []).append(name_of(pod))
            if count % _PODS_PER_YIELD == 0:
                await asyncio.sleep(0)
        if by_reason:
            warnings.append(
                f"existing pods in namespace {quoted(namespace)} violate the new PodSecurity"
                f" enforce level {quoted(str(standard))}"
            )
        return warnings + sorted(f"{_named(pods)}: {why}" for why, pods in by_reason.items())


def _describe(standard: Standard, broken: list[Violation]) -> str:
    return f"{quoted(str(standard))}: {', '.join(map(str, broken))}"


def _named(pods: list[str]) -> str:
    others = len(pods) - 1
    more = f" (and {others} other pod{'s' if others > 1 else ''})" if others else ""
    return f"{min(pods)}{more}"


def _is_new(pod: JsonObject, old: JsonObject | None) -> bool:
    """Whether the request changes a pod field that the standards cover."""
    return old is None or list(_checked_fields(pod)) != list(_checked_fields(old))


def _checked_fields(pod: JsonObject) -> Iterator[object]:
    for kind in ("initContainers", "containers", "ephemeralContainers"):
        for container in list_at(pod, "spec", kind):
            yield kind, container.get("name"), container.get("image")
            yield member(container, "securityContext")
    for name, value in sorted(object_at(pod, "metadata", "annotations").items()):
        if name.startswith(_SECCOMP):
            yield name, value
