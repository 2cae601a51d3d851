"""Feature gates, defaults and validation that come from upstream's comment tags."""

from typing import Any

import pytest

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.catalogue import BUILT_IN
from kvstore_kube.kube_api.field_errors import invalid, required
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kube_api.release import Release
from kvstore_kube.kube_api.tags.defaults import set_defaults
from kvstore_kube.kube_api.tags.formats import FORMATS
from kvstore_kube.kube_api.tags.gates import drop_disabled, field_gates
from kvstore_kube.kube_api.tags.rules import rules_of
from kvstore_kube.kube_api.tags.validation import KNOWN, with_declared

KINDS = {resource.kind: resource.gvk for resource in reversed(BUILT_IN)}


@pytest.mark.parametrize("minor", release.MINORS)
def test_every_tag_of_a_release_is_understood(minor: int) -> None:
    for text in release.table("field_rules", minor).values():
        for tag in rules_of(text, Release(minor)):
            rule = tag.inner if tag.name in ("eachVal", "eachKey", "ifMode", "member") else tag
            assert rule.name in KNOWN
            assert rule.name != "format" or rule.value in FORMATS
    for gate in " ".join(field_gates(minor).values()).split():
        Release(minor).enabled(gate)


def job(*modes: int) -> JsonObject:
    volumes = [{"emptyDir": {"mode": mode} if mode else {}} for mode in modes]
    return {"spec": {"template": {"spec": {"volumes": volumes}}}}


@pytest.mark.parametrize(
    ("is_on", "old", "expected"),
    [
        (False, None, job(0, 0)),
        (False, job(0, 0), job(0, 0)),
        (False, job(0o700, 0), job(0, 0o755)),
        (True, None, job(0, 0o755)),
    ],
)
def test_the_fields_of_a_gate_that_is_off_are_dropped_unless_in_use(
    *, is_on: bool, old: JsonObject | None, expected: JsonObject
) -> None:
    new = job(0, 0o755)
    with release.serve(Release(37, frozenset({("EmptyDirVolumeMode", is_on)}))):
        drop_disabled(KINDS["Job"], new, old)
    assert new == expected


@release.serve(Release(37))
def test_declared_defaults_fill_only_what_is_missing() -> None:
    volumes = [{"rbd": {"pool": "mine"}}, {"configMap": {}}]
    set_defaults(KINDS["Pod"], {"spec": {"volumes": volumes}})
    rbd = {"pool": "mine", "keyring": "/etc/ceph/keyring", "user": "admin"}
    assert volumes == [{"rbd": rbd}, {"configMap": {}}]


def devices(**device: Any) -> JsonObject:
    return {"spec": {"devices": [device]}}


def requests(*names: str) -> JsonObject:
    return {"spec": {"devices": {"requests": [{"name": name} for name in names]}}}


@pytest.mark.parametrize(
    ("kind", "new", "old", "message"),
    [
        ("RuntimeClass", {}, None, "handler: Required value"),
        ("RuntimeClass", {"handler": "A"}, None, 'handler: Invalid value: "A": a lowercase RFC'),
        ("RuntimeClass", {"handler": "A", "overhead": {}}, {"handler": "A"}, ""),
        (
            "RuntimeClass",
            {"handler": "b"},
            {"handler": "a"},
            "handler: Invalid value: null: field is",
        ),
        (
            "ReplicationController",
            {"spec": {"replicas": -1}},
            None,
            "spec.replicas: Invalid value: -1",
        ),
        ("EndpointSlice", {"addressType": "IP"}, None, 'addressType: Unsupported value: "IP"'),
        ("ResourceClaim", requests("a", "a"), None, "spec.devices.requests[1]: Duplicate value"),
        ("ResourceClaim", requests(*"a" * 33), None, "spec.devices.requests: Too many: 33"),
        ("ResourceSlice", devices(attributes={"a": {"bool": False}}), None, ""),
        (
            "ResourceSlice",
            devices(attributes={"a": {"int": 0, "bool": False}}),
            None,
            'spec.devices[0].attributes[a]: Invalid value: "{int, bool}": must specify exactly one',
        ),
        (
            "PriorityLevelConfiguration",
            {"spec": {"type": "Exempt", "limited": {}}},
            None,
            "spec.limited: Forbidden",
        ),
        (
            "Node",
            {"spec": {}},
            {"spec": {"providerID": "a"}},
            "spec.providerID: Invalid value: null: field cannot be cleared once set",
        ),
        ("Node", {"spec": {"providerID": "a"}}, {"spec": {}}, ""),
    ],
)
@release.serve(Release(37))
def test_declared_rules_refuse_what_upstream_refuses(
    kind: str, new: JsonObject, old: JsonObject | None, message: str
) -> None:
    errors = [str(error)[: len(message)] for error in with_declared([], KINDS[kind], new, old)]
    assert errors == ([message] if message else [])


@release.serve(Release(37))
def test_a_declared_error_does_not_repeat_a_handwritten_one() -> None:
    other = invalid("overhead", 1, "no")
    found = with_declared([required("handler", "why"), other], KINDS["RuntimeClass"], {}, None)
    assert found == [other, required("handler")]
