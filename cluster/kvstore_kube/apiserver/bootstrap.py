"""The objects that every cluster has, and the writes with which `upkeep` provides them.

Existing objects stay as they are, but roles and bindings get the rules that a newer server needs.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from ipaddress import IPv4Network

from kvstore_kube.apiserver.authorization.default_roles import AUTOUPDATE
from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.registry import writing
from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.request.user import LOOPBACK_USER
from kvstore_kube.apiserver.storage.store import Modified
from kvstore_kube.kube_api import catalogue, default_levels
from kvstore_kube.kube_api.accessors import name_of, namespace_of
from kvstore_kube.kube_api.errors import ApiError
from kvstore_kube.kube_api.objects import JsonObject, list_at, string_at

MANAGER = "kube-apiserver"
_MANAGERS = {default_levels.API_VERSION: default_levels.MANAGER}
PORT = 6443
NAMESPACES = ("default", "kube-system", "kube-public", "kube-node-lease")
PRIORITY_CLASSES = {
    "system-cluster-critical": (
        2_000_000_000,
        "Used for system critical pods that must run in the cluster, but can be moved to another"
        " node if necessary.",
    ),
    "system-node-critical": (
        2_000_001_000,
        "Used for system critical pods that must not be moved from their current node.",
    ),
}

_API_SERVICE_LABELS = {"kube-aggregator.kubernetes.io/automanaged": "onstart"}
_GROUP_PRIORITIES = {
    "": 18000,
    "apps": 17800,
    "events.k8s.io": 17750,
    "authentication.k8s.io": 17700,
    "authorization.k8s.io": 17600,
    "autoscaling": 17500,
    "batch": 17400,
    "certificates.k8s.io": 17300,
    "networking.k8s.io": 17200,
    "policy": 17100,
    "rbac.authorization.k8s.io": 17000,
    "storage.k8s.io": 16800,
    "admissionregistration.k8s.io": 16700,
    "apiextensions.k8s.io": 16700,
    "scheduling.k8s.io": 16600,
    "coordination.k8s.io": 16500,
    "node.k8s.io": 16300,
    "discovery.k8s.io": 16200,
    "resource.k8s.io": 16200,
    "flowcontrol.apiserver.k8s.io": 16100,
    "storagemigration.k8s.io": 15800,
}
"""The groupPriorityMinimum of each API group, which orders the groups in discovery."""
_VERSION_PRIORITIES = {
    ("", "v1"): 1,
    ("flowcontrol.apiserver.k8s.io", "v1"): 21,
    ("autoscaling", "v2"): 30,
    ("resource.k8s.io", "v1"): 21,
    ("resource.k8s.io", "v1beta2"): 15,
    ("admissionregistration.k8s.io", "v1beta1"): 12,
}
_STABLE_PRIORITY, _BETA_PRIORITY = 15, 9


def namespaces() -> Iterable[JsonObject]:
    """Yield the system namespaces, which must be created before the objects in them."""
    for name in NAMESPACES:
        yield {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}


def service_objects(network: IPv4Network, port: int) -> Iterable[JsonObject]:
    """Yield the ServiceCIDR and the `kubernetes` Service.

    `network` is the service IP range. `port` is the server's port, or 0 if it is not chosen yet.
    """
    yield {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "ServiceCIDR",
        "metadata": {"name": "kubernetes"},
        "spec": {"cidrs": [str(network)]},
    }
    yield {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {
            "name": "kubernetes",
            "namespace": "default",
            "labels": {"component": "apiserver", "provider": "kubernetes"},
        },
        "spec": {
            "clusterIP": str(network[1]),
            "ipFamilyPolicy": "SingleStack",
            "ports": [
                {"name": "https", "port": 443, "protocol": "TCP", "targetPort": port or PORT}
            ],
        },
    }


def priority_classes() -> Iterable[JsonObject]:
    """Yield the system PriorityClasses."""
    for name, (value, description) in PRIORITY_CLASSES.items():
        yield {
            "apiVersion": "scheduling.k8s.io/v1",
            "kind": "PriorityClass",
            "metadata": {"name": name},
            "value": value,
            "description": description,
            "preemptionPolicy": "PreemptLowerPriority",
        }


def default_accounts() -> Iterable[JsonObject]:
    """Return the default service account of each system namespace; older data may lack them."""
    return map(default_account, NAMESPACES)


def default_account(namespace: str) -> JsonObject:
    """Return the `default` service account of a namespace."""
    return {
        "apiVersion": "v1",
        "kind": "ServiceAccount",
        "metadata": {"name": "default", "namespace": namespace},
    }


async def ensure_one(context: ServerContext, obj: JsonObject) -> None:
    """Create a missing object; restore missing rules and subjects of a role or binding."""
    if not _is_served(context, obj):
        return
    call = _call(context, obj)
    entry = context.cache.get(call.key)
    if entry is not None:
        if _missing_items(obj, entry.decoded()):
            await writing.update(call, partial(_completed, obj))
        return
    try:
        await writing.create(call, obj)
    except ApiError as error:
        if error.reason != "AlreadyExists":
            raise


async def revoke(context: ServerContext, binding: JsonObject) -> None:
    """Remove a binding's subjects from the stored one, unless its autoupdate annotation is off."""

    async def without(live: JsonObject) -> JsonObject:
        kept = [
            subject for subject in list_at(live, "subjects") if subject not in binding["subjects"]
        ]
        return live | {"subjects": kept}

    call = _call(context, binding) if _is_served(context, binding) else None
    if call is None or (entry := context.cache.get(call.key)) is None:
        return
    stored = entry.decoded()
    is_bound = any(subject in binding["subjects"] for subject in list_at(stored, "subjects"))
    if is_bound and string_at(stored, "metadata", "annotations", AUTOUPDATE) == "true":
        await writing.update(call, without)


def _missing_items(wanted: JsonObject, live: JsonObject) -> JsonObject:
    """Return the rules and subjects that `live` lacks, unless its autoupdate annotation is off."""
    if string_at(live, "metadata", "annotations", AUTOUPDATE) != "true":
        return {}
    lacking = {
        part: [item for item in list_at(wanted, part) if item not in list_at(live, part)]
        for part in ("rules", "subjects")
    }
    return {part: missing for part, missing in lacking.items() if missing}


async def _completed(wanted: JsonObject, live: JsonObject) -> JsonObject:
    lacking = _missing_items(wanted, live)
    return live | {part: [*list_at(live, part), *missing] for part, missing in lacking.items()}


def _is_served(context: ServerContext, obj: JsonObject) -> bool:
    return context.resources.by_kind(obj["apiVersion"], obj["kind"]) is not None


def _call(context: ServerContext, obj: JsonObject) -> RegistryCall:
    resource = context.resources.by_kind(obj["apiVersion"], obj["kind"])
    assert resource is not None, f"{obj['kind']} is served"
    return RegistryCall(
        context=context,
        resource=resource,
        user=LOOPBACK_USER,
        namespace=namespace_of(obj),
        name=name_of(obj),
        manager=_MANAGERS.get(obj["apiVersion"], MANAGER),
    )


def endpoint_objects(hosts: Sequence[str], port: int) -> list[JsonObject]:
    """Return the Endpoints and the EndpointSlice of the `kubernetes` Service."""
    head = {"name": "kubernetes", "namespace": "default"}
    endpoints = {
        "apiVersion": "v1",
        "kind": "Endpoints",
        "metadata": head | {"labels": {"endpointslice.kubernetes.io/skip-mirror": "true"}},
        "subsets": [
            {
                "addresses": [{"ip": host} for host in hosts],
                "ports": [{"name": "https", "port": port, "protocol": "TCP"}],
            }
        ],
    }
    endpoint_slice = {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": head | {"labels": {"kubernetes.io/service-name": "kubernetes"}},
        "addressType": "IPv4",
        "endpoints": [
            {"addresses": [host], "conditions": {"ready": True}}
            for host in hosts
            if ":" not in host
        ],
        "ports": [{"name": "https", "port": port, "protocol": "TCP"}],
    }
    return [endpoints, endpoint_slice]


async def write(context: ServerContext, wanted: JsonObject) -> None:
    """Create an object, or replace everything but its metadata. A no-op sends no request."""
    if not _is_served(context, wanted):
        return
    call = _call(context, wanted)
    content = {name: value for name, value in wanted.items() if name != "metadata"}

    async def make(live: JsonObject) -> JsonObject:
        return live | content

    if (entry := context.cache.get(call.key)) is None:
        await ensure_one(context, wanted)  # another server may be first, with other content
    elif all((entry.decoded().get(name) or []) == value for name, value in content.items()):
        return
    await writing.update(call, make)


async def remove_stale_api_services(context: ServerContext) -> None:
    """Delete the built-in APIServices of group versions that are no longer served."""
    resource = catalogue.BY_PLURAL["apiregistration.k8s.io", "v1", "apiservices"]
    wanted = {service["metadata"]["name"] for service in api_services()}
    for entry in list(context.cache.range(context.prefix(resource))):
        if entry.labels == _API_SERVICE_LABELS and entry.key.rpartition("/")[2] not in wanted:
            with suppress(Modified):  # another server has dealt with it
                await context.store.delete(entry.key, seen=entry.revision)


def api_services() -> Iterator[JsonObject]:
    """Yield an APIService for each built-in group version, except that of APIServices."""
    for group, version in dict.fromkeys(
        (resource.group, resource.version) for resource in catalogue.served()
    ):
        if group in _GROUP_PRIORITIES:
            yield _api_service(group, version, _GROUP_PRIORITIES[group])


def _api_service(group: str, version: str, priority: int) -> JsonObject:
    usual = _BETA_PRIORITY if "beta" in version else _STABLE_PRIORITY
    spec = {
        "version": version,
        "groupPriorityMinimum": priority,
        "versionPriority": _VERSION_PRIORITIES.get((group, version), usual),
    }
    return {
        "apiVersion": "apiregistration.k8s.io/v1",
        "kind": "APIService",
        "metadata": {"name": f"{version}.{group}", "labels": dict(_API_SERVICE_LABELS)},
        "spec": spec | ({"group": group} if group else {}),
    }
