"""Which requests a fault hits, what counts as a loop, and the bounds on what is remembered."""

import json
from typing import Any

import pytest

from kvstore_kube.apiserver.filters import fault_rules, loops, measurements
from kvstore_kube.apiserver.filters.facts import BUILT_IN_USER, Client
from kvstore_kube.apiserver.filters.fault_rules import Fault, InvalidFault, Spec
from kvstore_kube.apiserver.filters.loops import Loops, Target
from kvstore_kube.apiserver.request.info import read
from kvstore_kube.cli.controls import add

BOB = Client("bob", "operator")
TARGET = Target("widgets", "a", "w")
STATUS = read("PUT", "/apis/apps/v1/namespaces/a/deployments/web/status", {})


def spec(kind: str = "error", **fields: Any) -> Spec:
    return fault_rules.parse(json.dumps({"kind": kind, **fields}).encode())


@pytest.mark.parametrize(
    ("fields", "is_hit"),
    [
        ({}, True),
        ({"client": "operator", "namespace": "a", "name": "web", "verbs": ["update"]}, True),
        ({"client": "b?b", "resource": "deployments"}, True),
        ({"resource": "deployments.apps/status"}, True),
        ({"resource": "deployments/scale"}, False),
        ({"resource": "deployments.example.org"}, False),
        ({"client": "oper"}, False),
        ({"namespace": "b"}, False),
        ({"name": "other"}, False),
        ({"verbs": ["patch"]}, False),
        ({"kind": "delay-watch"}, False),
    ],
)
def test_a_fault_selects_requests(fields: dict[str, Any], *, is_hit: bool) -> None:
    assert spec(**fields).selects(STATUS, BOB) is is_hit


@pytest.mark.parametrize(
    "fields",
    [
        {"kind": "earthquake"},
        {"verb": "get"},
        {"verbs": "get"},
        {"verbs": ["watch"], "kind": "conflict"},
        {"count": 0},
        {"probability": 1.5},
        {"seconds": -1},
        {"seconds": 1, "kind": "expire-watch"},
        {"code": 200},
        {"code": 500, "kind": "conflict"},
    ],
    ids=str,
)
def test_an_invalid_fault_is_refused_with_its_field(fields: dict[str, Any]) -> None:
    with pytest.raises(InvalidFault, match=next(iter(fields))):
        spec(**fields)


def test_a_seed_decides_which_requests_are_hit() -> None:
    def draws(seed: int) -> list[bool]:
        fault = Fault(1, spec(probability=0.25, seed=seed))
        return [fault.draw() for _ in range(400)]

    assert draws(1) == draws(1) != draws(2)
    assert 70 < sum(draws(1)) < 130


def test_the_command_line_offers_every_kind_and_field() -> None:
    parameters = {parameter.name: parameter for parameter in add.params}
    assert list(parameters["kind"].type.choices) == list(fault_rules.KINDS)
    assert parameters.keys() - {"kubeconfig"} == set(Spec.__struct_fields__)


def found(states: list[dict[str, Any]], client: Client = BOB) -> list[tuple[list[str], int]]:
    seen = Loops()
    for revision, state in enumerate(states):
        obj = {"metadata": {"resourceVersion": str(revision)}, **state}
        seen.written(TARGET, client, obj, is_create=not revision)
    return [
        (writer["fields"], writer["count"]) for loop in seen.found(3) for writer in loop["writers"]
    ]


def test_only_the_same_change_again_and_again_is_a_loop() -> None:
    stamped = [{"status": {"conditions": [{"type": "Ready", "time": n}]}} for n in range(4)]
    assert found(stamped) == [(["status.conditions[Ready].time"], 3)]
    assert found(stamped, Client(BUILT_IN_USER, "kubelet")) == []
    assert found([{"spec": 1}] * 4) == [([], 3)]
    assert found([{"spec": dict.fromkeys("abcdef"[:n], 1)} for n in range(6)]) == []
    ports = [{"name": "a"}, {"name": "b"}]
    assert found([{"ports": ports[::order]} for order in (1, -1, 1, -1)]) == [(["ports"], 3)]


def test_a_loop_survives_many_other_objects(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(loops, "COUNTS_MAX", 10)
    monkeypatch.setattr(loops, "OBJECTS_MAX", 10)
    seen = Loops()
    for target in [TARGET] * 5 + [TARGET._replace(name=str(n // 2)) for n in range(100)]:
        seen.written(target, BOB, {}, is_create=False)
    assert [loop["name"] for loop in seen.found(2)] == ["w"]
    assert len(seen.found(1)) <= 10
    assert seen.is_truncated


def test_the_number_of_series_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(measurements, "SERIES_MAX", 2)
    measured = measurements.Measurements()
    for name in "abcde":
        measured.series(measurements.Labels("GET", resource=name))
    assert [labels.resource or labels.verb for labels in measured.requests] == ["a", "b", "other"]
