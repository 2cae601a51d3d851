"""Finds the pods that a Service selects, and the Services that select a pod.

Both directions use a label index, so the cost of a pod change does not grow with the number of
services.
"""

from kvstore_kube.informer.store import Change, Store, key_of
from kvstore_kube.kube_api.accessors import labels_of, namespace_of
from kvstore_kube.kube_api.objects import JsonObject, member, string_at
from kvstore_kube.kube_api.selectors import equality_selector


def has_selector(service: JsonObject) -> bool:
    """Whether a service's endpoints come from a selector, rather than being managed by hand."""
    is_alias = string_at(service, "spec", "type") == "ExternalName"
    return bool(member(service, "spec", "selector")) and not is_alias


def selects(service: JsonObject, pod: JsonObject) -> bool:
    """Whether the service's selector matches the pod's labels."""
    selector = equality_selector(member(service, "spec", "selector"))
    return selector.matches(labels_of(pod))


def services_of(change: Change, services: Store) -> set[str]:
    """Return the keys of the services that select a pod before or after a change."""
    return {
        key_of(service)
        for pod in (change.old, change.new)
        if pod is not None
        for service in services_for(pod, services)
        if has_selector(service)
    }


def services_for(pod: JsonObject, services: Store) -> list[JsonObject]:
    """Return the services, of any type, whose selector matches the pod."""
    services.add_index("wanted label", _wanted_label)
    return [
        service
        for label in _labels(pod)
        for service in services.by_index("wanted label", label)
        if selects(service, pod)
    ]


def pods_of(service: JsonObject, pods: Store) -> list[JsonObject]:
    """Return a superset of the pods that a service selects."""
    pods.add_index("label", _labels)
    return [pod for label in _wanted_label(service) for pod in pods.by_index("label", label)]


def _wanted_label(service: JsonObject) -> list[str]:
    """Return the selector label to index by: the longest value is likely the most selective."""
    wanted = member(service, "spec", "selector")
    if not wanted:
        return []
    name, value = max(wanted.items(), key=lambda label: (len(label[1]), label))
    return [f"{namespace_of(service)}/{name}={value}"]


def _labels(pod: JsonObject) -> list[str]:
    namespace = namespace_of(pod)
    labels = labels_of(pod)
    return [f"{namespace}/{name}={value}" for name, value in labels.items()]
