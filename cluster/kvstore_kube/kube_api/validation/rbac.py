"""Validates roles and their bindings. Admission checks them for privilege escalation."""

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.go_syntax import go_struct
from kvstore_kube.kube_api.metadata import IMMUTABLE
from kvstore_kube.kube_api.validation.fields import Field, checker, reworded

_RBAC = "rbac.authorization.k8s.io"


def _role(new: Field, _: Field) -> None:
    for rule in new["rules"]:
        rule["verbs"].require("verbs must contain at least one value")
        urls = rule["nonResourceURLs"]
        if not urls:
            rule["apiGroups"].require("resource rules must supply at least one api group")
            rule["resources"].require("resource rules must supply at least one resource")
            continue
        if new["kind"].text != "ClusterRole":
            urls.invalid("namespaced rules cannot apply to non-resource URLs")
        if rule["apiGroups"] or rule["resources"] or rule["resourceNames"]:
            urls.invalid("rules cannot apply to both regular resources and non-resource URLs")
    if new["aggregationRule"].is_set:
        selectors = new["aggregationRule"]["clusterRoleSelectors"]
        selectors.require("at least one clusterRoleSelector required if aggregationRule is non-nil")
        for selector in selectors:
            if not selector.selector():
                selector.invalid("invalid label selector.", None)


def _binding(new: Field, old: Field) -> None:
    reference, is_cluster = new["roleRef"], new["kind"].text == "ClusterRoleBinding"
    reference["apiGroup"].one_of((_RBAC,))
    reference["kind"].one_of(("ClusterRole",) if is_cluster else ("Role", "ClusterRole"))
    reference["name"].require_name(names.path_segment)
    for subject in new["subjects"]:
        has_name = subject["name"].require()
        if subject["kind"].text == "ServiceAccount":
            if has_name:
                subject["name"].follows(names.dns_subdomain)
            subject["apiGroup"].one_of(("",))
            if is_cluster:
                subject["namespace"].require()
        elif subject["kind"].one_of(("ServiceAccount", "User", "Group")):
            subject["apiGroup"].one_of((_RBAC,))
    if old.is_set and reference.value != old["roleRef"].value:
        shown = go_struct(
            "rbac.RoleRef",
            APIGroup=reference["apiGroup"].text,
            Kind=reference["kind"].text,
            Name=reference["name"].text,
        )
        reference.invalid(reworded(37, "cannot change roleRef", IMMUTABLE), shown)


WRITE_CHECKS = {
    (_RBAC, "Role"): checker(_role),
    (_RBAC, "ClusterRole"): checker(_role),
    (_RBAC, "RoleBinding"): checker(_binding),
    (_RBAC, "ClusterRoleBinding"): checker(_binding),
}
