"""What each release serves, and how feature gates and `--runtime-config` change that."""

import re
from datetime import UTC, datetime
from pathlib import Path

import pytest

from kvstore_kube.apiserver.authorization import default_roles
from kvstore_kube.apiserver.config import Config
from kvstore_kube.kube_api import catalogue, default_levels, feature_gates, release
from kvstore_kube.kube_api.decoding import decoded
from kvstore_kube.kube_api.field_errors import invalid, too_many
from kvstore_kube.kube_api.release import Release, ReleaseError
from kvstore_kube.kube_api.schema import definition
from kvstore_kube.kube_api.tables import printer_of

PODS = catalogue.BY_PLURAL["", "v1", "pods"]


def served(chosen: Release) -> set[str]:
    with release.serve(chosen):
        return {
            f"{resource.group}/{resource.version}/{resource.plural}{part}"
            for resource in catalogue.served()
            for part in ("", *(f"/{sub.name}" for sub in resource.subresources))
        }


@pytest.mark.parametrize("minor", release.MINORS)
def test_a_release_serves_every_stable_resource_of_upstreams_discovery(minor: int) -> None:
    known = release.table("resources", minor)
    stable = {path for path in known if path.split("/")[1] in ("v1", "v2")}
    assert served(Release(minor)) == stable


@pytest.mark.parametrize("version", ["1.35", "v1.35.2", "1.35.x"])
def test_a_version_may_have_a_patch_level(version: str) -> None:
    assert release.minor_of(version) == 35


@pytest.mark.parametrize("version", ["", "35", "1.32", "1.99", "2.35", "1.35.", "1.٣٥"])
def test_other_versions_are_refused_with_the_supported_ones(version: str) -> None:
    with pytest.raises(ReleaseError, match=r"use one of 1\.33 to"):
        release.minor_of(version)


@pytest.mark.parametrize(
    ("minor", "unknown", "metadata"),
    [(33, ["spec.hostnameOverride"], {"creationTimestamp": None}), (34, [], {})],
)
def test_objects_are_decoded_with_the_fields_of_the_release(
    minor: int, unknown: list[str], metadata: object
) -> None:
    with release.serve(Release(minor)):
        schema = definition(PODS.definition)
    pod, found = decoded({"spec": {"hostnameOverride": "a"}}, schema, PODS.gvk)
    assert (found, pod["metadata"]) == (unknown, metadata)


@pytest.mark.parametrize(
    ("minor", "expected"),
    [
        (33, ('a: Invalid value: "null": no', "1 items")),
        (34, ("a: Invalid value: null: no", "1 item")),
    ],
)
def test_field_errors_are_worded_as_in_the_release(minor: int, expected: tuple[str, str]) -> None:
    with release.serve(Release(minor)):
        texts = str(invalid("a", None, "no")), str(too_many("a", 2, 1)).partition("at most ")[2]
    assert texts == expected


@pytest.mark.parametrize(
    ("name", "minors"),
    [("system:controller:resource-claim-controller", range(34, 38)), ("endpoint-controller", [33])],
)
def test_bootstrap_objects_are_those_of_the_release(name: str, minors: list[int]) -> None:
    for minor in release.MINORS:
        with release.serve(Release(minor)):
            objects = [*default_roles.objects_of_controllers(), *default_levels.objects()]
        assert any(obj["metadata"]["name"] == name for obj in objects) == (minor in minors)


@pytest.mark.parametrize(
    ("minor", "plural", "obj", "cells"),
    [
        (34, "serviceaccounts", {}, [0, "<unknown>"]),
        (35, "serviceaccounts", {}, ["<unknown>"]),
        (34, "resourceclaims", {}, ["pending", "<unknown>"]),
        (
            34,
            "resourceclaims",
            {"status": {"allocation": {}, "reservedFor": [{}]}},
            ["allocated,reserved", "<unknown>"],
        ),
        (36, "customresourcedefinitions", {}, [None]),
        (
            37,
            "customresourcedefinitions",
            {"spec": {"versions": [{"name": "v1", "served": True, "storage": True}]}},
            ["", "v1(storage)", "", "", "", "", False],
        ),
        (37, "clustertrustbundles", {}, ["<none>"]),
        (
            37,
            "storageversionmigrations",
            {"spec": {"resource": {"group": "apps", "resource": "deployments"}}},
            ["deployments.apps", "Unknown"],
        ),
    ],
)
def test_tables_have_the_columns_of_the_release(
    minor: int, plural: str, obj: dict[str, object], cells: list[object]
) -> None:
    with release.serve(Release(minor)):
        printer = printer_of(
            next(resource for resource in catalogue.served() if resource.plural == plural)
        )
        assert printer.cells(obj, datetime(2026, 1, 1, tzinfo=UTC))[1:] == cells


@pytest.mark.parametrize(
    ("minor", "gates", "message"),
    [
        (37, {"Nonsense": True}, "unrecognized feature gate: Nonsense"),
        (33, {"HostnameOverride": True}, "unrecognized feature gate: HostnameOverride"),
        (33, {"SidecarContainers": False}, "SidecarContainers to false, feature is locked to true"),
        (
            37,
            {"ClusterTrustBundle": False},
            r"ClusterTrustBundleProjection is enabled, but depends on .*: \[ClusterTrustBundle\]",
        ),
    ],
)
def test_gates_are_refused_as_upstream_refuses_them(
    minor: int, gates: dict[str, bool], message: str
) -> None:
    with pytest.raises(ReleaseError, match=message):
        Config(feature_gates=gates).release(minor)


def test_a_named_gate_overrides_its_stage() -> None:
    chosen = Config(feature_gates={"ContainerStopSignals": False, "AllAlpha": True}).release(33)
    assert chosen.enabled("PodLevelResources")
    assert not chosen.enabled("ContainerStopSignals")


def test_settings_that_do_less_than_upstream_get_a_warning() -> None:
    gates = {"EventedPLEG": True, "EmptyDirVolumeMode": True, "APIServerIdentity": True}
    config = Config(feature_gates=gates, runtime_config={"api/all": True})
    ignored, stored, apis = config.all_warnings(config.release(37))
    assert ignored.endswith(": EventedPLEG=true")
    assert stored.endswith(": EmptyDirVolumeMode")
    assert "lifecycle.k8s.io/v1alpha1/evictions" in apis
    assert not Config().all_warnings(Release(37))


MUTATING = "admissionregistration.k8s.io/v1beta1/mutatingadmissionpolic"


@pytest.mark.parametrize(
    ("minor", "apis", "changed"),
    [
        (37, {"node.k8s.io/v1": False}, {"node.k8s.io/v1/runtimeclasses"}),
        (
            37,
            {"batch/v1": False, "batch/v1/jobs": True},
            {"batch/v1/cronjobs", "batch/v1/cronjobs/status"},
        ),
        (37, {"api/beta": False, "extensions/v1beta1": False, "v1": True}, set()),
        (
            34,
            {"admissionregistration.k8s.io/v1beta1": True},
            {f"{MUTATING}ies", f"{MUTATING}ybindings"},
        ),
    ],
)
def test_apis_are_turned_on_and_off(minor: int, apis: dict[str, bool], changed: set[str]) -> None:
    assert served(Config(runtime_config=apis).release(minor)) ^ served(Release(minor)) == changed


@pytest.mark.parametrize(
    ("apis", "message"),
    [
        ({"example.com/v1": False}, "unknown api groups example.com/v1"),
        ({"apps": True}, "not GROUP/VERSION"),
        ({"apps/v9": True}, "1.37 does not have apps/v9"),
        (
            {"resource.k8s.io/v1beta1": True},
            "cannot serve .*resource.k8s.io/v1beta1/resourceclaims",
        ),
        ({"lifecycle.k8s.io/v1alpha1": True}, "cannot serve"),
        ({"api/all": False}, "core API cannot be turned off"),
    ],
)
def test_apis_that_cannot_be_served_are_refused(apis: dict[str, bool], message: str) -> None:
    with pytest.raises(ReleaseError, match=message):
        Config(runtime_config=apis).release(37)


def test_no_gate_that_the_source_consults_is_said_to_have_no_effect() -> None:
    files = Path(release.__file__).parents[1].rglob("*.py")
    texts = [
        file.read_text() for file in files if file.name not in ("feature_gates.py", "gates.py")
    ]
    words = set(re.findall(r'"([A-Z]\w+)"', "".join(texts)))
    gates = {gate for minor in release.MINORS for gate in release.table("gates", minor)}
    assert not (words & gates) - feature_gates.CONSULTED
