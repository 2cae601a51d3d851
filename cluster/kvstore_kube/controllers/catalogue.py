"""The registry of controllers, keyed by the names that `--controllers` accepts."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Network

from kvstore_kube.controllers.autoscaling.autoscaler import AutoscalerController
from kvstore_kube.controllers.batch.cron_job import CronJobController
from kvstore_kube.controllers.batch.job import JobController
from kvstore_kube.controllers.batch.ttl_after_finished import TtlAfterFinishedController
from kvstore_kube.controllers.garbage_collection.garbage_collector import GarbageCollector
from kvstore_kube.controllers.garbage_collection.namespaces import NamespaceController
from kvstore_kube.controllers.garbage_collection.pod_gc import PodGcController
from kvstore_kube.controllers.identity.account_tokens import AccountTokensController
from kvstore_kube.controllers.identity.certificate_authority import CertificateAuthority
from kvstore_kube.controllers.identity.certificate_requests import (
    CertificateCleaner,
    CertificateSigningController,
)
from kvstore_kube.controllers.identity.pod_certificates import (
    PodCertificateCleaner,
    TrustBundlePublisher,
)
from kvstore_kube.controllers.identity.root_ca_publisher import RootCertificateController
from kvstore_kube.controllers.identity.service_accounts import ServiceAccountsController
from kvstore_kube.controllers.network.endpoint_slices import EndpointSliceController
from kvstore_kube.controllers.network.endpoints import EndpointsController
from kvstore_kube.controllers.network.load_balancers import LoadBalancerController
from kvstore_kube.controllers.network.slice_mirroring import SliceMirroringController
from kvstore_kube.controllers.nodes.node_lifecycle import NodeLifecycleController
from kvstore_kube.controllers.policy.admission_policies import PolicyStatusController, Read
from kvstore_kube.controllers.policy.disruption import DisruptionController
from kvstore_kube.controllers.policy.resource_quota import ResourceQuotaController
from kvstore_kube.controllers.storage.ephemeral_volumes import EphemeralVolumesController
from kvstore_kube.controllers.storage.persistent_volumes import (
    VolumeClaimsController,
    VolumesController,
)
from kvstore_kube.controllers.storage.volume_protection import (
    AttributesClassProtectionController,
    ClaimProtectionController,
    VolumeProtectionController,
)
from kvstore_kube.controllers.workloads.daemon_set import DaemonSetController
from kvstore_kube.controllers.workloads.deployment import DeploymentController
from kvstore_kube.controllers.workloads.replica_set import ReplicaSetController
from kvstore_kube.controllers.workloads.stateful_set import StatefulSetController
from kvstore_kube.informer.controller import Controller
from kvstore_kube.informer.discovery import Kinds
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import REPLICA_SETS, REPLICATION_CONTROLLERS
from kvstore_kube.kube_api.resource import Resource


@dataclass(frozen=True, slots=True)
class Setting:
    """Settings that only some controllers need."""

    discover: Callable[[], Awaitable[Sequence[Resource]]]
    read: Read
    root_certificate: str = ""
    volume_directory: str = ""
    """The parent directory of provisioned hostPath volumes; empty disables provisioning."""
    authority: CertificateAuthority | None = None
    """The CA that signs approved CSRs; None disables signing."""
    load_balancer_range: IPv4Network | None = None
    """The addresses for LoadBalancer Services; None leaves them pending."""


Factory = Callable[[Environment, Setting], Controller]
CONTROLLERS: Mapping[str, Factory] = {
    "cronjob": lambda environment, _: CronJobController(environment),
    "csrcleaner": lambda environment, _: CertificateCleaner(environment),
    "csrsigning": lambda environment, setting: CertificateSigningController(
        environment, setting.authority
    ),
    "daemonset": lambda environment, _: DaemonSetController(environment),
    "deployment": lambda environment, _: DeploymentController(environment),
    "disruption": lambda environment, setting: DisruptionController(environment, setting.discover),
    "endpoint": lambda environment, _: EndpointsController(environment),
    "endpointslice": lambda environment, _: EndpointSliceController(environment),
    "endpointslicemirroring": lambda environment, _: SliceMirroringController(environment),
    "ephemeral-volume": lambda environment, _: EphemeralVolumesController(environment),
    "garbagecollector": lambda environment, setting: GarbageCollector(
        environment, setting.discover
    ),
    "horizontalpodautoscaling": lambda environment, setting: AutoscalerController(
        environment, Kinds(setting.discover), setting.read
    ),
    "job": lambda environment, _: JobController(environment),
    "kube-apiserver-serving-clustertrustbundle-publisher": lambda environment, setting: (
        TrustBundlePublisher(environment, setting.root_certificate)
    ),
    "namespace": lambda environment, setting: NamespaceController(environment, setting.discover),
    "node-lifecycle": lambda environment, _: NodeLifecycleController(environment),
    "pod-garbage-collector": lambda environment, _: PodGcController(environment),
    "podcertificaterequest-cleaner": lambda environment, _: PodCertificateCleaner(environment),
    "persistentvolume-binder": lambda environment, setting: VolumeClaimsController(
        environment, setting.volume_directory
    ),
    "persistentvolume-reclaimer": lambda environment, setting: VolumesController(
        environment, setting.volume_directory
    ),
    "persistentvolume-protection": lambda environment, _: VolumeProtectionController(environment),
    "persistentvolumeclaim-protection": lambda environment, _: ClaimProtectionController(
        environment
    ),
    "replicaset": lambda environment, _: ReplicaSetController(environment, REPLICA_SETS),
    "replicationcontroller": lambda environment, _: ReplicaSetController(
        environment, REPLICATION_CONTROLLERS
    ),
    "resourcequota": lambda environment, setting: ResourceQuotaController(
        environment, setting.discover
    ),
    "root-ca-certificate-publisher": lambda environment, setting: RootCertificateController(
        environment, setting.root_certificate
    ),
    "service-lb": lambda environment, setting: LoadBalancerController(
        environment, setting.load_balancer_range
    ),
    "serviceaccount": lambda environment, _: ServiceAccountsController(environment),
    "serviceaccount-token": lambda environment, setting: AccountTokensController(
        environment, setting.root_certificate
    ),
    "statefulset": lambda environment, _: StatefulSetController(environment),
    "ttl-after-finished": lambda environment, _: TtlAfterFinishedController(environment),
    "validatingadmissionpolicy-status": lambda environment, setting: PolicyStatusController(
        environment, setting.read
    ),
    "volumeattributesclass-protection": lambda environment, _: AttributesClassProtectionController(
        environment
    ),
}


class UnknownControllers(Exception):
    """`--controllers` names controllers that do not exist."""


def selected(wanted: str) -> Sequence[str]:
    """Parse `--controllers`: `*,-job` enables all but `job`; `job,cronjob` only those two.

    Raises:
        UnknownControllers: a name is not in the registry.
    """
    words = [word.strip() for word in wanted.split(",") if word.strip()]
    named = [word.removeprefix("-") for word in words if word != "*"]
    unknown = [name for name in named if name not in CONTROLLERS]
    if unknown:
        known = ", ".join(CONTROLLERS)
        raise UnknownControllers(f"no such controllers: {', '.join(unknown)} (known: {known})")
    on = {word for word in words if not word.startswith("-")}
    off = {word.removeprefix("-") for word in words if word.startswith("-")}
    return [name for name in CONTROLLERS if name not in off and ("*" in on or name in on)]
