"""The user and groups that a container runs as."""

from typing import Any

import pytest

from kvstore_kube.kubelet.runtime.interface import CannotStart
from kvstore_kube.kubelet.sandbox.container_config import identity_of


def identity(pod: dict[str, Any], container: dict[str, Any]) -> tuple[int, ...]:
    return identity_of({"spec": {"securityContext": pod}}, {"securityContext": container})


@pytest.mark.parametrize(
    ("pod", "container", "expected"),
    [
        ({}, {}, ()),
        ({"runAsUser": 1000}, {}, (1000, 0)),
        ({"runAsUser": 1000, "runAsGroup": 7}, {"runAsUser": 2000}, (2000, 7)),
        ({"fsGroup": 5, "supplementalGroups": [6]}, {}, (0, 0, 6, 5)),
        ({"runAsNonRoot": True, "runAsUser": 1}, {}, (1, 0)),
    ],
)
def test_the_container_security_context_overrides_the_pod(
    pod: dict[str, Any], container: dict[str, Any], expected: tuple[int, ...]
) -> None:
    assert identity(pod, container) == expected


def test_run_as_non_root_prevents_starting_as_root() -> None:
    with pytest.raises(CannotStart, match="runAsNonRoot"):
        identity({"runAsUser": 0}, {"runAsNonRoot": True})


def test_root_of_a_user_namespace_does_not_become_root_of_the_machine() -> None:
    pod = {"spec": {"hostUsers": False}}
    with pytest.raises(CannotStart, match="hostUsers"):
        identity_of(pod, {})
    assert identity_of(pod, {"securityContext": {"runAsUser": 7}}) == (7, 0)
