"""Indexed matching of services and pods."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvstore_kube.informer.service_selection import (
    has_selector,
    pods_of,
    selects,
    services_of,
)
from kvstore_kube.informer.store import Change, Store, key_of

LABELS = st.dictionaries(st.sampled_from("abc"), st.sampled_from(["", "x", "longer"]))
OBJECTS = st.lists(st.tuples(st.sampled_from(["one", "two"]), LABELS), max_size=6)


def _object(kind: str, number: int, namespace: str, labels: dict[str, str]) -> dict[str, Any]:
    metadata: dict[str, Any] = {"namespace": namespace, "name": f"{kind}{number}"}
    if kind == "pod":
        return {"metadata": metadata | {"labels": labels}}
    return {"metadata": metadata, "spec": {"selector": labels}}


@pytest.mark.slow
@given(OBJECTS, OBJECTS)
def test_indexed_lookups_equal_a_full_scan(
    services: list[tuple[str, dict[str, str]]], pods: list[tuple[str, dict[str, str]]]
) -> None:
    all_services, all_pods = Store(), Store()
    for number, service in enumerate(services):
        all_services.put(_object("service", number, *service))
    for number, pod in enumerate(pods):
        all_pods.put(_object("pod", number, *pod))

    def is_behind(service: dict[str, Any], pod: dict[str, Any]) -> bool:
        is_near = service["metadata"]["namespace"] == pod["metadata"]["namespace"]
        return is_near and has_selector(service) and selects(service, pod)

    for pod in all_pods.all():
        found = {key_of(service) for service in all_services.all() if is_behind(service, pod)}
        assert services_of(Change(pod, None), all_services) == found
    for service in all_services.all():
        found = {key_of(pod) for pod in all_pods.all() if is_behind(service, pod)}
        assert found <= {key_of(pod) for pod in pods_of(service, all_pods)}
