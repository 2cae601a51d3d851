"""The strategies of kinds with special behavior; all other kinds use `strategy.DEFAULT`.

core           the short ones of the core group
pods           the initial status, and graceful deletion
services       with `ip_families`, and the allocators `cluster_ips` and `node_ports`
workloads      jobs, replication controllers, autoscalers, events
generations    PriorityClasses, NetworkPolicies, webhook configurations
node_support   warnings of what kvstore's nodes ignore in NetworkPolicies and Services
certificates   CertificateSigningRequests
api_machinery  CRDs, APIServices, flow control, ServiceCIDRs

`admission_policies`, `devices`, `endpoint_slices`, `pod_certificates`, `storage` and
`trust_bundles` have the kinds that their names say. `signers` has what the kinds of
certificates.k8s.io share.
"""

from collections.abc import Mapping

from kvstore_kube.apiserver.registry.strategies.admission_policies import (
    BindingStrategy,
    PolicyStrategy,
)
from kvstore_kube.apiserver.registry.strategies.api_machinery import (
    ApiServiceStrategy,
    CustomStrategy,
    DefinitionStrategy,
    FlowControlStrategy,
    FlowSchemaStrategy,
    ServiceRangeStrategy,
)
from kvstore_kube.apiserver.registry.strategies.certificates import CertificateRequestStrategy
from kvstore_kube.apiserver.registry.strategies.core import (
    EventStrategy,
    LimitRangeStrategy,
    NamespaceStrategy,
    NodeStrategy,
    SecretStrategy,
    ServiceAccountStrategy,
    VolumeClaimStrategy,
    VolumeStrategy,
)
from kvstore_kube.apiserver.registry.strategies.devices import (
    ClaimStrategy,
    ClaimTemplateStrategy,
    SliceStrategy,
    TaintRuleStrategy,
)
from kvstore_kube.apiserver.registry.strategies.endpoint_slices import EndpointSliceStrategy
from kvstore_kube.apiserver.registry.strategies.generations import (
    EmptinessStrategy,
    PriorityClassStrategy,
)
from kvstore_kube.apiserver.registry.strategies.node_support import (
    MigrationStrategy,
    NetworkPolicyStrategy,
)
from kvstore_kube.apiserver.registry.strategies.pod_certificates import PodCertificateStrategy
from kvstore_kube.apiserver.registry.strategies.pods import PodStrategy
from kvstore_kube.apiserver.registry.strategies.services import ServiceStrategy
from kvstore_kube.apiserver.registry.strategies.storage import DriverStrategy
from kvstore_kube.apiserver.registry.strategies.trust_bundles import TrustBundleStrategy
from kvstore_kube.apiserver.registry.strategies.workloads import (
    AutoscalerStrategy,
    DaemonSetStrategy,
    DeploymentStrategy,
    JobStrategy,
    OrphaningStrategy,
)
from kvstore_kube.apiserver.registry.strategy import DEFAULT, Strategy
from kvstore_kube.kube_api.resource import Resource

_BY_RESOURCE: Mapping[tuple[str, str], Strategy] = {
    ("", "events"): EventStrategy(),
    ("events.k8s.io", "events"): EventStrategy(),
    ("", "limitranges"): LimitRangeStrategy(),
    ("", "namespaces"): NamespaceStrategy(),
    ("", "nodes"): NodeStrategy(),
    ("", "persistentvolumeclaims"): VolumeClaimStrategy(),
    ("", "persistentvolumes"): VolumeStrategy(),
    ("", "pods"): PodStrategy(),
    ("", "secrets"): SecretStrategy(),
    ("", "serviceaccounts"): ServiceAccountStrategy(),
    ("", "services"): ServiceStrategy(),
    ("", "replicationcontrollers"): OrphaningStrategy(),
    ("apiextensions.k8s.io", "customresourcedefinitions"): DefinitionStrategy(),
    ("certificates.k8s.io", "certificatesigningrequests"): CertificateRequestStrategy(),
    ("autoscaling", "horizontalpodautoscalers"): AutoscalerStrategy(),
    ("batch", "jobs"): JobStrategy(),
    ("apiregistration.k8s.io", "apiservices"): ApiServiceStrategy(),
    ("flowcontrol.apiserver.k8s.io", "flowschemas"): FlowSchemaStrategy(),
    ("networking.k8s.io", "servicecidrs"): ServiceRangeStrategy(),
    ("flowcontrol.apiserver.k8s.io", "prioritylevelconfigurations"): FlowControlStrategy(),
    ("admissionregistration.k8s.io", "mutatingadmissionpolicies"): PolicyStrategy(),
    ("admissionregistration.k8s.io", "mutatingadmissionpolicybindings"): BindingStrategy(),
    ("admissionregistration.k8s.io", "validatingadmissionpolicies"): PolicyStrategy(),
    ("admissionregistration.k8s.io", "validatingadmissionpolicybindings"): BindingStrategy(),
    ("apps", "daemonsets"): DaemonSetStrategy(),
    ("apps", "deployments"): DeploymentStrategy(),
    ("discovery.k8s.io", "endpointslices"): EndpointSliceStrategy(),
    ("certificates.k8s.io", "clustertrustbundles"): TrustBundleStrategy(),
    ("certificates.k8s.io", "podcertificaterequests"): PodCertificateStrategy(),
    ("resource.k8s.io", "devicetaintrules"): TaintRuleStrategy(),
    ("resource.k8s.io", "resourceclaims"): ClaimStrategy(),
    ("resource.k8s.io", "resourceclaimtemplates"): ClaimTemplateStrategy(),
    ("resource.k8s.io", "resourceslices"): SliceStrategy(),
    ("storage.k8s.io", "csidrivers"): DriverStrategy(),
    ("storagemigration.k8s.io", "storageversionmigrations"): MigrationStrategy(),
    ("scheduling.k8s.io", "priorityclasses"): PriorityClassStrategy(),
    ("networking.k8s.io", "networkpolicies"): NetworkPolicyStrategy(),
    ("admissionregistration.k8s.io", "mutatingwebhookconfigurations"): EmptinessStrategy(),
    ("admissionregistration.k8s.io", "validatingwebhookconfigurations"): EmptinessStrategy(),
}
_CUSTOM = CustomStrategy()

_RETURNS_DELETED_OBJECT = frozenset(
    {
        *(("", "namespaces"), ("", "persistentvolumeclaims"), ("", "persistentvolumes")),
        *(("", "pods"), ("", "podtemplates"), ("", "resourcequotas"), ("", "serviceaccounts")),
        *(("", "services"), ("storage.k8s.io", "csidrivers"), ("storage.k8s.io", "csinodes")),
        *(("storage.k8s.io", "storageclasses"), ("storage.k8s.io", "volumeattachments")),
        *(("storage.k8s.io", "volumeattributesclasses"), ("resource.k8s.io", "deviceclasses")),
        *(("resource.k8s.io", "resourceclaims"), ("resource.k8s.io", "resourceclaimtemplates")),
        ("resource.k8s.io", "resourceslices"),
    }
)


def strategy_of(resource: Resource) -> Strategy:
    """Return the strategy of a resource."""
    if resource.is_custom:
        return _CUSTOM
    return _BY_RESOURCE.get((resource.group, resource.plural), DEFAULT)


def returns_deleted_object(resource: Resource) -> bool:
    """Whether a delete always responds with the object instead of a Status."""
    return (resource.group, resource.plural) in _RETURNS_DELETED_OBJECT
