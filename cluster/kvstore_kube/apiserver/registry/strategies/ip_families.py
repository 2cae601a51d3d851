"""Fills in a Service's IP families. The cluster has only IPv4 addresses for Services."""

from kvstore_kube.kube_api.defaults.setting import default
from kvstore_kube.kube_api.field_errors import FieldError
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kube_api.service_types import HEADLESS
from kvstore_kube.kube_api.validation.core.services import FAMILIES, check_cluster_addresses
from kvstore_kube.kube_api.validation.fields import Field
from kvstore_kube.kube_api.validation.ip_addresses import family_of

_FAMILY = "IPv4"
_SINGLE = "SingleStack"
_LISTS = {"clusterIPs": ("cluster IP", "cluster IPs"), "ipFamilies": ("IP family", "IP families")}


def set_families(service: JsonObject, old: JsonObject | None) -> list[FieldError]:
    """Set `ipFamilyPolicy` and `ipFamilies`, or return why the cluster cannot provide them."""
    values, before = service["spec"], Field(old)["spec"]
    spec = Field(values, "spec")
    # Without an address and a selector, its endpoints may be of any family.
    is_free = values.get("clusterIP") == HEADLESS and not values.get("selector")
    policy = before["ipFamilyPolicy"].text or ("RequireDualStack" if is_free else _SINGLE)
    default(values, ipFamilyPolicy=policy)
    check_cluster_addresses(spec, before)
    if not spec.errors:
        _check_counts(spec, before)
    if not spec.errors and not is_free:
        if values["ipFamilyPolicy"] == "RequireDualStack":
            spec["ipFamilyPolicy"].invalid("this cluster is not configured for dual-stack services")
        for family in spec["ipFamilies"]:
            if family.text != _FAMILY:
                family.invalid("not configured on this cluster")
    default(values, ipFamilies=[_FAMILY])
    if is_free and values["ipFamilyPolicy"] != _SINGLE:
        values["ipFamilies"] = list(dict.fromkeys([*values["ipFamilies"], *FAMILIES]))
    return spec.errors


def _check_counts(spec: Field, before: Field) -> None:
    policy = spec["ipFamilyPolicy"]
    for name, (singular, several) in _LISTS.items():
        if policy.text != _SINGLE:
            if 0 < len(spec[name]) < len(before[name]):
                policy.invalid(f"must be '{_SINGLE}' to release the secondary {singular}")
        elif spec[name] and spec[name].value == before[name].value:
            spec.value[name] = spec[name].items[:1]
        elif len(spec[name]) > 1:
            policy.invalid(
                "must be 'RequireDualStack' or 'PreferDualStack' when multiple"
                f" {several} are specified"
            )
    for address in list(spec["clusterIPs"])[len(spec["ipFamilies"]) :]:
        if (family := family_of(address.text)) not in ("", _FAMILY):
            spec["clusterIPs"].at(address.path).invalid(
                f"{family} is not configured on this cluster"
            )
