"""Constants for the built-in resources that the components refer to."""

from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.resource import Resource


def resource(api_version: str, plural: str) -> Resource:
    """Return a built-in resource: `resource("apps/v1", "deployments")`."""
    group, _, version = api_version.rpartition("/")
    if (group, version, plural) not in BY_PLURAL:
        raise KeyError(
            f"{api_version} has no built-in resource {plural}: give the plural in lower case, such"
            " as configmaps, or describe a custom resource with Resource(...)"
        )
    return BY_PLURAL[group, version, plural]


CONFIG_MAPS = resource("v1", "configmaps")
ENDPOINTS = resource("v1", "endpoints")
EVENTS = resource("v1", "events")
LIMIT_RANGES = resource("v1", "limitranges")
NAMESPACES = resource("v1", "namespaces")
NODES = resource("v1", "nodes")
PERSISTENT_VOLUME_CLAIMS = resource("v1", "persistentvolumeclaims")
PERSISTENT_VOLUMES = resource("v1", "persistentvolumes")
PODS = resource("v1", "pods")
REPLICATION_CONTROLLERS = resource("v1", "replicationcontrollers")
RESOURCE_QUOTAS = resource("v1", "resourcequotas")
SECRETS = resource("v1", "secrets")
SERVICE_ACCOUNTS = resource("v1", "serviceaccounts")
SERVICES = resource("v1", "services")
CONTROLLER_REVISIONS = resource("apps/v1", "controllerrevisions")
DAEMON_SETS = resource("apps/v1", "daemonsets")
DEPLOYMENTS = resource("apps/v1", "deployments")
REPLICA_SETS = resource("apps/v1", "replicasets")
STATEFUL_SETS = resource("apps/v1", "statefulsets")
AUTOSCALERS = resource("autoscaling/v2", "horizontalpodautoscalers")
CERTIFICATE_REQUESTS = resource("certificates.k8s.io/v1", "certificatesigningrequests")
CLUSTER_TRUST_BUNDLES = resource("certificates.k8s.io/v1", "clustertrustbundles")
POD_CERTIFICATE_REQUESTS = resource("certificates.k8s.io/v1", "podcertificaterequests")
CRON_JOBS = resource("batch/v1", "cronjobs")
JOBS = resource("batch/v1", "jobs")
LEASES = resource("coordination.k8s.io/v1", "leases")
ENDPOINT_SLICES = resource("discovery.k8s.io/v1", "endpointslices")
NETWORK_POLICIES = resource("networking.k8s.io/v1", "networkpolicies")
POD_DISRUPTION_BUDGETS = resource("policy/v1", "poddisruptionbudgets")
VOLUME_ATTRIBUTES_CLASSES = resource("storage.k8s.io/v1", "volumeattributesclasses")
STORAGE_CLASSES = resource("storage.k8s.io/v1", "storageclasses")
PRIORITY_CLASSES = resource("scheduling.k8s.io/v1", "priorityclasses")
