"""The order of the admission plugins."""

from collections.abc import Collection

from kvstore_kube.apiserver.admission.certificates import CertificateRequests
from kvstore_kube.apiserver.admission.cluster_policy import DenyPrivileged, DenyServiceExternalIPs
from kvstore_kube.apiserver.admission.default_classes import (
    DefaultIngressClass,
    DefaultStorageClass,
)
from kvstore_kube.apiserver.admission.limits import LimitRanger, ResourceQuota
from kvstore_kube.apiserver.admission.mutating_policies import MutatingPolicies
from kvstore_kube.apiserver.admission.namespaces import DefaultAccounts, NamespaceLifecycle
from kvstore_kube.apiserver.admission.node_certificates import NodeCertificateRequests
from kvstore_kube.apiserver.admission.node_restriction import NodeRestriction
from kvstore_kube.apiserver.admission.nodes_and_volumes import (
    PersistentVolumeClaimResize,
    StorageObjectInUseProtection,
    TaintNodesByCondition,
)
from kvstore_kube.apiserver.admission.owner_references import OwnerReferences
from kvstore_kube.apiserver.admission.pod_security import PodSecurity
from kvstore_kube.apiserver.admission.pods import (
    DefaultTolerationSeconds,
    PodResizeValidator,
    PodTopologyLabels,
    Priority,
)
from kvstore_kube.apiserver.admission.policies import AdmissionPolicies
from kvstore_kube.apiserver.admission.rbac_escalation import RbacEscalation
from kvstore_kube.apiserver.admission.runtime_classes import RuntimeClass
from kvstore_kube.apiserver.admission.service_accounts import ServiceAccount
from kvstore_kube.apiserver.admission.webhooks import MutatingWebhooks, ValidatingWebhooks
from kvstore_kube.apiserver.admission_config import AdmissionConfig
from kvstore_kube.apiserver.admission_interface import Plugin
from kvstore_kube.apiserver.authorization.rbac import Rbac
from kvstore_kube.apiserver.context import ServerContext

ALWAYS_ENABLED = ""
"""Stands for plugins that have no single upstream name and so cannot be disabled."""
SERVICE_ACCOUNT = "ServiceAccount"
OFF_BY_DEFAULT = frozenset(
    {"OwnerReferencesPermissionEnforcement", "NodeRestriction", "DenyServiceExternalIPs"}
)


def plugins(  # noqa: PLR0913  # one for each flag
    context: ServerContext,
    rbac: Rbac,
    *,
    without: Collection[str] = (),
    also: Collection[str] = (),
    creates_accounts: bool = True,
    allows_privileged: bool = True,
    settings: AdmissionConfig | None = None,
) -> list[Plugin]:
    """Return the default plugins and those in `also`, less `without`, in Kubernetes' order."""
    named = [
        *([] if allows_privileged else [(ALWAYS_ENABLED, DenyPrivileged())]),
        ("NamespaceLifecycle", NamespaceLifecycle(context)),
        ("LimitRanger", LimitRanger(context)),
        *([(SERVICE_ACCOUNT, DefaultAccounts(context))] if creates_accounts else []),
        (SERVICE_ACCOUNT, ServiceAccount(context)),
        ("NodeRestriction", NodeRestriction(context, rbac)),
        ("TaintNodesByCondition", TaintNodesByCondition()),
        ("PodSecurity", PodSecurity(context, settings or AdmissionConfig())),
        ("Priority", Priority(context)),
        ("DefaultTolerationSeconds", DefaultTolerationSeconds(context)),
        ("DefaultStorageClass", DefaultStorageClass(context)),
        ("StorageObjectInUseProtection", StorageObjectInUseProtection()),
        ("OwnerReferencesPermissionEnforcement", OwnerReferences(context, rbac)),
        ("PersistentVolumeClaimResize", PersistentVolumeClaimResize(context)),
        ("RuntimeClass", RuntimeClass(context)),
        (ALWAYS_ENABLED, CertificateRequests(rbac)),
        (ALWAYS_ENABLED, NodeCertificateRequests(context, rbac)),
        (ALWAYS_ENABLED, RbacEscalation(context, rbac)),
        ("DefaultIngressClass", DefaultIngressClass(context)),
        ("DenyServiceExternalIPs", DenyServiceExternalIPs()),
        ("PodTopologyLabels", PodTopologyLabels(context)),
        ("PodResizeValidator", PodResizeValidator(context)),
        ("MutatingAdmissionPolicy", MutatingPolicies(context, rbac)),
        ("MutatingAdmissionWebhook", MutatingWebhooks(context, rbac)),
        ("ValidatingAdmissionPolicy", AdmissionPolicies(context, rbac)),
        ("ValidatingAdmissionWebhook", ValidatingWebhooks(context, rbac)),
        # Last, so that no other plugin rejects an object after it was charged to a quota.
        ("ResourceQuota", ResourceQuota(context)),
    ]
    off = {*without, *OFF_BY_DEFAULT.difference(also)}
    return [plugin for name, plugin in named if name not in off]
