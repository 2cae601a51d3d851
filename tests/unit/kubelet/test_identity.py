"""Who a container runs as."""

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
def test_the_container_says_it_before_the_pod(
    pod: dict[str, Any], container: dict[str, Any], expected: tuple[int, ...]
) -> None:
    assert identity(pod, container) == expected


def test_who_must_not_be_root_does_not_start_as_root() -> None:
    with pytest.raises(CannotStart, match="runAsNonRoot"):
        identity({"runAsUser": 0}, {"runAsNonRoot": True})
