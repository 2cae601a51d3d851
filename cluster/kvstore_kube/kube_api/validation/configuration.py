"""Validates Leases and RuntimeClasses."""

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.validation.embedded import check_limits, check_tolerations
from kvstore_kube.kube_api.validation.fields import Field, checker


def _lease(new: Field, _: Field) -> None:
    spec = new["spec"]
    duration, strategy = spec["leaseDurationSeconds"], spec["strategy"]
    if duration.is_set and duration.number <= 0:
        duration.invalid("must be greater than 0")
    spec.non_negative("leaseTransitions")
    reported = strategy.at(f"{strategy.path}.strategy")  # as in Kubernetes
    if "/" in strategy.text:
        reported.follows(names.qualified_name)
    else:
        reported.one_of_if_set(("OldestEmulationVersion",))
    if spec["preferredHolder"] and not strategy:
        spec["preferredHolder"].forbidden("may only be specified if `strategy` is defined")


def _runtime_class(new: Field, old: Field) -> None:
    handler, scheduling = new["handler"], new["scheduling"]
    if not release.since(36) or handler.require():
        handler.follows(names.dns_label)
    check_limits(new["overhead"]["podFixed"].at("overhead"))
    scheduling["nodeSelector"].labels()
    tolerations = scheduling["tolerations"]
    check_tolerations(
        tolerations if release.since(35) else tolerations.at(f"{tolerations.path}.tolerations")
    )
    seen = set()
    for toleration in tolerations:
        identity = tuple(toleration[name].text for name in ("key", "operator", "value", "effect"))
        if identity in seen:
            toleration.duplicate()
        seen.add(identity)
    if old.is_set:
        handler.keeps(old["handler"])


WRITE_CHECKS = {
    ("coordination.k8s.io", "Lease"): checker(_lease),
    ("node.k8s.io", "RuntimeClass"): checker(_runtime_class),
}
