"""Validates StorageVersionMigrations."""

import re

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.validation.fields import Field, checker
from kvstore_kube.kube_api.validation.formats import check_conditions

_KIND = ("storagemigration.k8s.io", "StorageVersionMigration")


def _migration(new: Field, old: Field) -> None:
    target = new["spec"]["resource"]
    target["resource"].require("resource is required to be set")
    for name, rule in (("resource", names.dns_1035_label), ("group", names.dns_subdomain)):
        if target[name] and (problems := rule(target[name].text)):
            target[name].invalid(",".join(problems))
    if old.is_set:
        new["spec"].keeps(old["spec"])


def _outcomes(migration: Field) -> set[str]:
    conditions = migration["status"]["conditions"]
    return {
        condition["type"].text for condition in conditions if condition["status"].text == "True"
    }


def _status(new: Field, old: Field) -> None:
    version, conditions = new["status"]["resourceVersion"], new["status"]["conditions"]
    if version and re.fullmatch("[1-9][0-9]*", version.text) is None:
        version.invalid(f"resource version is not well formed: {version.text}")
    check_conditions(conditions)
    if before := old["status"]["resourceVersion"]:
        version.holding(version.text).keeps(before)
    reached = _outcomes(new)
    if {"Succeeded", "Failed"} <= reached:
        conditions.invalid("Both success and failed conditions cannot be true at the same time")
    for outcome, shown in (("Succeeded", "Success"), ("Failed", "Failed")):
        if outcome in _outcomes(old) - reached:
            conditions.invalid(f"{shown} condition cannot be set to false once it is true")


WRITE_CHECKS = {_KIND: checker(_migration)}
STATUS_CHECKS = {_KIND: checker(_status)}
