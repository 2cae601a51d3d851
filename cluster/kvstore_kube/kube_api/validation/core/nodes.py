"""Validates Nodes. As in Kubernetes, errors put taints and swap under `metadata`."""

import re
from itertools import pairwise

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.objects import member, quoted
from kvstore_kube.kube_api.validation.fields import Field, reworded
from kvstore_kube.kube_api.validation.ip_addresses import check_legacy_network, is_one_per_family
from kvstore_kube.kube_api.validation.placement import taint_errors
from kvstore_kube.kube_api.validation.resources import amount_errors
from kvstore_kube.kube_api.validation.rules import parsed

_TAINTS = "scheduler.alpha.kubernetes.io/taints"
_AVOIDED = "scheduler.alpha.kubernetes.io/preferAvoidPods"
_FEATURE = "[A-Z][a-zA-Z0-9]*(/[a-zA-Z][a-zA-Z0-9]*)*"
_CONFIG_MAP = {
    "namespace": names.dns_label,
    "name": names.dns_subdomain,
    "kubeletConfigKey": names.config_key,
}


def node(new: Field, old: Field) -> None:
    """Check a Node."""
    if old.is_set:
        node_update(new, old)
    else:
        _common(new)
    swap = new["status"]["nodeInfo"]["swap"]["capacity"].at("metadata.nodeSwapStatus.capacity")
    if swap.is_set and swap.number <= 0:
        swap.invalid("must be greater than zero")
    ranges = new["spec"]["podCIDRs"]
    for network in ranges:
        check_legacy_network(network)
    if not is_one_per_family([text.partition("/")[0] for text in ranges.items]):
        ranges.invalid("may specify no more than one CIDR for each IP family")


def _common(new: Field) -> None:
    _annotations(new["metadata"]["annotations"])
    new.add(taint_errors(new["spec"]["taints"].items, "metadata.taints"))
    for part in (new["status"]["capacity"], new["status"]["allocatable"]):
        for name, amount in (part.value or {}).items():
            new.add(amount_errors(part[name].path, name, amount))
    features = new["status"]["declaredFeatures"]
    for feature in features:
        feature.follows(_feature_name)
    for before, feature in pairwise(features):
        if feature.text == before.text:
            feature.duplicate()
        elif feature.text < before.text:
            feature.invalid("list must be sorted alphabetically")


def _feature_name(name: str) -> list[str]:
    if len(name) > names.SUBDOMAIN_CHARS_MAX:
        why = f"must be no more than {names.SUBDOMAIN_CHARS_MAX} characters"
    elif re.fullmatch(_FEATURE, name) is None:
        why = (
            "must start with an UpperCamelCase segment, with subsequent segments separated by '/'"
            " (e.g., MyFeature or MyFeature/mySubFeature), and contain only alphanumeric characters"
            " and slashes"
        )
    else:
        return []
    return [f"invalid feature name {quoted(name)}: {why}"]


def _annotations(annotations: Field) -> None:
    if text := annotations[_TAINTS].text:
        taints, problem = parsed(text.encode(), list, "[]core.Taint")
        if problem:
            annotations.invalid(problem, _TAINTS)
        annotations.add(taint_errors(taints or (), annotations[_TAINTS].path))
    if text := annotations[_AVOIDED].text:
        avoided, problem = parsed(text.encode(), dict, "v1.AvoidPods")
        if problem:
            annotations["AvoidPods"].invalid(problem, _AVOIDED)
        entries = member(avoided, "preferAvoidPods")
        for entry in annotations[_AVOIDED].holding(entries if isinstance(entries, list) else None):
            owner = member(entry.value, "podSignature", "podController")
            if entry["PodSignature"].holding(owner).require_set() and not member(
                owner, "controller"
            ):
                flag = entry["PodSignature"]["PodController"]["Controller"]
                flag.invalid("must point to a controller", value=False)


def node_update(new: Field, old: Field) -> None:
    """Check an update of a Node, or of its status."""
    _common(new)
    seen = set()
    for address in new["status"]["addresses"]:
        if (key := (address["type"].text, address["address"].text)) in seen:
            address.duplicate()
        seen.add(key)
    spec, before = new["spec"], old["spec"]
    if before["podCIDRs"] and before["podCIDRs"].value != spec["podCIDRs"].value:
        spec["podCIDRs"].forbidden('node updates may not change podCIDR except from "" to valid')
    _provider(spec["providerID"], before["providerID"])
    _config_source(spec["configSource"], is_status=False)
    for name in ("assigned", "active", "lastKnownGood"):
        _config_source(new["status"]["config"][name], is_status=True)
    if spec["externalID"].text != before["externalID"].text:
        spec["externalID"].forbidden("may not be updated")


def _provider(identity: Field, former: Field) -> None:
    if not former or identity.text == former.text:
        return
    if release.since(37):
        identity.invalid(f"field cannot be {'modified' if identity else 'cleared'} once set", None)
    else:
        identity.forbidden('node updates may not change providerID except from "" to valid')


def _config_source(source: Field, *, is_status: bool) -> None:
    """Check a source of the kubelet's configuration, a removed feature whose fields remain."""
    reference = source["configMap"]
    if not reference.is_set:
        if source.is_set:
            source.invalid("exactly one reference subfield must be non-nil")
        return
    for name in ("uid", "resourceVersion"):
        if is_status:
            reference[name].require(reworded(34, f"{name} must be set in status"))
        elif reference[name]:
            reference[name].forbidden(f"{name} must not be set in spec")
    for name, rule in _CONFIG_MAP.items():
        reference[name].require_name(rule, reworded(34, f"{name} must be set"))
